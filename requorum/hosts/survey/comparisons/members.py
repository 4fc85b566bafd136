"""Group the healthy members by their data, while clients may be writing. Changes nothing.

A member whose revision is behind has skipped writes. The others are compared by their hashes at one revision.
"""

import base64
import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import combinations
from typing import NamedTuple

from requorum.common import progress
from requorum.common.threads import read_each
from requorum.etcd.api.responses import Hash
from requorum.etcd.levels import split_by_revision
from requorum.hosts.diagnosis.preflight.capacity import database_bytes
from requorum.hosts.facts.host import Agreement, HostFacts
from requorum.hosts.facts.shell import CTL
from requorum.hosts.facts.state.key_pages import PAGES, encode_bounds
from requorum.hosts.survey.comparisons.hashes import hash_keys, hash_store, page_bounds, read_revision
from requorum.hosts.survey.comparisons.keys import KEYS_SHOWN
from requorum.hosts.survey.errors import unexpected_answer
from requorum.remote import Remote, RemoteError, UnexpectedOutputError

_ATTEMPTS = 4
_PAGES_FETCHED = 3
_FAILURES = (RemoteError, ValueError, LookupError)


class _Record(NamedTuple):
    revision: int
    version: int
    value: str
    lease: int


def compare_members(remotes: Mapping[str, Remote], reached: Mapping[str, HostFacts]) -> dict[str, HostFacts]:
    """Return the healthy members' facts with `agreement`, except for those that cannot be compared within their cluster."""
    clusters: dict[object, dict[str, HostFacts]] = {}
    for name, facts in reached.items():
        if facts.api.is_healthy and len(facts.members) > 1:
            clusters.setdefault((facts.cluster_id, frozenset(m.id for m in facts.members)), {})[name] = facts
    return {name: facts for cluster in clusters.values() for name, facts in _compare_cluster(remotes, cluster).items()}


def _compare_cluster(remotes: Mapping[str, Remote], reached: Mapping[str, HostFacts]) -> dict[str, HostFacts]:
    """Group the members. A difference counts only if it is found twice, because a compaction can spoil a hash."""
    statuses = {name: facts.api.status for name, facts in reached.items() if facts.api.status}
    if len(statuses) < 2:
        return {}
    members, earlier = _Members(remotes, reached), None
    now = {name: status.revision for name, status in statuses.items()}
    for _ in range(_ATTEMPTS):
        with suppress(*_FAILURES):
            before, now = now, read_each(now, members.revision)
            groups = sorted(members.groups(before, now), key=lambda group: (-len(group.hosts), group.hosts))
            split = [group.hosts for group in groups]
            if len(split) == 1 or split == earlier:
                at = now if now == before else dict.fromkeys(now, min(now.values()))
                groups = members.with_differences(groups, at)
                return {name: replace(reached[name], agreement=group) for group in groups for name in group.hosts}
            earlier = split
    return {}


