"""A word of a configuration file: its value, and where each character of the value is written."""

import re
from dataclasses import dataclass, field

PLAIN = re.compile(r"[A-Za-z0-9_.,:=/@%+\[\]-]*")
"""Matches a value that needs no quotes in any of the formats."""


@dataclass(frozen=True, slots=True)
class Word:
    """A value after its quotes and escapes are removed."""

    value: str = field(repr=False)
    start: int
    """The word is written at `text[start:end]`, quotes included."""
    end: int
    line: int
    """The line on which it starts, from 1."""
    spans: tuple[tuple[int, int], ...] = field(repr=False)
    """For each character of the value, the part of the text that stands for it."""


class WordBuilder:
    def __init__(self, start: int) -> None:
        self.start = start
        self.value = ""
        self.spans: list[tuple[int, int]] = []

    def add(self, characters: str, start: int, end: int) -> None:
        """Append the characters that `text[start:end]` stands for."""
        self.value += characters
        self.spans += [(start, end)] * len(characters)

    def build(self, text: str, end: int) -> Word:
        return Word(self.value, self.start, end, line_at(text, self.start), tuple(self.spans))


def line_at(text: str, offset: int) -> int:
    """Return the line (from 1) of an offset."""
    return text.count("\n", 0, offset) + 1


def newline_of(text: str) -> str:
    return "\r\n" if "\r\n" in text else "\n"


def splice(text: str, word: Word, value: str) -> str:
    """Return the text with only the differing middle of a word replaced, so that its quotes and line breaks stay.

    Nothing is escaped. The caller must parse the result, and quote the whole value if it reads differently.
    """
    if not word.spans:
        middle = (word.start + word.end) // 2  # between the quotes, if there are any
        return text[:middle] + value + text[middle:]
    head = common_length(word.value, value)
    tail = common_length(word.value[head:][::-1], value[head:][::-1])
    if removed := word.spans[head : len(word.spans) - tail]:
        start, end = removed[0][0], removed[-1][1]
    else:
        start = end = word.spans[head - 1][1] if head else word.spans[0][0]
    return text[:start] + value[head : len(value) - tail] + text[end:]


def common_length(text: str | bytes, other: str | bytes) -> int:
    shorter = min(len(text), len(other))
    return next((at for at in range(shorter) if text[at] != other[at]), shorter)
