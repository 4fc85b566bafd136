"""The worlds in which a history can end: how a survey finds each host, what it reads there, and which members respond."""

import random
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import product

from requorum.etcd.api.responses import Api, Member, MemberList, Status
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.run.unknown import UnreachableHost
from tests.unit.builders import (
    CRASHED,
    STARTING,
    STOPPED,
    client,
    data,
    emptied,
    facts,
    inventory,
    machine,
    name,
    node,
    peer,
    unit,
    unreachable,
)
from tests.unit.histories import BASE, Entry, Host, State, configured, electable, number

Quorums = Mapping[int, tuple[int, ...]]
"""The hosts of each running quorum, by its leader."""

RUNNING, DOWN, STOPPED_AND_LOST, UNREACHABLE, LOST, LOST_BUT_LISTENING = (
    "running",
    "down",
    "down and declared lost",
    "unreachable",
    "lost",
    "lost but listening",
)
SEEN = (RUNNING, DOWN, STOPPED_AND_LOST, UNREACHABLE, LOST, LOST_BUT_LISTENING)
REACHED, DECLARED = (RUNNING, DOWN, STOPPED_AND_LOST), (STOPPED_AND_LOST, LOST, LOST_BUT_LISTENING)


@dataclass(frozen=True)
class World:
    """A state, and how a survey finds each of its hosts."""

    state: State
    seen: tuple[str, ...]

    @property
    def size(self) -> int:
        return len(self.seen)

    @property
    def inventory(self) -> Inventory:
        return inventory(self.size, lost=[n for n, how in enumerate(self.seen) if how in DECLARED])

    @property
    def reached(self) -> list[int]:
        return [n for n, how in enumerate(self.seen) if how in REACHED]

    @property
    def alive(self) -> list[int]:
        return [n for n, how in enumerate(self.seen) if how in (RUNNING, LOST_BUT_LISTENING)]

    def __str__(self) -> str:
        return f"{'; '.join(self.state.events) or 'nothing'}; then {', '.join(self.seen)}"


def world(state: State, seen: tuple[str, ...]) -> tuple[World, Quorums] | None:
    """Return the world after the running members have elected, and its quorums; None if it is impossible."""
    for host, how in zip(state.hosts, seen, strict=True):
        if how in (RUNNING, LOST_BUT_LISTENING) and (host.fenced or host.half_forced):
            return None
    here = World(state, seen)
    quorums: dict[int, tuple[int, ...]] = {}
    for lineage in range(len(state.acked)):
        running = [n for n in here.alive if state.hosts[n].has_data and state.hosts[n].lineage == lineage]
        emptied_voters = [n for n in here.alive if state.hosts[n].bootstrapped]
        able = [n for n in running if electable(state, n, (*running, *emptied_voters))]
        if able:
            leader = max(able, key=lambda n: state.hosts[n].end)
            listed = configured(here.size, state.hosts[leader].log or ())
            group = tuple(n for n in (*running, *emptied_voters) if state.hosts[n].id in listed)
            state = _followed(state, leader, group)
            quorums[leader] = group
    emptied_voters = [n for n in here.alive if state.hosts[n].bootstrapped]
    if len(emptied_voters) > here.size // 2:  # they have bootstrapped a cluster under the old IDs
        quorums[emptied_voters[0]] = tuple(emptied_voters)
    return World(state, seen), quorums


def _followed(state: State, leader: int, group: tuple[int, ...]) -> State:
    leading = state.hosts[leader]
    log = (*(leading.log or ()), Entry(state.term, leading.end[1] + 1, "nothing"))
    same = {"log": log, "lineage": leading.lineage, "commit": len(log), "bootstrapped": False}
    return state.put(*((n, state.hosts[n]._replace(**same)) for n in group))


