"""Load the library's shell scripts, and hand values to them.

A script is a `.sh` file beside the module that uses it. No value is ever pasted into its text.

Example:
    script = shell_script("remote/probes/files.sh") + call("print_content", path)
"""

import re
import shlex
from functools import cache
from pathlib import Path, PurePath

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
    return " ".join([function, *map(_quote, arguments)])


def assign(**variables: Value) -> str:
    """Return the line that sets these shell variables, including its newline."""
    return " ".join(f"{name}={_quote(value)}" for name, value in variables.items()) + "\n"


def _quote(value: Value) -> str:
    if isinstance(value, bool):
        value = "yes" if value else ""
    return shlex.quote(str(value))
