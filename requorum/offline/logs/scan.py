"""Find the known situations in a log of any size, in one pass and in flat memory.

Lines and phrases are both reduced to their words in lower case. Quotes, JSON escapes, numbers and punctuation therefore
do not matter. All phrases are searched at once, as a tree of common prefixes, so more phrases cost little more time.
"""

import json
import math
import re
import string
from collections import deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from functools import cache, lru_cache
from itertools import count, groupby

from requorum.common.parsing.etcd_messages import K3S_TEMPORARY
from requorum.offline.logs.quoting import quote_line
from requorum.offline.logs.situations import (
    AFTER_PANIC,
    ALARM_DETECTED,
    ALARM_LOGGED,
    API_SERVER_PORT,
    HARMLESS,
    LATE_REPORTS,
    NEW_ELECTION,
    ROUTINE,
    SITUATIONS,
    WORKING,
    Sign,
    Situation,
)
from requorum.offline.logs.times import seconds_between

_LETTERS = string.ascii_letters + "\n"
_LOWER_CASE_OR_SPACE = bytes(ord(chr(byte).lower() if chr(byte) in _LETTERS else " ") for byte in range(256))
_DROPPED = string.digits.encode() + bytes(range(128, 256))
_COLOUR = re.compile(rb"\x1b\[[0-9;]{0,40}[mK]")
_NOT_MESSAGES = (
    re.compile(rb',"(?!level"|OOMKilled")[\w-]+":'),
    re.compile(rb'key:\\*"[^"\n]*'),
    re.compile(rb'range_end:\\*"[^"\n]*'),
    re.compile(rb"exclude=NOSPACE"),
)
"""Match the name of a field, the keys of a request and the URL of a probe. Several patterns are faster than one."""
_RECENT_LINES = 20
_RECENT_SECONDS = 300
_NO_RANK = len(SITUATIONS)
_LONGEST_LINE = 1 << 18
"""A longer line is searched, and counted, in pieces."""
_OVERLAP = 200
_QUOTED_BYTES = 2000
_PREFIX = re.compile(r'^.*?(?=\{"level":")|^.*?\blevel=\w+ msg=|^.*? [DINWEC] \| |^.*?\w\[\d+\]: ')
"""Matches what journald, a container runtime or a logger puts before a message."""
_DOCKER_RECORD = re.compile(rb'\{"log":"((?:[^"\\]|\\[^u]|\\u[0-9a-fA-F]{4})*)')
"""Matches the line in a record of Docker's log files, even if its end is cut off."""


@dataclass(frozen=True)
class Finding:
    situation: Situation
    count: int
    """The number of lines that show it."""
    line: str
    """The last of them, redacted and safe to print."""
    has_ended: bool
    """It is not current: it is harmless, a later line has ended it, or it is old or occasional in a working cluster."""
    file: str = ""
    """The log that shows it, if several were read."""


class _Alarm(IntEnum):
    """How a log has shown an alarm, which decides what can end it."""

    REPEATED = 0
    """Only by refused requests and failed health checks. It is past once those have stopped."""
    DETECTED = 1
    """By its cause, after which the log may be silent. It lasts until it is repaired."""
    LOGGED = 2
    """By a release that also logs its end. It lasts until then."""


@dataclass(frozen=True)
class _Meaning:
    """What one line says."""

    rank: int
    """The position in SITUATIONS of what it shows, or _NO_RANK."""
    phrase: str
    """The phrase by which the line shows that."""
    ends: frozenset[int]
    repairs: frozenset[int]
    is_working: bool
    alarm: _Alarm = _Alarm.REPEATED


@dataclass
class _Tally:
    situation: Situation
    count: int = 0
    line: bytes = b""
    phrase: str = ""
    recent: deque[bytes] = field(default_factory=lambda: deque(maxlen=_RECENT_LINES))
    """The last lines that show it, and that no later line has ended."""
    ending: bytes = b""
    """The last line that has ended it."""
    alarm: _Alarm = _Alarm.REPEATED


