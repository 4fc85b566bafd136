"""Text that remembers where each of its characters is written, through quotes, variables and other files.

That is what lets an edit change a value at its origin and keep every other byte.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from typing import NamedTuple

from requorum.common.parsing.words import Word, common_length

UNKNOWN = "\0"
"""Stands for text that is computed when etcd starts, such as the output of a command."""


class Span(NamedTuple):
    path: str
    start: int
    end: int


class Char(NamedTuple):
    """One character of a value. An empty value has a single empty one, which marks its place."""

    char: str
    trail: tuple[Span, ...]
    """The references that led to it, such as `${NAME}`, outermost first; then the character itself."""


Traced = tuple[Char, ...]


class Splice(NamedTuple):
    """New text for a range of a file."""

    span: Span
    text: str


def plain(traced: Iterable[Char]) -> str:
    return "".join(char.char for char in traced)


def read(path: str, text: str) -> Traced:
    """Return a file as it is written."""
    return tuple(Char(char, (Span(path, at, at + 1),)) for at, char in enumerate(text))


@lru_cache(maxsize=256)  # every check of an edit traces the same words again
def of_word(path: str, word: Word) -> Traced:
    """Return a word that a parser has read from a file."""
    middle = (word.start + word.end) // 2  # between the quotes, if there are any
    chars = (Char(char, (Span(path, *span),)) for char, span in zip(word.value, word.spans, strict=True))
    return tuple(chars) or (Char("", (Span(path, middle, middle),)),)


def given(value: str) -> Traced:
    """Return a value that is written in no file, such as the host's name."""
    return tuple(Char(char, ()) for char in value)


def substitute(reference: Sequence[Char], value: Traced) -> Traced:
    """Return a value as it appears in the place of a reference such as `${NAME}`."""
    first, last = reference[0].trail, reference[-1].trail
    outer = (*first[:-1], first[-1]._replace(end=last[-1].end)) if first and first[:-1] == last[:-1] else first
    return tuple(Char(char.char, (*outer, *char.trail)) for char in value or (Char("", ()),))


def expand(traced: Traced, pattern: str, value_of: Callable[[re.Match[str]], Traced]) -> Traced:
    """Return a text with each reference that matches a pattern replaced by its value."""
    chars, expanded, at = tuple(char for char in traced if char.char), list[Char](), 0
    for match in re.finditer(pattern, plain(chars)):
        expanded += [*chars[at : match.start()], *substitute(chars[match.start() : match.end()], value_of(match))]
        at = match.end()
    return (*expanded, *chars[at:]) if at else traced


def after(traced: Traced, length: int) -> Traced:
    """Return what follows the first `length` characters. If nothing does, the result marks the end."""
    at = 0
    while length and at < len(traced):
        length -= len(traced[at].char)
        at += 1
    if traced[at:] or not traced or not traced[-1].trail:
        return traced[at:]
    *outer, last = traced[-1].trail
    return (Char("", (*outer, last._replace(start=last.end))),)


def origin(traced: Traced) -> Span | None:
    """Return where a value begins, in the innermost place that contains all of it."""
    depths = _depths(traced)
    return traced[0].trail[depths[0]] if depths else None


def before(traced: Traced) -> Span | None:
    """Return the empty range in front of a value."""
    span = origin(traced)
    return span._replace(end=span.start) if span else None


def replacements(traced: Traced, value: str) -> Iterator[list[Splice]]:
    """Yield the ways to replace a value: in the innermost place that contains all of it, then in the references to it."""
    for depth in _depths(traced):
        first, *rest = dict.fromkeys(char.trail[depth] for char in traced)
        if all(len(char.trail) == depth + 1 and char.char for char in traced) and len(rest) == len(traced) - 1:
            yield [_difference(plain(traced), [first, *rest], value)]
        yield [Splice(first, value), *(Splice(span, "") for span in rest)]


def _difference(old: str, spans: list[Span], new: str) -> Splice:
    """Return the splice of only the part that differs, so that the line breaks in the rest stay."""
    head = common_length(old, new)
    tail = common_length(old[head:][::-1], new[head:][::-1])
    removed = spans[head : len(old) - tail]
    start = removed[0].start if removed else spans[head - 1].end if head else spans[0].start
    return Splice(Span(spans[0].path, start, removed[-1].end if removed else start), new[head : len(new) - tail])


def _depths(traced: Traced) -> list[int]:
    shortest = min((len(char.trail) for char in traced), default=0)
    return [d for d in reversed(range(shortest)) if all(char.trail[:d] == traced[0].trail[:d] for char in traced)]


def pieces(whole: Span, splices: Iterable[Splice]) -> list[Span | str]:
    """Return a range of a file after the splices within it, as the ranges that are kept and the new texts."""
    parts: list[Span | str] = []
    at = whole.start
    for span, text in sorted(splices, key=lambda splice: splice.span):
        if span.path == whole.path and whole.start <= span.start and span.end <= whole.end:
            parts += [Span(whole.path, at, span.start)] if span.start > at else []
            parts += [text] if text else []
            at = max(at, span.end)
    return [*parts, whole._replace(start=at)] if at < whole.end else parts


def join(parts: Iterable[Span | str], texts: Mapping[str, str]) -> str:
    """Return the text that `pieces` describes."""
    return "".join(part if isinstance(part, str) else texts[part.path][part.start : part.end] for part in parts)


def spliced(texts: Mapping[str, str], splices: Sequence[Splice]) -> dict[str, str]:
    return {path: join(pieces(Span(path, 0, len(text)), splices), texts) for path, text in texts.items()}


def line_of(span: Span, texts: Mapping[str, str]) -> int:
    """Return the number, from 1, of the line in which a range begins."""
    return texts[span.path].count("\n", 0, span.start) + 1