@dataclass(frozen=True)
class _Members:
    remotes: Mapping[str, Remote]
    facts: Mapping[str, HostFacts]

    def revision(self, name: str) -> int:
        return read_revision(self.remotes[name])

    def groups(self, before: Mapping[str, int], now: Mapping[str, int]) -> Iterator[Agreement]:
        """Yield the groups, given two successive readings of each member's revision."""
        for level in split_by_revision(before, now):
            hashes = self._hashes(level.names, level.revision)
            for value in set(hashes.values()):
                hosts = tuple(name for name in level.names if hashes[name] == value)
                yield Agreement(hosts, level.revision, level.behind)

    def _hashes(self, names: Sequence[str], revision: int) -> dict[str, Hash]:
        """Return etcd's own hashes if they are comparable, and otherwise checksums of the keys."""
        remotes, facts = self.remotes, self.facts
        if all(facts[name].supports_hash for name in names):
            with suppress(UnexpectedOutputError):
                hashes = read_each(
                    names, lambda name: hash_store(remotes[name], facts[name], revision, or_current=False)
                )
                if len({digest.compact_revision for digest in hashes.values()}) == 1:
                    return hashes
        bounds = page_bounds(remotes[names[0]], facts[names[0]])
        return read_each(names, lambda name: hash_keys(remotes[name], facts[name], revision, bounds))

    def with_differences(self, groups: Sequence[Agreement], revisions: Mapping[str, int]) -> list[Agreement]:
        """Add the differing keys, and what they show about skipped writes. Clients can hide a small lag in revisions."""
        group_of, largest = {group.hosts[0]: group for group in groups}, groups[0].hosts[0]
        behind = {(name, group.hosts[0]) for group in groups for name in group.ahead_of}
        for first, second in combinations(group_of, 2):
            ahead = [(first, second), (second, first)]  # Either may have more, until the keys show otherwise.
            try:
                keys, is_complete = self._differing_pages((first, second), revisions)
            except _FAILURES:
                group_of[second] = replace(group_of[second], differences=("The keys could not be listed.",))
            else:
                if first == largest:
                    group_of[second] = replace(
                        group_of[second], differences=_describe(keys[second], keys[first], first)
                    )
                ahead = [
                    (host, other)
                    for host, other in ahead
                    if _may_have_more(
                        keys[host], keys[other], is_behind=(host, other) in behind, is_complete=is_complete
                    )
                ]
            for host, other in ahead:
                group_of[host] = replace(group_of[host], ahead_of=group_of[host].ahead_of | set(group_of[other].hosts))
        return list(group_of.values())

    def _differing_pages(
        self, two: Sequence[str], revisions: Mapping[str, int]
    ) -> tuple[dict[str, dict[bytes, _Record]], bool]:
        """Return each member's keys in the first pages that differ, and whether all other pages are equal."""
        bounds = encode_bounds(page_bounds(self.remotes[two[0]], self.facts[two[0]]))

        def pages(through: str) -> dict[str, str]:  # Each page is one line.
            return read_each(
                two, lambda n: self._run(n, f"{PAGES}PATIENCE=60s\npages {revisions[n]} | {through}", bounds)
            )

        sums = [text.splitlines() for text in pages("SHELL=/bin/sh split -l 1 --filter=cksum").values()]
        numbers = [number for number, (own, other) in enumerate(zip(*sums, strict=True), 1) if own != other]
        keys: dict[str, dict[bytes, _Record]] = {name: {} for name in two}
        for number in numbers[:_PAGES_FETCHED]:
            for name, text in pages(f"sed -n {number}p").items():
                keys[name] |= _parse_page(text)
        return keys, len(numbers) <= _PAGES_FETCHED

    def _run(self, name: str, script: str, stdin: bytes | None = None) -> str:
        """Return the output of a script. It has keys and values, so it is not recorded."""
        seconds = progress.seconds_for(5 * database_bytes(self.facts[name]), base=90)
        result = self.remotes[name].run(f"{CTL}set -o pipefail\n{script}", seconds=seconds, stdin=stdin)
        if result.exit != 0:
            raise unexpected_answer(self.remotes[name], "the member's keys", result.stderr)
        return result.stdout


def _parse_page(text: str) -> dict[bytes, _Record]:
    listed, _ = json.JSONDecoder().raw_decode(text.partition('"kvs":')[2] or "[]")
    return {
        base64.b64decode(record["key"]): _Record(
            record["mod_revision"], record["version"], record.get("value", ""), record.get("lease", 0)
        )
        for record in listed
    }


def _may_have_more(
    own: Mapping[bytes, _Record], other: Mapping[bytes, _Record], *, is_behind: bool, is_complete: bool
) -> bool:
    """Return whether a member may have a write that the other lacks.

    Another value at the same version and revision is damage, not a write. A key that only a member at a lower revision
    has counts as a deletion that it has skipped.
    """
    shared = own.keys() & other.keys()
    if any(own[key].version > other[key].version or own[key].revision > other[key].revision for key in shared):
        return True
    return not is_behind and (len(own) > len(shared) or not is_complete)


def _describe(own: Mapping[bytes, _Record], other: Mapping[bytes, _Record], other_host: str) -> tuple[str, ...]:
    """Describe the keys that differ, oldest first: one skipped write shifts the revisions of all later ones."""
    differences = []
    for key in own.keys() | other.keys():
        mine, theirs = own.get(key), other.get(key)
        if mine == theirs:
            continue
        if mine is None or theirs is None:
            how = f"not on {other_host}" if mine else f"missing, but present on {other_host}"
        else:
            what = "value" if mine.value != theirs.value else "revision or lease"
            how = f"another {what} than on {other_host}"
        differences.append(
            (min(record.revision for record in (mine, theirs) if record), f"{repr(key[:200])[2:-1]}: {how}")
        )
    shown = [text for _, text in sorted(differences)[:KEYS_SHOWN]] + ["and more"] * (len(differences) > KEYS_SHOWN)
    return tuple(shown) or (f"The current keys equal those on {other_host}, but their history differs.",)
