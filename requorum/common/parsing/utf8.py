"""Verify that text read from a host matches the file byte for byte, and make text safe to print."""

import hashlib

from requorum.common.parsing.errors import FileContentError

_REPLACEMENT = "\ufffd"
"""The character that replaces a byte that is not UTF-8."""


def verified_text(text: str, digest: str, path: str) -> str:
    """Return the text if it matches `digest`, the output of sha256sum for the file at `path`.

    Otherwise, writing back an edited version would corrupt the file. Raises FileContentError with the path and, if
    known, the line.
    """
    if digest.split()[:1] == [hashlib.sha256(text.encode(errors="replace")).hexdigest()]:
        return text
    if _REPLACEMENT not in text:
        raise FileContentError(
            f"{path}: the content does not match its checksum. The file was edited while it was read."
        )
    line = text.count("\n", 0, text.index(_REPLACEMENT)) + 1
    raise FileContentError(
        f"{path}, line {line}: expected text in UTF-8, found an invalid byte (comments must be UTF-8 too)"
    )


def printable(text: str) -> str:
    """Return the text with every unprintable or control character escaped."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else char.encode("unicode_escape").decode("ascii") for char in text)


def escape(data: bytes) -> str:
    """Return bytes as text without control characters. Backslashes are doubled, so that the text is unambiguous."""
    return printable(data.replace(b"\\", b"\\\\").decode(errors="backslashreplace"))