def scan(blocks: Iterable[bytes]) -> list[Finding]:
    """Return the situations in a log, with causes before their consequences. Blocks may end within a line."""
    tallies = [_Tally(situation) for situation in SITUATIONS]
    working_line = b""
    first_lines: list[bytes] = []
    for text in _whole_lines(blocks):
        if len(first_lines) < 2 and text.strip():
            first_lines += text.strip().split(b"\n", 1)
        working_line = _count_lines(_without_temporary_etcd(text), tallies) or working_line
    _escalate_elections(tallies, working_line)
    findings = []
    for tally in tallies:
        if tally.count:
            has_ended = not _is_current(tally, working_line, is_one_line=len(first_lines) == 1)
            findings.append(Finding(tally.situation, tally.count, _quote_tally(tally), has_ended))
    return findings


def _is_current(tally: _Tally, working_line: bytes, *, is_one_line: bool) -> bool:
    """Return whether a situation lasts at the end of the log. `working_line` is the last one of a cluster at work."""
    if tally.situation.repeats == HARMLESS:
        return is_one_line
    if not tally.situation.repeats or not working_line or tally.alarm is not _Alarm.REPEATED:
        return bool(tally.recent)
    recent = [line for line in tally.recent if not _is_late_report(line, tally.ending)]
    if len(recent) < tally.situation.repeats:
        return False
    first = recent[-tally.situation.repeats]
    return all(seconds_between(first, later) <= _RECENT_SECONDS for later in (tally.line, working_line))


def _is_late_report(line: bytes, ending: bytes) -> bool:
    """Return whether a line reports something that may have happened before the situation ended."""
    words = _reduce_to_words(line)
    for phrase, seconds in LATE_REPORTS.items():
        if _words_of(phrase) in words:
            return 0 <= seconds_between(ending, line, unknown=math.inf) <= seconds
    return False


def _escalate_elections(tallies: list[_Tally], working_line: bytes) -> None:
    """Count elections without a result as the lack of a leader, if they repeat or if a peer is unreachable."""
    by_name = {tally.situation.name: tally for tally in tallies}
    elections = by_name["election"]
    no_leader = by_name["no-leader"]
    attempts = [line for line in elections.recent if _words_of(NEW_ELECTION) in _reduce_to_words(line)]
    # A majority elects a leader within milliseconds, whereas the next attempt may be many seconds away.
    lacks_peer = _is_current(by_name["peer-unreachable"], working_line, is_one_line=False)
    if len(attempts) > 1 or (attempts and lacks_peer):
        no_leader.count += elections.count
        no_leader.recent.extend(attempts)
        no_leader.line = attempts[-1]
        no_leader.phrase = NEW_ELECTION
        elections.count = 0


def _whole_lines(blocks: Iterable[bytes]) -> Iterator[bytes]:
    rest = b""
    for block in blocks:
        # CR may end a line by itself. The empty line that CRLF then leaves is dropped later.
        lines, _, rest = (rest + block.replace(b"\r", b"\n")).rpartition(b"\n")
        yield lines
        if len(rest) > _LONGEST_LINE:
            yield rest
            rest = rest[-_OVERLAP:]
    yield rest


def _without_temporary_etcd(text: bytes) -> bytes:
    """Leave out each successful start of k3s's temporary etcd, whose leader and readiness are not the member's."""
    first, *starts = text.split(K3S_TEMPORARY.encode())
    kept = [first]
    for start in starts:
        _, has_served, rest = start.partition(b"Reconciling bootstrap data")
        kept.append(rest if has_served else start)
    return K3S_TEMPORARY.encode().join(kept)


