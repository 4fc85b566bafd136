"""Decode an inventory as editors save it."""

from __future__ import annotations

import codecs
import re

from requorum.parsing.bounded_yaml import without_tabs

PLACEHOLDER = "\ufffd"
"""Stands for a character that YAML forbids. That is harmless in a comment, and an error anywhere else."""

_MARKS = (
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_FORBIDDEN = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x84\x86-\x9f\ud800-\udfff\ufffe\uffff]")
_TABS_BEFORE_NOTHING = re.compile(r"^[ \t]+(?=#|$)", re.MULTILINE)


def decode(data: bytes) -> str:
    """Return the text with line feeds as line ends. A byte that is not UTF-8 becomes a lone surrogate."""
    encoding = next((name for mark, name in _MARKS if data.startswith(mark)), "")
    if not encoding and re.match(rb"(?:[^\0]\0){4}|(?:\0[^\0]){4}", data):
        encoding = "utf-16-le" if data[0] else "utf-16-be"
    text = data.decode(encoding, "replace") if encoding else data.decode("utf-8", "surrogateescape")
    # Joined files have a byte order mark at the start of each part. DOS editors end a file with Ctrl-Z.
    return re.sub("(?m)^\ufeff+", "", re.sub(r"\r\n?", "\n", text)).removesuffix("\x1a")


def for_yaml(text: str) -> str:
    """Return the text as the YAML parser needs it, with every character in its position.

    No-break spaces, which come from web pages, and tabs that do not indent become spaces.
    """
    spaced = _TABS_BEFORE_NOTHING.sub(lambda found: " " * len(found[0]), text.replace("\xa0", " "))
    return _FORBIDDEN.sub(PLACEHOLDER, without_tabs(spaced) if "\t" in spaced else spaced)


def first_forbidden(line: str) -> tuple[str, str] | None:
    """Return a description of the first character in a line that YAML forbids, and the fix."""
    found = _FORBIDDEN.search(line)
    if found is None:
        return None
    if "\udc80" <= found[0] <= "\udcff":
        return f"the byte 0x{ord(found[0]) - 0xDC00:02x}", "save the file as UTF-8"
    return "a control character", "remove it (`cat -A` shows it)"
