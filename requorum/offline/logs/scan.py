"""Find the known situations in a log of any size, in one pass and in flat memory.

Lines and phrases are both reduced to their words in lower case. Quotes, JSON escapes, numbers and punctuation therefore
do not matter. All phrases are searched at once, as a tree of common prefixes, so more phrases cost little more time.
"""

from __future__ import annotations

import re
import string
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from functools import cache, lru_cache
from itertools import count, groupby

from requorum.offline.logs.errors import quote_line
from requorum.offline.logs.situations import ROUTINE, SITUATIONS, Sign, Situation

_LETTERS = string.ascii_letters + "\n"
_LOWER_CASE_OR_SPACE = bytes(ord(chr(byte).lower() if chr(byte) in _LETTERS else " ") for byte in range(256))
_DROPPED = b"\0" + string.digits.encode() + bytes(range(128, 256))
_COLOUR = re.compile(rb"\x1b\[[0-9;]{0,20}m")
_LONGEST_LINE = 1 << 18
"""A longer line is searched, and counted, in pieces."""
_OVERLAP = 200
_QUOTED_BYTES = 2000
_PREFIX = re.compile(r'^.*?(?=\{"level":")|^.*?\blevel=\w+ msg=|^.*? [DINWEC] \| |^.*?\w\[\d+\]: ')
"""Matches what journald, a container runtime or a logger puts before a message."""


@dataclass(frozen=True)
class Finding:
    situation: Situation
    count: int
    """The number of lines that show it."""
    line: str
    """The last of them, redacted and safe to print."""
    has_ended: bool
    """A later line shows that the situation has passed."""


@dataclass(frozen=True)
class _Meaning:
    """What one line says."""

    shows: Situation | None
    phrase: str
    """The phrase by which the line shows that."""
    ends: tuple[Situation, ...]


@dataclass
class _Tally:
    count: int = 0
    line: bytes = b""
    phrase: str = ""
    has_ended: bool = False


def scan(blocks: Iterable[bytes]) -> list[Finding]:
    """Return the situations in a log, with causes before their consequences. Blocks may end within a line."""
    tallies = {situation: _Tally() for situation in SITUATIONS}
    for text in _whole_lines(blocks):
        _count_lines(text, tallies)
    findings = []
    for situation, tally in tallies.items():
        if tally.count:
            findings.append(Finding(situation, tally.count, _quote(tally.line, tally.phrase), tally.has_ended))
    return findings


def _whole_lines(blocks: Iterable[bytes]) -> Iterator[bytes]:
    rest = b""
    for block in blocks:
        lines, _, rest = (rest + block).rpartition(b"\n")
        yield lines
        if len(rest) > _LONGEST_LINE:
            yield rest
            rest = rest[-_OVERLAP:]
    yield rest


def _count_lines(text: bytes, tallies: dict[Situation, _Tally]) -> None:
    """Add some lines to the tallies. A log has millions of lines, so the loops over them are left to built-ins."""
    while b"\n\n" in text:
        text = text.replace(b"\n\n", b"\n")
    phrases_and_line_ends = _any_phrase().findall(_reduce_to_words(text))
    if phrases_and_line_ends.count(b"\n") == len(phrases_and_line_ends):
        return
    phrases_by_line = b",".join(phrases_and_line_ends).split(b"\n")
    counts = Counter(phrases_by_line)
    last_position = dict(zip(phrases_by_line, count(), strict=False))
    lines = text.split(b"\n")
    for position in sorted(last_position.values()):
        phrases = phrases_by_line[position]
        meaning = _interpret(frozenset(phrases.split(b",")))
        for situation in meaning.ends:
            tallies[situation].has_ended = True
        if meaning.shows:
            tally = tallies[meaning.shows]
            tally.count += counts[phrases]
            tally.line = lines[position]
            tally.phrase = meaning.phrase
            tally.has_ended = False


