"""Check the diagnosis of every world that a short history leads to against the truth of that history."""

import random
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import combinations

import pytest

from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import name, unreachable
from tests.unit.histories import Entry, State, electable, recoveries, states, walks
from tests.unit.hosts.diagnosis.messages import with_starts
from tests.unit.worlds import DOWN, LOST, RUNNING, STOPPED_AND_LOST, UNREACHABLE, Quorums, World, survey, world, worlds

pytestmark = pytest.mark.slow

Surveyed = Mapping[str, "HostFacts | UnreachableHost"]


@dataclass(frozen=True)
class Case:
    """A world, its running quorums, its survey and its diagnosis."""

    world: World
    quorums: Quorums
    survey: Surveyed
    found: HostDiagnosis
    only_recoveries: bool
    """Every forced start was made by a recovery that was right to do so, given what it could see."""

    @property
    def traced(self) -> set[int]:
        """The lineages of which a reached host has evidence. The first lineage is always known.

        Evidence that only unreachable hosts have does not count (docs/design/diagnosis.md).
        """
        state = self.world.state
        hosts = [state.hosts[n] for n in self.world.reached]
        recoveries_seen = {m.recovery for h in hosts for m in (h.marker, h.forced_by) if m}
        read = {h.lineage for h in hosts if h.has_data and not h.half_forced}
        return {
            0,
            *read,
            *(lineage for lineage, (_, recovery) in enumerate(state.origins) if recovery in recoveries_seen),
        }

    @property
    def current(self) -> frozenset[int]:
        """The lineages that may be the real cluster; all of them if the real one is untraceable or declared lost."""
        state = self.world.state
        there = [
            n for n, h in enumerate(state.hosts) if h.has_data and not h.half_forced and h.lineage in state.current
        ]
        if state.current & self.traced and any(self.world.seen[n] != LOST for n in there):
            return state.current
        return frozenset(range(len(state.acked)))

    def held(self, n: int) -> frozenset[Entry]:
        host = self.world.state.hosts[n]
        return frozenset(host.log or ())

    @property
    def survivor(self) -> int:
        return number_of(self.found.survivor)

    @property
    def lineage(self) -> int:
        """The lineage that the run continues."""
        return self.world.state.hosts[self.survivor].lineage

    @property
    def acked(self) -> frozenset[Entry]:
        """The entries that this lineage has acknowledged."""
        return self.world.state.acked[self.lineage]

    @property
    def kept(self) -> frozenset[Entry]:
        """The entries that the cluster has after the run, which are the survivor's."""
        return self.held(self.survivor)

    @property
    def is_traceable(self) -> bool:
        """Whether the evidence distinguishes the lineages: there was one forced start, or only recoveries forced.

        After a second forced start by hand, or an interrupted one, the evidence is misleading or gone.
        """
        forces = [event for event in self.world.state.events if " is forced" in event]
        return len(forces) < 2 or self.only_recoveries

    @property
    def emptied_host_booted(self) -> bool:
        """Whether an emptied host may have elected a member that lacked acknowledged writes, which leaves no trace."""
        return any("boots" in event for event in self.world.state.events)

    @property
    def answering(self) -> set[int]:
        return {n for group in self.quorums.values() for n in group} & set(self.world.reached)


def number_of(host: str) -> int:
    return int(re.match(r"etcd-(\d+)", host)[1])  # type: ignore[index]


# The invariants. Each yields its violations.


def never_lost_while_a_quorum_has_its_data(case: Case) -> Iterator[str]:
    if case.found.verdict is not Verdict.LOST or not case.found.acts:
        return
    state, seen = case.world.state, case.world.seen
    for lineage in case.current & state.current & case.traced:
        there = tuple(
            n
            for n, h in enumerate(state.hosts)
            if h.has_data and h.lineage == lineage and not h.half_forced and seen[n] != LOST
        )
        if any(electable(state, n, there) for n in there):
            yield f"lost, and {len(there)} hosts have the data of a quorum"


def recovery_continues_the_real_cluster(case: Case) -> Iterator[str]:
    if case.found.acts and case.lineage not in case.current and case.is_traceable:
        yield f"{case.found.survivor} is of lineage {case.lineage}, and the cluster is {set(case.current)}"


def no_reachable_acknowledged_write_is_lost(case: Case) -> Iterator[str]:
    if case.found.acts and not case.emptied_host_booted:
        for n in case.world.reached:
            if lacking := (case.acked & case.held(n)) - case.kept:
                yield f"{n} holds {len(lacking)} acknowledged entries that {case.found.survivor} lacks"


def no_forced_start_while_a_host_is_unreachable(case: Case) -> Iterator[str]:
    """Unless it is declared lost, that host may have the newest data."""
    if case.found.verdict is Verdict.LOST and case.found.acts:
        yield from (
            f"{n} is unreachable, and {case.found.survivor} forced"
            for n, seen in enumerate(case.world.seen)
            if seen == UNREACHABLE
        )


