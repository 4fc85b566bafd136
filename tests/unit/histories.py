"""A small model of a cluster's history: what happened to its hosts, what was acknowledged, and which host has it.

A history is a sequence of events that etcd, an operator or Requorum can cause. It ends in a state. `worlds.py` adds how
a survey finds each host (running, stopped, unreachable, declared lost), which gives the facts along with the truth. A
lineage is one line of history: each forced start begins a new one.

The model leaves out partitions within one lineage, damaged data, etcd 3.3, WAL entries that a recovery has committed,
join rollbacks, and emptied hosts that accept writes by themselves.
"""

import random
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import cache
from itertools import combinations, permutations
from typing import NamedTuple

from requorum.hosts.facts.marker import Marker
from tests.unit.builders import name, node, peer

BASE = 98  # the number of entries before those of the model


class Entry(NamedTuple):
    """A Raft log entry. Each event has its own term, so term and index identify an entry, as in Raft."""

    term: int
    index: int
    kind: str = "put"
    member: int = 0


class Host(NamedTuple):
    """What is stored on a host."""

    id: int
    lineage: int = 0
    log: tuple[Entry, ...] | None = ()
    """None if the host is emptied."""
    commit: int = 0
    bootstrapped: bool = False
    """etcd has started on the emptied host."""
    half_forced: bool = False
    """A forced start began and elected no leader."""
    alone: bool = False
    """That forced start had already removed the others from the database."""
    marker: Marker | None = None
    forced_by: Marker | None = None
    fenced: bool = False

    @property
    def has_data(self) -> bool:
        return bool(self.log) and not self.bootstrapped

    @property
    def end(self) -> tuple[int, int]:
        return self.log[-1][:2] if self.log else (0, 0)


class State(NamedTuple):
    """The result of a history."""

    hosts: tuple[Host, ...]
    acked: tuple[frozenset[Entry], ...]
    """The acknowledged entries of each lineage."""
    events: tuple[str, ...] = ()
    origins: tuple[tuple[int, str], ...] = ((0, "the first"),)
    """For each later lineage, the one that it was forced from and the recovery that did so (empty: by hand)."""

    @property
    def term(self) -> int:
        return len(self.events) + 3

    @property
    def current(self) -> frozenset[int]:
        """The lineages that may be the real cluster: the last that a recovery forced, and those forced from it by hand."""
        last = max(lineage for lineage, (_, recovery) in enumerate(self.origins) if recovery)
        found = {last}
        for lineage in range(last + 1, len(self.origins)):
            if self.origins[lineage][0] in found:
                found.add(lineage)
        return frozenset(found)

    def put(self, *changed: tuple[int, Host]) -> State:
        new = dict(changed)
        return self._replace(hosts=tuple(new.get(n, h) for n, h in enumerate(self.hosts)))

    def after(self, event: str) -> State:
        return self._replace(events=(*self.events, event))


def number(id_: int) -> int:
    """Return the number of a member's host."""
    return (id_ - node(0)) % 16


@cache
def configured(size: int, log: tuple[Entry, ...]) -> dict[int, bool]:
    """Return the members after these entries, each with whether it votes."""
    found = {node(n): True for n in range(size)}
    for entry in log:
        if entry.kind == "remove":
            found.pop(entry.member, None)
        elif entry.kind in ("add-learner", "promote"):
            found[entry.member] = entry.kind == "promote"
    return found


def initial_state(size: int) -> State:
    first = (Entry(2, BASE + 1),)
    return State(tuple(Host(node(n), log=first, commit=1) for n in range(size)), (frozenset(first),))


def electable(state: State, leader: int, voting: tuple[int, ...]) -> bool:
    """Return whether these hosts are a quorum that elects this leader and commits its entries.

    A membership change counts once it is applied (ApplyConfChange in raft), and a restart applies what is committed on
    disk. So a leader is elected by the members that it knows as committed, and accepts writes with those of its whole
    log.
    """
    hosts, leading = state.hosts, state.hosts[leader]
    log = leading.log or ()
    for known in (log[: leading.commit], log):
        voters = {id_ for id_, votes in configured(len(hosts), known).items() if votes}
        there = [hosts[n] for n in voting if hosts[n].id in voters]
        if leading.id not in voters or len(there) <= len(voters) // 2 or any(h.end > leading.end for h in there):
            return False
    return True


def quorums(state: State) -> Iterator[tuple[int, tuple[int, ...]]]:
    """Yield each possible leader with each group of its lineage that could elect it."""
    for lineage in range(len(state.acked)):
        with_data = [
            n
            for n, h in enumerate(state.hosts)
            if h.has_data and h.lineage == lineage and not h.half_forced and not h.fenced
        ]
        for leader in with_data:
            others = [n for n in with_data if n != leader]
            for size in range(len(others) + 1):
                for with_ in combinations(others, size):
                    if electable(state, leader, (leader, *with_)):
                        yield leader, (leader, *with_)