def _reduce_to_words(text: bytes) -> bytes:
    """Return the same lines with only their words, and one space before and after each word."""
    if b"\\" in text:
        for escape in (b"\\n", b"\\t", b"\\u00"):
            text = text.replace(escape, b" ")
    text = _COLOUR.sub(b"", text).translate(_LOWER_CASE_OR_SPACE, _DROPPED)
    text = b" " + text.replace(b"\n", b" \n ") + b" "
    while b"  " in text:
        text = text.replace(b"  ", b" ")
    return text


@cache
def _words_of(phrase: str) -> bytes:
    """Return a phrase in the form in which it is found: each word is followed by a space."""
    return _reduce_to_words(phrase.replace("%d", "").encode()).lstrip()


def _phrases_of(sign: Sign) -> tuple[str, ...]:
    return (sign,) if isinstance(sign, str) else sign


@cache
def _all_phrases() -> frozenset[bytes]:
    signs: list[Sign] = [*ROUTINE]
    for situation in SITUATIONS:
        signs += [*situation.signs, *situation.ended_by]
    return frozenset(_words_of(phrase) for sign in signs for phrase in _phrases_of(sign))


@cache
def _any_phrase() -> re.Pattern[bytes]:
    """Return a pattern that finds line ends, and the longest phrase at each word. It looks ahead, because phrases may overlap."""
    return re.compile(b" (?=(%b))" % _prefix_tree({*_all_phrases(), b"\n"}))


def _prefix_tree(phrases: Collection[bytes]) -> bytes:
    if len(phrases) == 1:
        return next(iter(phrases))
    branches = []
    for first, group in groupby(sorted(phrases, reverse=True), key=lambda phrase: phrase[:1]):
        branches.append(first + _prefix_tree([phrase[1:] for phrase in group]))
    return b"(?:%b)" % b"|".join(branches)


@dataclass(frozen=True)
class _Rule:
    rank: int
    phrases: frozenset[bytes]
    quoted: str


@cache
def _rules_with(longest: bytes) -> list[_Rule]:
    """Return the signs that begin with a phrase that was found, or with a shorter one that it hides."""
    rules = []
    for rank, situation in enumerate(SITUATIONS):
        for phrases in map(_phrases_of, situation.signs):
            if longest.startswith(_words_of(phrases[0])):
                rules.append(_Rule(rank, frozenset(map(_words_of, phrases)), phrases[0]))
    return rules


@cache
def _phrases_within(longest: bytes) -> list[bytes]:
    return [phrase for phrase in _all_phrases() if longest.startswith(phrase)]


@cache
def _situations_ended_by(phrase: bytes) -> list[Situation]:
    return [situation for situation in SITUATIONS if phrase in map(_words_of, situation.ended_by)]


@lru_cache(maxsize=4096)
def _interpret(longest_phrases: frozenset[bytes]) -> _Meaning:
    """Return the meaning of a line with these phrases. If it fits several situations, it shows only the first."""
    present: set[bytes] = set()
    rules: list[_Rule] = []
    for longest in longest_phrases:
        present.update(_phrases_within(longest))
        rules += _rules_with(longest)
    ends = tuple(situation for phrase in present for situation in _situations_ended_by(phrase))
    fitting = [(rule.rank, rule.quoted) for rule in rules if rule.phrases <= present]
    is_routine = any(present.issuperset(map(_words_of, _phrases_of(sign))) for sign in ROUTINE)
    if not fitting or is_routine:
        return _Meaning(None, "", ends)
    rank, phrase = min(fitting)
    return _Meaning(SITUATIONS[rank], phrase, ends)


def _quote(line: bytes, phrase: str) -> str:
    """Return the start of a line's message. Its middle is not quoted, because it could begin within a secret."""
    text = _COLOUR.sub(b"", line[:_QUOTED_BYTES]).decode(errors="replace").replace("\t", " ")
    # A control character within a name would hide its value from the redaction.
    text = "".join(filter(str.isprintable, text))
    for message in (_PREFIX.sub("", text, count=1), text):
        quoted = quote_line(message.strip())
        if _words_of(phrase) in _reduce_to_words(quoted.encode()):
            return quoted
    start = quote_line(_PREFIX.sub("", text, count=1).strip())[:160]
    return f"{start} ... {phrase.replace('%d', 'N')}"
