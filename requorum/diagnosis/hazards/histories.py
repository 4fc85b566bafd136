"""The separate histories that a manual forced start or restore leaves on the hosts of one cluster.

Invariant: a history is discarded only if the kept one is known to contain all of its writes, or if the operator has named
the survivor and accepted the loss. Its hosts are then diagnosed as if they were empty, as in `other_cluster`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from requorum.decisions import Decisions
from requorum.diagnosis.hazards.foreign_cluster import foreign_cluster_on_disk, foreign_cluster_with_quorum
from requorum.diagnosis.hazards.rejoined_voter import as_if_empty
from requorum.diagnosis.restore.records import find_superseded
from requorum.diagnosis.verdict.lineage import first_difference, is_removed_by_recovery, own_id, removals
from requorum.diagnosis.verdict.unreachable import Survey, reached_hosts
from requorum.diagnosis.wording import command, lines, names_of, rerun_with
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.facts.host import HostFacts
from requorum.problems import Problem

KEYS_SHOWN = 5


@dataclass(frozen=True)
class History:
    """Hosts whose data belongs together. The one with the most data comes first."""

    hosts: tuple[HostFacts, ...]

    @property
    def best(self) -> HostFacts:
        """The host whose data stands for the history."""
        return self.hosts[0]

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the hosts, sorted."""
        return tuple(sorted(facts.name for facts in self.hosts))

    @property
    def is_serving(self) -> bool:
        """Whether it has a quorum."""
        return self.best.api.is_healthy

    @property
    def revision(self) -> int:
        """Its revision. That of a stopped member is the database's."""
        return _revision(self.best)

    @property
    def is_restored(self) -> bool:
        """Whether it began with a snapshot."""
        return any(map(_is_restored, self.hosts))

    @property
    def origin(self) -> str:
        """How it began, as far as the WAL segments that were read show that."""
        if any(facts.forced or _forced_changes(facts) for facts in self.hosts):
            return "forced"
        return "restored" if self.is_restored else "-"


@dataclass(frozen=True)
class Shortfall:
    """What a survivor lacks of another history."""

    count: int = 0
    """The number of keys that are in a state there which the survivor is not known to have had."""
    keys: tuple[str, ...] = ()
    """The first of them."""
    doubt: str = ""
    """Why the comparison is incomplete, in a full sentence."""
    has_common_key: bool = False

    @property
    def is_loss(self) -> bool:
        """Whether the other history has, or may have, a write that the survivor lacks."""
        return bool(self.count or self.doubt)


Compare = Callable[[HostFacts, HostFacts], Shortfall]
"""Returns what the first host lacks of the second's data."""


