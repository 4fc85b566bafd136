"""What an assertion of a step found, in a reader's words: pytest's own show Python."""

from __future__ import annotations

import re

from requorum.remote import RemoteError

_WHERE = re.compile(r"\n *\+ +(where|and) ")
"""Here pytest begins to tell how each value was come by, with whole objects."""
_SEVERAL = (list, tuple, set, frozenset)
_WORDS = {"True": "yes", "False": "no", "None": "none", "": "nothing"}


def compared(left: object, right: object, waited: float = 0) -> list[str]:
    """What was found, `left`, and was to equal `right`: a line each where nothing was to be there, and whole."""
    if isinstance(left, _SEVERAL) and isinstance(right, _SEVERAL) and not right:
        return ["this, and nothing of it was expected:", *map(str, left)]
    after = f" (waited {waited:.0f} s)" if waited else ""
    if isinstance(left, RemoteError) or isinstance(right, bool):
        return [f"{_told(left)}{after}"]
    return [f"{_told(left)}{after}; expected {_told(right)}"]


def message(error: BaseException) -> str:
    """What an assertion says; the message of its author alone where there is one."""
    text = str(error)
    said, rewritten, _ = text.partition("\nassert ")
    if rewritten and said:
        return said
    found = _WHERE.split(text.removeprefix("assert "), maxsplit=1)[0]
    return _WORDS.get(found, found)


def _told(value: object) -> str:
    if isinstance(value, RemoteError):
        return value.found
    if isinstance(value, _SEVERAL):
        return ", ".join(sorted(map(str, value)) if isinstance(value, (set, frozenset)) else map(str, value)) or "none"
    return _WORDS.get(str(value), str(value))
