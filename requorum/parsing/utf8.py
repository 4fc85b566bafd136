"""Text that a host has shown: is it the file, byte for byte? Pure."""

from __future__ import annotations

import hashlib

_NONE = "\ufffd"
"""What stands in the text for a byte that is no UTF-8."""


def verified_text(text: str, digest: str, path: str) -> str:
    """The text, if it is the file at `path`, whose SHA-256 is `digest` (the output of sha256sum): else an edit would spoil it.

    Raises ValueError, with file and line.
    """
    if digest.split()[:1] == [hashlib.sha256(text.encode(errors="replace")).hexdigest()]:
        return text
    if _NONE not in text:
        raise ValueError(
            f"{path}: expected the text that its checksum tells of, found another: it was edited meanwhile"
        )
    line = text.count("\n", 0, text.index(_NONE)) + 1
    raise ValueError(f"{path}, line {line}: expected text in UTF-8, found another byte (a comment counts, too)")
