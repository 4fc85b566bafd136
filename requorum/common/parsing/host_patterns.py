"""Ansible's host patterns: ranges such as ``etcd-[0:2].example.com``, with an optional port. No I/O.

Ranges follow ansible-core's `expand_hostname_range`.
"""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from string import ascii_letters

MAX_HOSTS = 10_000
"""A pattern that expands to more hosts than this is treated as a typing error."""

_MAX_LENGTH = 300
"""A DNS name has at most 253 characters. The limit also bounds the number of ranges and the size of their numbers."""
_BRACKETED = re.compile(r"\[(?P<host>(?:[^\[\]]|\[[^\[\]]*\])+)\](?P<port>:[0-9]+)")
_PORT = re.compile(r"(?P<host>\[.+\]|(?:[^:\[\]]|\[[^\]]*\])*):(?P<port>[0-9]+)")
_RANGE = re.compile(r"(?P<head>[^\[]*)\[(?P<first>[^:\]]*):(?P<last>[^:\]]+)(?::(?P<step>[0-9]+))?\](?P<tail>.*)")


class PatternError(ValueError):
    """Ansible could not read the pattern either."""


class TooManyHostsError(PatternError):
    """The pattern expands to more than MAX_HOSTS hosts."""


@dataclass(frozen=True, slots=True)
class _Range:
    """The first range of a pattern: its values, and the text before and after it."""

    head: str
    values: tuple[str, ...]
    step: int
    tail: str

    def pattern(self, values: Sequence[str]) -> str:
        if len(values) == 1:
            return self.head + values[0] + self.tail
        step = f":{self.step}" if self.step != 1 else ""
        return f"{self.head}[{values[0]}:{values[-1]}{step}]{self.tail}"


def expand(pattern: str) -> tuple[str, ...]:
    """Return the host names of a pattern, in order and without the port. Raises PatternError."""
    if len(pattern) > _MAX_LENGTH:
        raise PatternError(f"{pattern[:40]!r}… is longer than {_MAX_LENGTH} characters")
    names = _names(_split_port(pattern)[1])
    if not all(names) or any(character in pattern for character in "'\"\\,|"):
        raise PatternError(f"{pattern!r} is not a host name")
    return names


def has_port(pattern: str) -> bool:
    return bool(_split_port(pattern)[2])


def remaining(pattern: str, keep: Collection[str]) -> list[str]:
    """Return the fewest patterns, in order, that cover the pattern's hosts in `keep`. Each keeps the port."""
    before, host, after = _split_port(pattern)
    return [before + part + after for part in _remaining(host, keep)]


def _split_port(pattern: str) -> tuple[str, str, str]:
    """Return the text before the host, the host, and the text after it. With a port, the host may be in brackets."""
    bracketed = _BRACKETED.fullmatch(pattern)
    if bracketed and not _RANGE.fullmatch(f"[{bracketed['host']}]"):
        return "[", bracketed["host"], "]" + bracketed["port"]
    match = _PORT.fullmatch(pattern)
    return ("", match["host"], f":{match['port']}") if match else ("", pattern, "")


def _names(pattern: str) -> tuple[str, ...]:
    first_range = _range(pattern)
    if first_range is None:
        return (pattern,)
    names: list[str] = []
    for value in first_range.values:
        names += _names(first_range.head + value + first_range.tail)
        if len(names) > MAX_HOSTS:
            raise TooManyHostsError(f"{pattern!r} expands to more than {MAX_HOSTS} hosts")
    return tuple(names)


def _remaining(pattern: str, keep: Collection[str]) -> list[str]:
    first_range = _range(pattern)
    if first_range is None:
        return [pattern] if pattern in keep else []
    patterns: list[str] = []
    consecutive: list[str] = []
    for value in first_range.values:
        expanded = first_range.head + value + first_range.tail
        if all(name in keep for name in _names(expanded)):
            consecutive.append(value)
            continue
        patterns += [first_range.pattern(consecutive)] if consecutive else []
        consecutive = []
        patterns += _remaining(expanded, keep)
    return patterns + ([first_range.pattern(consecutive)] if consecutive else [])


def _range(pattern: str) -> _Range | None:
    is_address = pattern.startswith("[") and pattern.endswith("]") and pattern.count(":") > 2
    if "[" not in pattern or is_address:
        return None
    match = _RANGE.fullmatch(pattern)
    if match is None:
        raise PatternError(
            f"{pattern!r} has brackets that are not a range. A range is [first:last] or [first:last:step]"
        )
    first, last, step = match["first"] or "0", match["last"], int(match["step"] or 1)
    if step == 0:
        raise PatternError(f"{pattern!r} has a step of 0")
    return _Range(match["head"], _range_values(pattern, first, last, step), step, match["tail"])


def _range_values(pattern: str, first: str, last: str, step: int) -> tuple[str, ...]:
    if len(first) == len(last) == 1 and first in ascii_letters and last in ascii_letters:
        begin, end = ascii_letters.index(first), ascii_letters.index(last)
        if begin > end:
            raise PatternError(f"{pattern!r} runs backwards, from {first} to {last}")
        return tuple(ascii_letters[begin : end + 1 : step])
    if not (first.isascii() and first.isdigit() and last.isascii() and last.isdigit()):
        raise PatternError(f"{pattern!r}: a range must consist of numbers or single letters")
    width = len(first) if first[0] == "0" and len(first) > 1 else 0
    if width and width != len(last):
        raise PatternError(f"{pattern!r}: both ends of a range with leading zeros must have the same length")
    numbers = range(int(first), int(last) + 1, step)
    if not numbers:
        raise PatternError(f"{pattern!r} runs backwards, from {first} to {last}")
    if numbers[MAX_HOSTS:]:
        raise TooManyHostsError(f"{pattern!r} expands to more than {MAX_HOSTS} hosts")
    return tuple(str(number).zfill(width) for number in numbers)