def replicated(state: State, leader: int, group: tuple[int, ...], kind: str = "put", member: int = 0) -> State:
    """Return the state after `group` acknowledges one more entry.

    The followers do not know yet that it is committed.
    """
    leading = state.hosts[leader]
    assert leading.log is not None
    entry = Entry(state.term, leading.end[1] + 1, kind, member)
    log = (*leading.log, entry)
    listed = configured(len(state.hosts), log)
    took = [(n, state.hosts[n]) for n in group if state.hosts[n].id in listed]
    acked = list(state.acked)
    acked[leading.lineage] |= set(log)
    changed = [(n, h._replace(log=log, commit=len(log) - (n != leader))) for n, h in took]
    return state.put(*changed)._replace(acked=tuple(acked))


def events(state: State) -> Iterator[State]:
    """Yield every state that one more event leads to."""
    hosts, size = state.hosts, len(state.hosts)
    for leader, group in quorums(state):
        yield replicated(state, leader, group).after(f"{group} write, led by {leader}")
        leading = hosts[leader]
        if leading.log is not None:
            tail = (*leading.log, Entry(state.term, leading.end[1] + 1))
            yield state.put((leader, leading._replace(log=tail))).after(f"{leader} appends alone, elected by {group}")
        if leading.lineage in state.current:
            yield from replaced(state, leader, group)
            yield from joins(state, leader, group)
    for n, host in enumerate(hosts):
        if host.log is not None:
            yield state.put((n, Host(node(n), log=None)._replace(
                marker=host.marker, forced_by=host.forced_by, fenced=host.fenced))).after(f"{n} is emptied")  # fmt: skip
        if host.marker or host.forced_by or host.fenced:
            yield state.put((n, Host(node(n), log=None))).after(f"{n} is reprovisioned")
        if host.log is None and not host.fenced:
            yield state.put(
                (n, Host(node(n), log=(), bootstrapped=True, marker=host.marker, forced_by=host.forced_by))
            ).after(f"{n} boots emptied")
        if (
            host.has_data
            and not host.half_forced
            and configured(size, host.log or ()).get(host.id)
            and len(state.acked) < 3
        ):
            yield from forces(state, n)
    if any(h.marker for h in hosts) and not any(h.half_forced for h in hosts):
        newest = max((h for h in hosts if h.has_data), key=lambda h: (h.lineage, h.end), default=None)
        here = configured(size, newest.log or ()) if newest else {}
        complete = {number(id_) for id_ in here} == set(range(size))
        done = [h._replace(marker=None, forced_by=None if complete else h.forced_by) for h in hosts]
        yield state._replace(hosts=tuple(done)).after("the recovery has ended")


def replaced(state: State, leader: int, group: tuple[int, ...]) -> Iterator[State]:
    """Yield the states in which the quorum removes a member, by hand or in a recovery."""
    listed = configured(len(state.hosts), state.hosts[leader].log or ())
    for n, host in enumerate(state.hosts):
        if n not in group and host.id in listed:
            yield replicated(state, leader, group, "remove", host.id).after(f"{n} is removed by {leader}")


def joins(state: State, leader: int, group: tuple[int, ...]) -> Iterator[State]:
    """Yield the next stage of each possible join: added, started or promoted."""
    listed = configured(len(state.hosts), state.hosts[leader].log or ())
    learners = [id_ for id_, votes in listed.items() if not votes]
    for n, host in enumerate(state.hosts):
        new = node(n) + 16 * len(state.events) + 16
        if n not in {number(id_) for id_ in listed} and not learners:
            added = replicated(state, leader, group, "add-learner", new)
            empty = Host(new, log=None, marker=host.marker)
            yield added.put((n, empty)).after(f"{n} is added as a learner by {leader}")
        if host.log is None and host.id in learners:
            copy = state.hosts[leader]
            yield state.put((n, copy._replace(id=host.id, marker=host.marker, forced_by=None))).after(
                f"learner {n} starts"
            )
        if host.has_data and host.id in learners and n not in group and host.lineage == state.hosts[leader].lineage:
            yield replicated(state, leader, (*group, n), "promote", host.id).after(f"{n} is promoted")