def real_loss_is_never_reported_as_none(case: Case) -> Iterator[str]:
    if not case.found.acts or not case.found.loss.startswith("None"):
        return
    if case.world.state.hosts[case.survivor].has_data and case.emptied_host_booted:
        return
    if lacking := case.acked - case.kept:
        yield f"{len(lacking)} acknowledged entries are lost, and the reported loss is: {case.found.loss}"


def lost_lineage_is_reported(case: Case) -> Iterator[str]:
    """This applies if a reached host has evidence of it."""
    state = case.world.state
    if case.found.acts and case.lineage not in state.current and case.is_traceable and not case.emptied_host_booted:
        for recovery in (state.origins[lineage][1] for lineage in state.current & case.traced):
            if recovery not in case.found.loss and recovery != state.origins[0][1]:
                yield f"what recovery {recovery} has taken is lost, and the reported loss is: {case.found.loss}"


def every_start_keeps_the_real_cluster(case: Case) -> Iterator[str]:
    """This holds whichever of the started members exit again."""
    runs = {n for n in case.world.reached if case.world.seen[n] == RUNNING and name(n) not in case.found.others}
    for many in range(1, len(case.found.to_start) + 1):
        for started in combinations(map(number_of, case.found.to_start), many):
            yield from _served(case, runs | set(started))


def _served(case: Case, running: set[int]) -> Iterator[str]:
    hosts, serving = case.world.state.hosts, set[int]()
    known = frozenset[Entry]().union(*(case.held(n) for n in case.world.reached))
    for leader in running:
        leading = hosts[leader]
        for_it = tuple(
            n for n in running
            if hosts[n].bootstrapped
            or (hosts[n].has_data and hosts[n].lineage == leading.lineage and hosts[n].end <= leading.end)
        )  # fmt: skip
        if (
            not leading.has_data
            or (leading.half_forced and leading.marker)
            or not electable(case.world.state, leader, for_it)
        ):
            continue
        serving.add(leading.lineage)
        lacking = (case.world.state.acked[leading.lineage] & known) - case.held(leader)
        if lacking and not (case.emptied_host_booted and case.quorums):
            yield f"with {sorted(running)} {leader} leads, and lacks {len(lacking)} acknowledged entries"
        if leading.lineage not in case.current and case.is_traceable:
            yield f"with {sorted(running)} lineage {leading.lineage} serves, and the cluster is {set(case.current)}"
    if len(serving) > 1 and not case.quorums:
        yield f"with {sorted(running)} two lineages serve"


def never_healthy_while_work_is_pending(case: Case) -> Iterator[str]:
    if case.found.verdict is not Verdict.HEALTHY:
        return
    for n in case.world.reached:
        host = case.world.state.hosts[n]
        if host.marker or host.fenced or host.half_forced:
            yield f"healthy, and {n} is fenced or marked"
    lines = {case.world.state.hosts[n].lineage for n in case.answering}
    if len(lines) > 1:
        yield "healthy, and two lineages respond"


def stale_members_are_not_started(case: Case) -> Iterator[str]:
    started = set(map(number_of, case.found.to_start))
    for n in case.world.reached:
        host = case.world.state.hosts[n]
        if host.has_data and host.lineage not in case.current and case.is_traceable and n in started:
            yield f"{n} was removed, and is to be started"


def members_removed_by_the_survivor_are_stale(case: Case) -> Iterator[str]:
    """This applies if a recovery has marked the survivor. They are then fenced first, and no abort starts them."""
    if not case.found.acts or case.lineage not in case.current:
        return
    host = case.world.state.hosts[case.survivor]
    marked = host.forced_by or (host.marker and host.marker.survivor == case.found.survivor)
    if not marked or host.half_forced:
        return
    removed = {entry.member for entry in (host.log or ())[: host.commit] if entry.kind == "remove"}
    for n in case.world.reached:
        other = case.world.state.hosts[n]
        if other.has_data and not other.half_forced and other.id in removed and name(n) not in case.found.stale_members:
            yield f"{n} was removed by {case.found.survivor}, but is not a stale member"


def every_refusal_has_a_remedy(case: Case) -> Iterator[str]:
    if (
        not case.found.acts
        and case.found.verdict is not Verdict.HEALTHY
        and not (case.found.advice and case.found.problems)
    ):
        yield f"{case.found.verdict}, and no advice"


def unreachable_host_never_lifts_a_refusal(case: Case) -> Iterator[str]:
    """The exception is a host that has the only evidence of a forced start, or of the survivor's removal."""
    if case.found.acts or case.found.verdict is Verdict.HEALTHY or not case.is_traceable:
        return
    for n in case.world.reached:
        less = diagnose(case.world.inventory, {**case.survey, name(n): unreachable(n)})
        host = case.world.state.hosts[n]
        removed = {entry.member for entry in host.log or () if entry.kind == "remove"}
        if less.acts and case.world.state.hosts[number_of(less.survivor)].id in removed:
            continue
        if case.world.seen[n] != STOPPED_AND_LOST and not (host.lineage or host.forced_by or host.marker) and less.acts:
            yield f"{case.found.verdict}, refused; with {n} unreachable: {less.verdict}, which acts ({less.survivor})"


