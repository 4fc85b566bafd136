"""Format text for display. Text from hosts must not move the cursor, hide text or reverse its direction."""

import re
from collections.abc import Sequence
from itertools import pairwise

from requorum.common.parsing.urls import without_credentials

DISPLAY_LIMIT = 20_000
"""How many characters of one output the report shows. The journal has the rest."""

_COLOUR = re.compile(r"\x1b\[[0-9;:]*m")
_INVISIBLE = re.compile(
    r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u200b-\u200f\u2028-\u202e\u2060-\u2069\ud800-\udfff\ufeff\ufffe\uffff]"
)


_DEFINITIONS = re.compile(
    r"""\A(?:\s*(?:
        \#.*                                                 # a comment
      | (?::|export)[ ].*                                    # a declaration
      | \w+=(?:'[^']*'|"'"|[^\s'"]|[ ](?=\w+=))*             # assignments without a command
      | \w+=\(.*\)                                           # an array
      | \w+\(\)[ ]\{[ ].*;[ ]\}                              # a function of one line
      | \w+\(\)[ ][{(](?:[ ].*)?\n(?:.*\n)*?[})](?:[ ].*)?   # any other function
    )\n)+""",
    re.VERBOSE,
)
"""What precedes the first command of a script."""


def visible(text: str) -> str:
    """Remove ANSI colours and credentials in URLs, and spell out other invisible characters, except newlines and tabs."""
    plain = _COLOUR.sub("", without_credentials(text)).replace("\r\n", "\n")
    return _INVISIBLE.sub(lambda match: f"⟨U+{ord(match[0]):04X}⟩", plain)


def shorten(text: str) -> tuple[str, int, str]:
    """Return the start of a text, the number of characters omitted, and its end. A short text is all start."""
    if len(text) <= DISPLAY_LIMIT:
        return text, 0, ""
    head = DISPLAY_LIMIT * 3 // 5
    return text[:head], len(text) - DISPLAY_LIMIT, text[head - DISPLAY_LIMIT :]


def truncate(text: str, limit: int) -> str:
    """Return at most `limit` characters, of which the last is an ellipsis if any were left out."""
    return text if len(text) <= limit else text[: limit - 1] + "…"


def first_line(text: str, limit: int = 120) -> str:
    """Return the first line that is not blank, truncated to `limit` characters."""
    line = next((line.strip() for line in visible(text[: limit * 20]).splitlines() if line.strip()), "")
    return truncate(line, limit)


_TITLE = re.compile(r"^#: (.+)$", re.MULTILINE)
"""The comment that gives a script its title."""


def command_title(command: str) -> str:
    """Return a script's title comment, or else its first line after any comments, variables and functions."""
    if title := _TITLE.search(command):
        return first_line(title[1])
    return first_line(_DEFINITIONS.sub("", command)) or first_line(command)


def excerpt(text: str, limit: int = 600) -> str:
    """Return the start of a text, truncated to `limit` characters."""
    return truncate(visible(text[: limit * 20]).strip(), limit)


_BYTES = re.compile(r"(?<![\w.,])(\d{4,18})(?: bytes\b|(?= free\b))")


def plural(count: int, noun: str, *, grouped: bool = False) -> str:
    """Return ``1 key`` or ``2000 keys``. If the digits are `grouped`, return ``2,000 keys``."""
    return f"{count:{',' if grouped else ''}} {noun}{'' if count == 1 else 's'}"


def and_more(count: int, *, grouped: bool = False) -> str:
    """Return ``and 2000 more``. If the digits are `grouped`, return ``and 2,000 more``."""
    return f"and {count:{',' if grouped else ''}} more"


def abridge(items: Sequence[str], limit: int | None = None, *, total: int = 0, grouped: bool = False) -> list[str]:
    """Return up to `limit` items, and one that counts any others. Give the `total` if `items` are only a sample."""
    shown = list(items[:limit])
    omitted = max(total, len(items)) - len(shown)
    return [*shown, and_more(omitted, grouped=grouped)] if omitted else shown


def name_some(items: Sequence[str], limit: int | None = None, *, total: int = 0, grouped: bool = False) -> str:
    """Return the result of `abridge` in one line, such as ``a, b and 5 more``."""
    shown = items[:limit]
    others = abridge(items, limit, total=total, grouped=grouped)[len(shown) :]
    return " ".join([", ".join(shown), *others])


def align(rows: Sequence[Sequence[str]]) -> list[str]:
    """Return the lines of a table."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return ["  ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in rows]


def size(count: float) -> str:
    """Format a number of bytes with a decimal unit, such as ``128 MB`` or ``2.4 GB``."""
    units = ["bytes", "kB", "MB", "GB", "TB"]
    while count >= 999.5 and len(units) > 1:
        count, units = count / 1000, units[1:]
    return f"{count:.{1 if count < 9.95 and units[0] != 'bytes' else 0}f} {units[0]}"


def readable_sizes(text: str) -> str:
    """Give the byte counts in a description a unit. The journal has the exact numbers."""
    return _BYTES.sub(lambda match: size(int(match[1])), text)


def diff_path(text: str) -> str:
    """Return the path of the file that a unified diff changes, or "" if the text is not a diff."""
    lines = text.splitlines()
    pairs = ((old[4:], new[4:]) for old, new in pairwise(lines) if old.startswith("--- ") and new.startswith("+++ "))
    return next((old if new == "/dev/null" else new for old, new in pairs), "")


def title_of(shown: str) -> str:
    """Return a one-line title for a change: the file that it edits, or the start of its command."""
    file = diff_path(shown)
    return f"edit {visible(file)}" if file else first_line(shown)


def is_diff(text: str) -> bool:
    return bool(diff_path(text))