def forces(state: State, n: int) -> Iterator[State]:
    """Yield the forced starts of a host: by hand or by a recovery, completed or interrupted.

    A recovery forces only if no other is under way. Each other host is fenced or unreachable.
    """
    host, lineage, size = state.hosts[n], len(state.acked), len(state.hosts)
    assert host.log is not None
    before = configured(size, host.log)
    gone = [id_ for id_ in before if id_ != host.id]
    removals = tuple(Entry(state.term, host.end[1] + 1 + k, "remove", id_) for k, id_ in enumerate(gone))
    log = (*host.log, *removals)
    recovery = f"20261105-{len(state.events):04d}"

    def forked(by: str) -> State:
        return state._replace(acked=(*state.acked, frozenset(log)), origins=(*state.origins, (host.lineage, by)))

    mine = host._replace(lineage=lineage, log=log, commit=len(log), half_forced=False)
    if gone:
        yield forked("").put((n, mine)).after(f"{n} is forced by hand")
        for alone in (False, True):
            begun = host._replace(log=log, commit=len(host.log), half_forced=True, alone=alone)
            yield state.put((n, begun)).after(f"{n} is forced by hand, and does not elect")
    if any(h.marker for h in state.hosts):
        return
    marker = Marker(recovery, "prod", name(n), "ada@desk", "2026-11-05T03:00:00Z",
                tuple(f"{id_:x} {peer(number(id_))}" for id_ in before))  # fmt: skip
    removed = (f"{e.member:x} " for e in host.log if e.kind == "remove")
    force_marker = replace(
        marker, members=tuple({*marker.members, *removed, *(host.forced_by.members if host.forced_by else ())})
    )
    others = [k for k in range(size) if k != n]
    for fenced in (c for length in range(size) for c in combinations(others, length)):
        marked = [(k, state.hosts[k]._replace(marker=marker, fenced=True)) for k in fenced]
        description = f"by a recovery that has fenced {fenced}"
        yield (
            forked(recovery)
            .put((n, mine._replace(marker=marker, forced_by=force_marker, fenced=False)), *marked)
            .after(f"{n} is forced {description}")
        )
        if gone:
            begun = host._replace(
                log=log, commit=len(host.log), half_forced=True, alone=len(fenced) % 2 == 0,
                marker=marker, forced_by=force_marker, fenced=True
            )  # fmt: skip
            yield state.put((n, begun), *marked).after(f"{n} is forced, and does not elect, {description}")


def renamed(state: State, order: tuple[int, ...]) -> object:
    """Return a comparable form of a state with its hosts renumbered."""

    def of(id_: int) -> int:
        return id_ - number(id_) + order[number(id_)] if id_ else 0

    def entries(log: Iterable[Entry]) -> list[Entry]:
        return [entry._replace(member=of(entry.member)) for entry in log]

    def marker(mark: Marker | None) -> tuple[str, int] | None:
        return mark and (mark.recovery, order[int(mark.survivor[5:].partition(".")[0])])

    hosts = [
        (order[n], of(h.id), h.lineage, h.log is None, entries(h.log or ()), h.commit, h.bootstrapped,
         h.half_forced, h.alone, marker(h.marker), marker(h.forced_by), h.fenced)
        for n, h in enumerate(state.hosts)
    ]  # fmt: skip
    return sorted(hosts, key=lambda host: host[0]), [sorted(entries(acked)) for acked in state.acked]


def states(size: int, depth: int) -> list[State]:
    """Return every state that up to `depth` events lead to, ignoring the numbering of hosts."""
    found: dict[str, State] = {}
    latest = [initial_state(size)]
    for _ in range(depth + 1):
        new = []
        for state in latest:
            key = min(str(renamed(state, order)) for order in permutations(range(size)))
            if key not in found:
                found[key] = state
                new.append(state)
        latest = [after for state in new for after in events(state)]
    return list(found.values())


def walks(size: int, length: int, count: int, rng: random.Random) -> Iterator[State]:
    """Yield the final states of random histories."""
    for _ in range(count):
        state = initial_state(size)
        for _ in range(rng.randint(1, length)):
            if after := list(events(state)):
                state = rng.choice(after)
        yield state


def recoveries(
    size: int, count: int, rng: random.Random, would_force: Callable[[State, int, State], bool]
) -> Iterator[State]:
    """Yield the final states of random histories with two or more forced starts, all by recoveries.

    `would_force` says whether a recovery would have forced a host, given the states before and after. Emptied hosts do
    not boot, because they might vote. Forced starts and joins are weighted up, or few histories would reach a second
    one.
    """
    while count:
        state, forced = initial_state(size), 0
        for _ in range(14):
            by_kind: dict[str, list[State]] = {"force": [], "join": [], "end": [], "other": []}
            for after in events(state):
                if kind := _kind(after.events[-1]):
                    by_kind[kind].append(after)
            kinds = [kind for kind, found in by_kind.items() if found]
            if not kinds:  # every host is emptied
                break
            (kind,) = rng.choices(kinds, [{"force": 8, "join": 8, "end": 2, "other": 3}[kind] for kind in kinds])
            after = rng.choice(by_kind[kind])
            if kind == "force":
                if not would_force(state, int(after.events[-1].partition(" ")[0]), after):
                    continue
                forced += 1
            state = after
        if forced > 1:
            count -= 1
            yield state


def _kind(event: str) -> str:
    """Return the kind of an event; empty if it is left out."""
    if "by hand" in event or "does not elect" in event or "boots" in event:
        return ""
    for word, kind in (("is forced", "force"), ("learner", "join"), ("promoted", "join"), ("has ended", "end")):
        if word in event:
            return kind
    return "other"
