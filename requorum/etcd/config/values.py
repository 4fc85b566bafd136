"""Read the values of etcd's flags and variables as etcd does, which follows Go's `strconv`."""

from __future__ import annotations

import re

TRUE_SPELLINGS = ("1", "t", "T", "TRUE", "true", "True")
FALSE_SPELLINGS = ("0", "f", "F", "FALSE", "false", "False")
DEFAULT_QUOTA = 2 << 30
UNLIMITED_QUOTA = 1 << 63

_INTEGER = re.compile(r"[+-]?[0-9][0-9a-fA-FxXoO_]*")
_LEADING_ZERO = re.compile(r"^([+-]?)0(?=[0-9_])")


def is_true(text: str) -> bool:
    """Return whether a value turns a boolean setting on."""
    return text in TRUE_SPELLINGS


def is_off(text: str) -> bool:
    """Return whether a boolean setting is unset or false. etcd exits on a value such as `yes`, which is neither."""
    return not text or text in FALSE_SPELLINGS


def parse_integer(text: str) -> int | None:
    """Return the value of a numeric setting, or None if it is not a number. A leading zero makes it octal."""
    if not _INTEGER.fullmatch(text):
        return None
    try:
        return int(_LEADING_ZERO.sub(r"\g<1>0o", text), 0)
    except ValueError:
        return None


def parse_quota(text: str) -> int:
    """Return the quota in bytes for a value of `quota-backend-bytes`. A negative one turns the quota off."""
    quota = parse_integer(text) or DEFAULT_QUOTA
    return UNLIMITED_QUOTA if quota < 0 else quota
