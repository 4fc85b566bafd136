"""Compare the keys of two sources. A key has changed if its value differs; revisions and leases do not count."""

import heapq
import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import islice

from requorum.common.parsing.utf8 import escape
from requorum.common.text import and_more
from requorum.offline.salvage.reading import pairing
from requorum.offline.salvage.reading.pairing import Side

KINDS = {"-": "removed", "~": "changed", "+": "added"}
_LINES = 18
"""The lines for the groups. With the heading and the totals, they fit a screen of 24."""
_MAX_GROUPS = 10_000
_DIRECTORIES = re.compile(rb"/?([^/]+/){0,2}"), re.compile(rb"/?([^/]+/)?")
"""What a key is grouped by: its first two directories, or the next one after a given prefix."""


@dataclass
class Group:
    prefix: bytes
    counts: Counter[str] = field(default_factory=Counter)
    """The number of keys for each sign."""
    keys: dict[str, list[str]] = field(default_factory=lambda: {sign: [] for sign in KINDS})
    """The first keys for each sign, or all of them. They are escaped."""


def find_differences(old: Side, new: Side, prefix: bytes, *, keep_all: bool) -> list[Group]:
    """Return the keys that differ, grouped by prefix and in etcd's order."""
    groups: dict[bytes, Group] = {}
    for sign, key, _, _ in pairing.find_differences(old, new):
        directory = _DIRECTORIES[bool(prefix)].match(key, len(prefix))
        name = key[: directory.end()] if directory else prefix
        if name not in groups:
            name = name if len(groups) < _MAX_GROUPS else prefix  # This bounds the memory.
            groups.setdefault(name, Group(name))
        group = groups[name]
        group.counts[sign] += 1
        if keep_all or group.counts[sign] <= _LINES:
            group.keys[sign].append(escape(key))
    return [groups[name] for name in sorted(groups)]


def describe(groups: list[Group], *, show_all: bool) -> Iterator[str]:
    """Yield the lines of the groups and of their total. Unless `show_all` is set, they fit one screen."""
    shown = groups
    if not show_all and len(groups) > _LINES:
        largest = {group.prefix for group in heapq.nlargest(_LINES - 1, groups, key=lambda group: group.counts.total())}
        shown = [group for group in groups if group.prefix in largest]
    fitting = (n for n in range(_LINES, 0, -1) if sum(1 + min(n, group.counts.total()) for group in groups) <= _LINES)
    limit = None if show_all else next(fitting, 0)
    listed = 0
    for group in shown:
        yield f"{escape(group.prefix) or '(no prefix)'}  {_describe_counts(group.counts)}"
        for line in islice((f"  {sign} {key}" for sign in KINDS for key in group.keys[sign]), limit):
            listed += 1
            yield line
    if len(shown) < len(groups):
        yield f"{and_more(len(groups) - len(shown), grouped=True)} prefixes"
    total = sum((group.counts for group in groups), Counter[str]())
    hint = " `--all` lists every key." if listed < total.total() else ""
    yield f"In all: {_describe_counts(total)}.{hint}" if total else "No key differs."


def _describe_counts(counts: Counter[str]) -> str:
    return ", ".join(f"{counts[sign]:,} {kind}" for sign, kind in KINDS.items() if counts[sign])