@dataclass(frozen=True)
class Split:
    """The history to keep, and the others with what it lacks of each."""

    kept: History
    others: tuple[tuple[History, Shortfall], ...]

    @classmethod
    def keeping(cls, kept: History, histories: Sequence[History], compare: Compare) -> Split:
        """Compare one of the histories with the rest."""
        return cls(kept, tuple((one, compare(kept.best, one.best)) for one in histories if one is not kept))

    @property
    def discarded(self) -> list[HostFacts]:
        """The hosts of the other histories."""
        return sorted((facts for history, _ in self.others for facts in history.hosts), key=lambda facts: facts.name)

    @property
    def is_loss(self) -> bool:
        """Whether a write is lost, or may be."""
        return any(shortfall.is_loss for _, shortfall in self.others)

    @property
    def needs_choice(self) -> bool:
        """Whether the operator may want another history: it has writes, may have clients, or was restored on purpose."""
        return self.is_loss or any(
            one.is_serving or (one.is_restored and not self.kept.is_serving) for one, _ in self.others
        )

    @property
    def is_one_cluster(self) -> bool:
        """Whether each history has an ID, an address or data in common with the kept one, as no unrelated cluster has."""
        own = self.kept.best
        return all(
            shortfall.has_common_key or one.best.cluster_id == own.cluster_id or _urls(one.best) & _urls(own)
            for one, shortfall in self.others
        )

    def describe(self) -> str:
        """Return the table of the histories, and the first keys that differ. It shows no values."""
        rows, notes = [("", "host", "origin", "serving", "revision", "keys that differ")], []
        for number, (history, lacks) in enumerate(((self.kept, None), *self.others), 1):
            differing = "-" if lacks is None else "unknown" if lacks.doubt and not lacks.count else str(lacks.count)
            first, *rest = history.names
            serving = "yes" if history.is_serving else "no"
            rows.append((str(number), first, history.origin, serving, str(history.revision), differing))
            rows += [("", name, "", "", "", "") for name in rest]
            if lacks is not None and lacks.count:
                more = f" and {lacks.count - len(lacks.keys)} more" if lacks.count > len(lacks.keys) else ""
                notes.append(f"History {number} differs in {', '.join(lacks.keys)}{more}.")
            if lacks is not None and lacks.doubt:
                notes.append(f"History {number}: {lacks.doubt}")
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        return lines(
            f"The hosts have {len(self.others) + 1} separate histories. Each is compared with the first, whose own later "
            "writes are not counted.",
            *(command("  ".join(map(str.ljust, row, widths)).rstrip()) for row in rows),
            *notes,
        )

    def refusal(self, recommended: Split, named: str | None) -> Problem:
        """Return the problem that asks for the flags with which this history is kept."""
        name = named if named and named in self.kept.names else self.kept.best.name
        better = name if recommended.kept == self.kept else recommended.kept.best.name
        flags = Decisions(survivor=name, accept_loss=self.is_loss)
        ahead = ", ".join(host for one, lacks in self.others if lacks.is_loss for host in one.names)
        reason = (
            "No history contains all the others, and its revision is the highest."
            if recommended.is_loss
            else "It has every write of the other histories."
        )
        summary = lines(
            "A forced start or a restore has split the cluster. Only one history can be kept.",
            f"The data on {ahead} has, or may have, writes that {name} lacks." if ahead else "",
        )
        remedy = lines(
            "Do not start or restart etcd on any host.",
            f"The recommended survivor is {better}. {reason}",
            "If your clients depend on another history, name one of its hosts instead.",
            f"To keep the data of {name}, {rerun_with(flags)}.",
            f"The data on {names_of(self.discarded)} is then backed up and moved aside. It is not merged.",
        )
        return Problem("split-history", "", summary, remedy, flags)


def recommend(histories: Sequence[History], compare: Compare) -> Split:
    """Return the split that loses nothing or, if there is none, the one that keeps the highest revision."""
    for one in sorted(histories, key=lambda one: (not one.is_serving, -one.revision, -len(one.hosts))):
        if not (split := Split.keeping(one, histories, compare)).is_loss:
            return split
    highest = max(histories, key=lambda one: (_is_readable(one.best), one.revision, one.is_serving, len(one.hosts)))
    return Split.keeping(highest, histories, compare)


def find_histories(reached: Sequence[HostFacts]) -> list[History]:
    """Group the hosts that have data. Those that Requorum's own recovery or restore has left behind are not included."""
    superseded = find_superseded(reached)
    return group_by_history(
        [
            facts
            for facts in reached
            if facts.name not in superseded and (_has_history(facts) or _is_left_out_unread(facts, reached))
            if not any(_has_removed(other, facts) and is_removed_by_recovery(other, facts) for other in reached)
        ]
    )


def group_by_history(hosts: Sequence[HostFacts]) -> list[History]:
    """Put each host with the first group that it does not contradict."""
    groups: list[list[HostFacts]] = []
    for facts in sorted(hosts, key=_extent, reverse=True):
        for group in groups:
            if not any(_are_apart(member, facts) for member in group):
                group.append(facts)
                break
        else:
            groups.append([facts])
    return [History(tuple(group)) for group in groups]


def without_discarded(survey: Survey, names: Collection[str]) -> Survey:
    """Return the survey in which these hosts have no data."""
    hosts = [
        replace(facts, is_discarded=True, machine=replace(facts.machine, nearby_data=()))
        for facts in reached_hosts(survey)
        if facts.name in names
    ]
    return as_if_empty(survey, hosts, ())


def identity(facts: HostFacts) -> str:
    """Return the IDs of a host's cluster and member. They change when it joins as a new member."""
    return f"{facts.cluster_id or 0:x}/{own_id(facts) or 0:x}"


def still_having(survey: Survey, identities: Mapping[str, str]) -> list[HostFacts]:
    """Return the hosts that still have the data with the `identity` that is given for them."""
    return [
        facts for facts in reached_hosts(survey) if facts.has_data and identities.get(facts.name) == identity(facts)
    ]