def _count_lines(text: bytes, tallies: list[_Tally]) -> bytes:
    """Add some lines to the tallies, and return the last that shows a cluster at work, if any does.

    A log has millions of lines, so the loops over them are left to built-ins.
    """
    while b"\n\n" in text:
        text = text.replace(b"\n\n", b"\n")
    phrases_and_line_ends = _any_phrase().findall(_reduce_to_words(text))
    if phrases_and_line_ends.count(b"\n") == len(phrases_and_line_ends):
        return b""
    phrases_by_line = b",".join(phrases_and_line_ends).split(b"\n")
    last_position = dict(zip(phrases_by_line, count(), strict=False))
    lines = text.split(b"\n")
    working_line = b""
    rank_of = {}
    ended_at: dict[int, int] = {}
    for position in sorted(last_position.values()):
        phrases = phrases_by_line[position]
        meaning = _interpret(frozenset(phrases.split(b",")))
        rank_of[phrases] = meaning.rank
        repaired = {rank for rank in meaning.repairs if tallies[rank].alarm is not _Alarm.LOGGED}
        for rank in meaning.ends | repaired:
            ended_at[rank] = position
            tallies[rank].alarm = _Alarm.REPEATED
        if meaning.is_working:
            working_line = lines[position]
        if meaning.rank != _NO_RANK:
            tally = tallies[meaning.rank]
            tally.line = lines[position]
            tally.phrase = meaning.phrase
            tally.alarm = max(tally.alarm, meaning.alarm)

    ranks = bytes(map(rank_of.__getitem__, phrases_by_line))
    for rank, tally in enumerate(tallies):
        tally.count += ranks.count(rank)
        if rank in ended_at:
            tally.recent.clear()
            tally.ending = lines[ended_at[rank]][:_QUOTED_BYTES]
        for position in _find_last(ranks, rank, ended_at.get(rank, 0)):
            tally.recent.append(lines[position][:_QUOTED_BYTES])
    return working_line


def _find_last(ranks: bytes, rank: int, start: int) -> list[int]:
    """Return the last few positions of a rank from `start` on, in order."""
    positions: list[int] = []
    end = len(ranks)
    while len(positions) < _RECENT_LINES and (end := ranks.rfind(rank, start, end)) >= 0:
        positions.append(end)
    return positions[::-1]


def _reduce_to_words(text: bytes) -> bytes:
    """Return the same lines with only the words of their messages, and one space before and after each word."""
    text = text.replace(b"\0", b"")  # PowerShell redirects output as UTF-16.
    text = text.replace("\xa0".encode(), b" ")  # Text that is copied from a web page has no-break spaces.
    if b"\\" in text:
        text = text.replace(b"\\u001b", b"\x1b").replace(b'\\"', b'"')
        for escape in (b"\\n", b"\\t", b"\\u00"):
            text = text.replace(escape, b" ")
    text = _COLOUR.sub(b"", text)
    for pattern in _NOT_MESSAGES:
        text = pattern.sub(b" ", text)
    text = text.replace(API_SERVER_PORT.encode(), b" apiserverport ")
    text = text.replace(b" C | ", b" level=fatal ")  # Up to 3.4, that is how etcd marks a fatal error.
    for label in _labels():
        text = text.replace(label, label + b"colon ")
    text = text.translate(_LOWER_CASE_OR_SPACE, _DROPPED)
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
def _words_of_sign(sign: Sign) -> frozenset[bytes]:
    return frozenset(map(_words_of, _phrases_of(sign)))


def _list_phrases() -> set[str]:
    signs: list[Sign] = [*ROUTINE, *WORKING, *ALARM_LOGGED, *ALARM_DETECTED]
    for situation in SITUATIONS:
        signs += [*situation.signs, *situation.overriding, *situation.ended_by, *situation.repaired_by]
    return {phrase for sign in signs for phrase in _phrases_of(sign)}


@cache
def _labels() -> list[bytes]:
    """Return the words that count only with their colon."""
    return [phrase.strip().encode() for phrase in _list_phrases() if re.fullmatch(r"\w+: ", phrase)]


@cache
def _all_phrases() -> frozenset[bytes]:
    return frozenset(map(_words_of, _list_phrases()))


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
    is_overriding: bool = False


@cache
def _rules_with(longest: bytes) -> list[_Rule]:
    """Return the signs that begin with a phrase that was found, or with a shorter one that it hides."""
    rules = []
    for rank, situation in enumerate(SITUATIONS):
        for sign in (*situation.signs, *situation.overriding):
            first = _phrases_of(sign)[0]
            if longest.startswith(_words_of(first)):
                rules.append(_Rule(rank, _words_of_sign(sign), first, sign in situation.overriding))
    return rules


