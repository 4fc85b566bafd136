"""Put values into shell commands, and load the library's shell scripts.

A short command is a template string. A script is a `.sh` file beside the module that uses it, and no value is ever
pasted into its text.

Example:
    command = sh(t"rm -f -- {path}")
    script = shell_script("remote/probes/files.sh") + call("print_content", path)
"""

import re
import shlex
from functools import cache
from pathlib import Path, PurePath
from string.templatelib import Interpolation, Template
from typing import Any

_PACKAGE = Path(__file__).resolve().parents[1]
_COMMENT_LINE = re.compile(r"^[ \t]*#( .*)?\n", re.MULTILINE)

Value = str | int | float | PurePath
"""True becomes the word `yes`, and False becomes an empty word."""


@cache
def shell_script(path: str) -> str:
    """Return a script, given its path below the package.

    Lines that are only a comment are left out, because every command is sent to a host and stored in the journal.
    A heading that begins with `#:` stays.
    """
    return _COMMENT_LINE.sub("", (_PACKAGE / path).read_text(encoding="utf-8"))


def call(function: str, *arguments: Value) -> str:
    """Return the command that calls a shell function with these arguments. It does not end with a newline."""
    return " ".join([function, *map(quote, arguments)])


def assign(**variables: Value) -> str:
    """Return the line that sets these shell variables, including its newline."""
    return " ".join(f"{name}={quote(value)}" for name, value in variables.items()) + "\n"


def sh(template: Template) -> str:
    """Return the text of a template string, with each value quoted as one word for a shell.

    `{values:words}` makes one word of each item. `{text:raw}` inserts shell code, or the prose of a message, unchanged.

    Example:
        sh(t"{CTL:raw}ctl member remove {member_id} {options:words}")
    """
    return "".join(part if isinstance(part, str) else _render(part) for part in template)


def _render(field: Interpolation[Any]) -> str:
    match field.format_spec:
        case "":
            return quote(field.value)
        case "words":
            return " ".join(map(quote, field.value))
        case "raw":
            return str(field.value)
    raise ValueError(f"expected `words` or `raw` after {field.expression}, found {field.format_spec!r}")


def quote(value: Value) -> str:
    """Return a value as one word for a shell. Anything but a `Value`, such as None or a list, is a mistake."""
    if not isinstance(value, Value):
        raise TypeError(f"expected a text, a number or a path, found {type(value).__name__}")
    if isinstance(value, bool):
        value = "yes" if value else ""
    return shlex.quote(str(value))