def survey(here: World, quorums: Quorums) -> dict[str, HostFacts | UnreachableHost]:
    """Return what Requorum reads in this world."""
    leaders = {n: leader for leader, group in quorums.items() for n in group}
    heard = tuple(peer(n) for n, how in enumerate(here.seen) if how == LOST_BUT_LISTENING)
    return {
        name(n): replace(_read(here, n, leaders.get(n)), listening_peer_urls=heard)
        if n in here.reached
        else unreachable(n)
        for n in range(here.size)
    }


def _read(here: World, n: int, leader: int | None) -> HostFacts:
    host, runs = here.state.hosts[n], here.seen[n] == RUNNING
    markers = {"marker": host.marker, "forced_by": host.forced_by}
    if leader is not None:
        api = _answer(here, n, leader)
        return replace(facts(n, api=api, data=None if api.is_healthy else _on_disk(host, here.size)), **markers)
    if host.log is None:
        return replace(emptied(n, CRASHED if runs else STOPPED, fenced=host.fenced), **markers)
    shown = unit(STARTING if runs else STOPPED, fenced=host.fenced)
    there = machine(n) if runs else machine(n, ports=frozenset())
    return replace(facts(n, unit=shown, machine=there, data=_on_disk(host, here.size)), **markers)


def _listed(size: int, log: tuple[Entry, ...], unstarted: frozenset[int] = frozenset()) -> tuple[Member, ...]:
    return tuple(
        Member(id_, "" if id_ in unstarted else f"m{number(id_)}", (peer(number(id_)),),
               () if id_ in unstarted else (client(number(id_)),), not votes)
        for id_, votes in configured(size, log).items()
    )  # fmt: skip


def _answer(here: World, n: int, leader: int) -> Api:
    host = here.state.hosts[n]
    log = host.log or ()
    unstarted = frozenset(h.id for h in here.state.hosts if h.log is None and h.id >= node(16))
    listed = _listed(here.size, log, unstarted)
    learner = any(m.id == host.id and m.is_learner for m in listed)
    at = (1, 5) if host.bootstrapped else (_revision(log), BASE + len(log))
    lead = here.state.hosts[leader].id
    status = Status(0xC1, host.id, "3.4.23", lead, at[0], host.end[0], at[1], 20480, learner)
    return Api(MemberList(0xC1, listed), status, linear=not learner, error="")


def _revision(log: tuple[Entry, ...]) -> int:
    return 50 + sum(entry.kind == "put" for entry in log)


def _on_disk(host: Host, size: int) -> DataDir:
    if host.bootstrapped:
        return _own(data(0, last=(1, 3), commit=3, consistent=3, revision=1, unwritten=True), host.id)
    log = host.log or ()
    done = log[: host.commit]
    changes = tuple(
        ConfChange(
            e.index,
            e.kind,
            e.member,
            "",
            (peer(number(e.member)),) if e.kind == "add-learner" else (),
            e.term,
            host.half_forced,
        )  # type: ignore[arg-type]
        for e in log
        if e.kind not in ("put", "nothing")
    )
    known = log if host.half_forced and host.alone else done
    found = data(
        0, _listed(size, known), last=host.end, commit=done[-1].index, consistent=done[-1].index,
        commit_term=done[-1].term, revision=_revision(done), changes=changes,
        removed=tuple(e.member for e in known if e.kind == "remove"),
        samples={e.index: (e.term, hash(e)) for e in log},
    )  # fmt: skip
    return _own(found, host.id)


def _own(found: DataDir, id_: int) -> DataDir:
    assert found.log is not None
    return replace(found, log=replace(found.log, node_id=id_))


def worlds(state: State, rng: random.Random | None = None, count: int = 0) -> Iterator[tuple[World, Quorums]]:
    """Yield all worlds of a state, or `count` random ones."""
    combinations: Iterable[tuple[str, ...]] = product(SEEN, repeat=len(state.hosts))
    if rng is not None:
        combinations = [tuple(rng.choice(SEEN) for _ in state.hosts) for _ in range(count)]
    for seen in combinations:
        if (found := world(state, seen)) is not None:
            yield found