@cache
def _phrases_within(longest: bytes) -> list[bytes]:
    return [phrase for phrase in _all_phrases() if longest.startswith(phrase)]


def _has_sign(phrases: set[bytes], signs: Iterable[Sign]) -> bool:
    return any(map(phrases.issuperset, map(_words_of_sign, signs)))


def _classify_alarm(phrases: set[bytes]) -> _Alarm:
    if _has_sign(phrases, ALARM_LOGGED):
        return _Alarm.LOGGED
    return _Alarm.DETECTED if _has_sign(phrases, ALARM_DETECTED) else _Alarm.REPEATED


@lru_cache(maxsize=4096)
def _interpret(longest_phrases: frozenset[bytes]) -> _Meaning:
    """Return the meaning of a line with these phrases. If it fits several situations, it shows only the first."""
    present: set[bytes] = set()
    rules: list[_Rule] = []
    for longest in longest_phrases:
        present.update(_phrases_within(longest))
        rules += _rules_with(longest)
    ends = frozenset(rank for rank, situation in enumerate(SITUATIONS) if _has_sign(present, situation.ended_by))
    repairs = frozenset(rank for rank, situation in enumerate(SITUATIONS) if _has_sign(present, situation.repaired_by))
    fitting = [rule for rule in rules if rule.phrases <= present]
    if fitting and not _has_sign(present, ROUTINE):
        best = min(fitting, key=lambda rule: (not rule.is_overriding, rule.rank, rule.quoted))
        return _Meaning(best.rank, best.quoted, ends, repairs, is_working=False, alarm=_classify_alarm(present))
    return _Meaning(_NO_RANK, "", ends, repairs, _has_sign(present, WORKING))


def _unwrap_docker_record(line: bytes) -> bytes:
    """Return what the container printed, or the line itself if it is no such record. Redaction hides a record's fields."""
    record = _DOCKER_RECORD.match(line)
    if record is None:
        return line
    try:
        printed: str = json.loads(b'"%b"' % record[1])
    except ValueError:
        return line
    return printed.encode(errors="replace")


def quote_error(text: str) -> str:
    """Return a message without secrets and short enough to show, but with the phrase that identifies its situation."""
    quoted = quote_line(text)
    phrase = _interpret_line(text).phrase
    if _words_of(phrase) in _reduce_to_words(quoted.encode(errors="replace")):
        return quoted
    return _add_phrase(quoted, phrase)


def choose_telling_line(lines: Sequence[str]) -> str:
    """Return the line whose situation is most likely a cause and not a consequence. Of several, it is the last."""
    return min(reversed(lines), key=lambda line: _interpret_line(line).rank)


def _interpret_line(text: str) -> _Meaning:
    return _interpret(frozenset(_any_phrase().findall(_reduce_to_words(text.encode(errors="replace")))))


def _add_phrase(quoted: str, phrase: str) -> str:
    """Append a phrase that the redaction has removed. It comes from the catalogue, so it is no secret."""
    return f"{quoted[:160]} ... {phrase.replace('%d', 'N')}"


def _quote_tally(tally: _Tally) -> str:
    """Return the last line that shows a situation. For an unknown error, return the last one that has its message."""
    if tally.situation.name != "crash":
        return _quote(tally.line, tally.phrase)
    for line in reversed(tally.recent):
        words = _reduce_to_words(line)
        if not any(_words_of(phrase) in words for phrase in AFTER_PANIC):
            return _quote(line, "")
    return _quote(tally.line, "")


def _quote(line: bytes, phrase: str) -> str:
    """Return a line's message. It is redacted from its start, because a later part could begin within a secret."""
    line = _unwrap_docker_record(line[:_QUOTED_BYTES])
    text = _COLOUR.sub(b"", line).decode(errors="replace").replace("\t", " ")
    # A control character within a name would hide its value from the redaction.
    text = "".join(filter(str.isprintable, text))
    for message in (_PREFIX.sub("", text, count=1), text):
        quoted = quote_line(message.strip())
        if _words_of(phrase) in _reduce_to_words(quoted.encode()):
            return quoted
    return _add_phrase(quote_line(_PREFIX.sub("", text, count=1).strip()), phrase)