def ends_before_force(old: HostFacts, survivor: HostFacts) -> bool:
    """Return whether the WALs show that a forced start kept everything that `old` has. Compaction cannot hide this."""
    data, kept = old.data, survivor.on_disk
    if data is None or data.log is None or kept is None or data.cluster_id != kept.cluster_id:
        return False
    removed_at = min((c.index for c in _forced_changes(survivor) if c.node_id == data.node_id), default=0)
    return (
        max(data.log.last_index, data.last_committed) < min({removed_at, *(kept.own_entries - data.own_entries)})
        and _revision(old) <= _revision(survivor)
        and _forced_changes(old) <= _forced_changes(survivor)
        and not (_is_restored(old) or _is_restored(survivor) or survivor.name in old.unrelated_to)
        and not first_difference((old, data), (survivor, kept))
    )


def voter_ids(facts: HostFacts) -> set[int]:
    """Return the voters that a host lists."""
    source = facts.api.members if facts.api.is_healthy else facts.data
    return {member.id for member in source.members if not member.is_learner} if source else set()


def _are_apart(first: HostFacts, second: HostFacts) -> bool:
    """Return whether two hosts have different histories. If only one of them is healthy, it is the first."""
    if first.cluster_id != second.cluster_id or _has_forced_out(first, second) or _has_forced_out(second, first):
        return True
    if second.api.is_healthy or not (_is_restored(first) or _is_restored(second)):
        return False
    # A restore with the original token and members has the original IDs.
    if first.api.is_healthy and first.api.members is not None:
        is_behind = _is_restored(first) and _is_restored(second) and _revision(second) <= _revision(first)
        return not is_behind and bool(foreign_cluster_with_quorum(first, first.api.members, [first, second], ()))
    return any(problem.code != "member-list-unknown" for problem in foreign_cluster_on_disk([first, second]))


def _has_forced_out(remover: HostFacts, old: HostFacts) -> bool:
    """Return whether `remover` has dropped the member of `old` without a quorum."""
    if not _has_removed(remover, old):
        return False
    if entries := [c for c in _changes(remover) if c.kind == "remove" and c.node_id == own_id(old)]:
        return any(change.forced for change in entries)
    voters = voter_ids(old)  # The entry was not read. A forced start leaves only one of them.
    return len(voters) > 1 and len(voters & voter_ids(remover)) <= 1


def _has_removed(remover: HostFacts, old: HostFacts) -> bool:
    if remover.api.is_healthy and remover.api.members is not None:
        return own_id(old) not in {member.id for member in remover.api.members.members}
    return own_id(old) in removals(remover)


def _has_history(facts: HostFacts) -> bool:
    if facts.api.is_healthy:
        return _revision(facts) > 1
    return facts.data is not None and facts.data.has_wal and not facts.data.unwritten


def _is_left_out_unread(facts: HostFacts, reached: Sequence[HostFacts]) -> bool:
    """Return whether a host's data is unreadable, and a cluster was forced or restored by hand without its member."""
    return not _is_readable(facts) and any(
        other.urls_of_members.isdisjoint(facts.conf.peer_urls)
        for other in reached
        if (other.forced or _forced_changes(other) or _is_restored(other))
        and not (other.forced_by or other.restored_by)
    )


def _is_readable(facts: HostFacts) -> bool:
    return facts.data is None or not facts.data.error


def _extent(facts: HostFacts) -> tuple[bool, bool, tuple[int, int]]:
    data = facts.data
    return facts.api.is_healthy, _is_readable(facts), (data.last if data else None) or (0, 0)


def _changes(facts: HostFacts) -> tuple[ConfChange, ...]:
    return facts.on_disk.log.conf_changes if facts.on_disk and facts.on_disk.log else ()


def _forced_changes(facts: HostFacts) -> set[ConfChange]:
    return {change for change in _changes(facts) if change.forced}


def _is_restored(facts: HostFacts) -> bool:
    return facts.on_disk is not None and facts.on_disk.log is not None and facts.on_disk.log.is_restored


def _revision(facts: HostFacts) -> int:
    source = facts.api.status if facts.api.is_healthy else facts.on_disk
    return (source.revision or 0) if source is not None else 0


def _urls(facts: HostFacts) -> set[str]:
    return facts.urls_of_members | {url for _, url in facts.conf.initial_cluster}