def the_order_of_the_inventory_does_not_matter(case: Case) -> Iterator[str]:
    declared = case.world.inventory
    for turn in (1, 2):
        hosts = (*declared.etcd.hosts[turn:], *declared.etcd.hosts[:turn])
        other = replace(declared, etcd=replace(declared.etcd, hosts=hosts))
        again = diagnose(other, {h.name: case.survey[h.name] for h in hosts})
        if (again.verdict, again.acts, set(again.stale_members)) != (
            case.found.verdict,
            case.found.acts,
            set(case.found.stale_members),
        ):
            yield f"{case.found.verdict} {case.found.acts}; turned by {turn}: {again.verdict} {again.acts}"


INVARIANTS = (
    never_lost_while_a_quorum_has_its_data,
    recovery_continues_the_real_cluster,
    no_reachable_acknowledged_write_is_lost,
    no_forced_start_while_a_host_is_unreachable,
    lost_lineage_is_reported,
    real_loss_is_never_reported_as_none,
    never_healthy_while_work_is_pending,
    stale_members_are_not_started,
    members_removed_by_the_survivor_are_stale,
    every_refusal_has_a_remedy,
)
COSTLY = (unreachable_host_never_lifts_a_refusal, the_order_of_the_inventory_does_not_matter)


def violations_in(
    found: Iterable[tuple[World, Quorums]], *, costly_each: int, only_recoveries: bool = False
) -> list[str]:
    """Return the violations in these worlds, each with its invariant and world. For `only_recoveries`, see `Case`."""
    violations = []
    for count, (here, quorums) in enumerate(found):
        read = survey(here, quorums)
        case = Case(here, quorums, read, diagnose(here.inventory, read), only_recoveries)
        invariants = (*INVARIANTS, *COSTLY) if count % costly_each == 0 else INVARIANTS
        violations += [f"{one.__name__}: {here}: {violation}" for one in invariants for violation in one(case)]
        violations += _violations_with_starts(case)
    return violations


def _violations_with_starts(case: Case) -> Iterator[str]:
    """Yield the violations of a run that starts stopped members, where one without those steps refuses."""
    if case.found.acts or case.found.verdict not in (Verdict.RESTARTABLE, Verdict.DEGRADED):
        return
    read = {host: replace(f, may_start=True) if isinstance(f, HostFacts) else f for host, f in case.survey.items()}
    case = replace(case, found=diagnose(case.world.inventory, read))
    if case.found.acts:
        for one in (*INVARIANTS, every_start_keeps_the_real_cluster):
            yield from (f"with starts, {one.__name__}: {case.world}: {violation}" for violation in one(case))


def test_every_world_after_one_event() -> None:
    assert violations_in((one for state in states(3, 1) for one in worlds(state)), costly_each=8) == []


def test_sampled_worlds_after_two_events() -> None:
    rng = random.Random(20261105)
    assert violations_in((one for state in states(3, 2) for one in worlds(state, rng, 5)), costly_each=4) == []


@pytest.mark.parametrize(("hosts", "histories"), [(3, 300), (5, 100)])
def test_worlds_after_longer_histories(hosts: int, histories: int) -> None:
    rng = random.Random(hosts)
    assert (
        violations_in(
            (one for state in walks(hosts, 7, histories, rng) for one in worlds(state, rng, 4)), costly_each=4
        )
        == []
    )


def would_force(state: State, n: int, after: State) -> bool:
    """Return whether a recovery that fenced those hosts, with the others declared lost, would have forced host n."""
    seen = tuple(
        DOWN if k == n or (new.marker and not old.marker) else LOST
        for k, (old, new) in enumerate(zip(state.hosts, after.hosts, strict=True))
    )
    found = world(state, seen)
    if found is None:
        return False
    diagnosis = diagnose(found[0].inventory, survey(*found))
    return diagnosis.acts and (diagnosis.verdict, diagnosis.survivor) == (Verdict.LOST, name(n))


@pytest.mark.parametrize(("hosts", "histories"), [(3, 60), (5, 10)])
def test_worlds_after_two_recoveries(hosts: int, histories: int) -> None:
    rng = random.Random(hosts)
    ended = recoveries(hosts, histories, rng, would_force)
    assert (
        violations_in((one for state in ended for one in worlds(state, rng, 8)), costly_each=8, only_recoveries=True)
        == []
    )


def test_model_reaches_every_verdict_and_every_kind_of_recovery() -> None:
    rng = random.Random(1)
    cases = [(w.inventory, survey(w, quorums)) for state in states(3, 2) for w, quorums in worlds(state, rng, 3)]
    found = [diagnose(given, read) for given, read in cases]
    assert {one.verdict for one in found} == set(Verdict) - {Verdict.RESTORE, Verdict.UNDELETE}  # only on request
    # The invariants about starts would pass vacuously if no plan started a member.
    assert any(one.acts and one.to_start for one in (diagnose(given, with_starts(read)) for given, read in cases))
    assert {one.verdict for one in found if one.acts} == {Verdict.LOST, Verdict.UNFINISHED, Verdict.DEGRADED}
