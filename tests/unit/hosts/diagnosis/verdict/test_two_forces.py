"""A cluster that was forced twice, by two recoveries or by a join rollback: its stale members, and what is lost."""

from dataclasses import replace
from itertools import permutations

import pytest

from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts import operations
from requorum.hosts.changes.files import RemoveFile
from requorum.hosts.diagnosis.lineage import find_stale_members
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import PATH, Marker
from requorum.run.loss import SINCE_FORCED
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    FIVE,
    THREE,
    data,
    emptied,
    facts,
    healthy,
    healthy_api,
    inventory,
    leaderless,
    member,
    members,
    name,
    names,
    node,
    peer,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.diagnosis.messages import advice, proof, text
from tests.unit.hosts.diagnosis.verdict.earlier_force import FIRST, R1, SECOND, ids, marker_of, rejoined, stored

R2 = marker_of(SECOND, 0, member(0), rejoined(1), earlier=R1)
"""Host 0 was forced twice. Host 1 joined after the first time, and host 2 stayed away."""


# The survivor's data is gone, and members from before the first forced start are present


def diagnose_emptied_survivor(
    *others: HostFacts | UnreachableHost, marker: Marker = R2, lost: tuple[int, ...] = ()
) -> HostDiagnosis:
    hosts = (replace(emptied(0, "inactive/dead"), forced_by=marker), *others)
    return diagnose(inventory(len(hosts), lost=lost), survey(*hosts))


@pytest.mark.parametrize("marker", [R1, R2, replace(R2, earlier=None)], ids=["once", "twice", "three times"])
def test_member_unaware_of_the_last_removals_predates_the_last_forced_start(marker: Marker) -> None:
    """After more than two forced starts, the force marker no longer has the first."""
    others = unreachable(1), stopped(2, data(2, members(*THREE)))
    found = diagnose_emptied_survivor(*others, marker=marker, lost=(1,))
    assert (found.verdict, found.acts) == (Verdict.UNPROVEN, False)
    assert f"all writes since the forced start of {name(0)} by recovery {marker.recovery}" in proof(found)
    accepted = diagnose_emptied_survivor(*others, marker=marker, lost=(0, 1))
    assert (accepted.verdict, accepted.survivor) == (Verdict.LOST, name(2))
    assert marker.recovery in accepted.loss


def test_quorum_of_such_members_is_not_started() -> None:
    marker = marker_of(SECOND, 0, member(0), rejoined(1))
    old = [stopped(n, data(n, members(*FIVE))) for n in (2, 3, 4)]
    found = diagnose_emptied_survivor(unreachable(1), *old, marker=marker, lost=(1,))
    assert found.verdict is Verdict.UNPROVEN
    assert "systemctl start" not in advice(found)
    assert diagnose_emptied_survivor(unreachable(1), *old, marker=marker, lost=(0, 1)).verdict is Verdict.RESTARTABLE


def test_member_that_joined_later_knows_the_removals() -> None:
    listed = (member(0), rejoined(1, 2), rejoined(2, 2))
    joined = [stopped(n, stored(rejoined(n, 2), listed, (node(1), node(2), rejoined(1).id))) for n in (1, 2)]
    found = diagnose_emptied_survivor(*joined)
    assert found.verdict is Verdict.RESTARTABLE
    assert "forced start of" not in text(found)


def test_force_marker_lists_all_members_removed_earlier() -> None:
    """A running quorum, whose data is not read, can then be dated by its member list alone."""
    survivor = replace(stopped(0, stored(member(0), (member(0), rejoined(1)))), forced_by=R1)
    [change] = operations.marker.write_force_marker(survivor, marker_of(SECOND, 0, member(0), rejoined(1)))
    recorded = change.after(survivor).forced_by
    assert recorded is not None
    assert recorded.member_ids == {node(0), node(1), node(2), rejoined(1).id}
    assert recorded.earlier == R1
    old = [facts(n, api=healthy_api(n, members(*THREE), leader=1)) for n in (1, 2)]
    found = diagnose_emptied_survivor(*old, marker=recorded)
    assert (found.verdict, found.acts) == (Verdict.UNPROVEN, False)
    assert SECOND in diagnose_emptied_survivor(*old, marker=recorded, lost=(0,)).loss
    joined = [facts(n, api=healthy_api(n + 32, (member(0), rejoined(1, 2), rejoined(2, 2)), leader=33)) for n in (1, 2)]
    assert diagnose_emptied_survivor(*joined, marker=recorded).verdict is Verdict.DEGRADED


def test_force_marker_lists_removals_that_only_the_data_knows() -> None:
    """This member joined after a first forced start, which another host has recorded."""
    survivor = stopped(1, stored(rejoined(1), (member(0), rejoined(1)), (node(1), node(2))))
    [change] = operations.marker.write_force_marker(survivor, marker_of(SECOND, 1, member(0), rejoined(1)))
    recorded = change.after(survivor).forced_by
    assert recorded is not None
    assert recorded.member_ids == {node(0), node(1), node(2), rejoined(1).id}


@pytest.mark.parametrize("applied", [False, True], ids=["wal", "database"])
def test_force_marker_lists_members_that_a_manual_forced_start_began_to_remove(applied: bool) -> None:
    """It elected no leader, so the recovery forces again. By its whole WAL the member was already alone."""
    changes = tuple(ConfChange(100 + n, "remove", node(n), "", (), forced=True) for n in (1, 2))
    mistyped = ConfChange(9, "remove", 0xBAD, "", ())
    listed, removed = (members(0), (node(1), node(2))) if applied else (members(*THREE), ())
    begun = stopped(
        0, data(0, listed, last=(2, 102), commit=100, consistent=100, changes=(mistyped, *changes), removed=removed)
    )
    [change] = operations.marker.write_force_marker(begun, marker_of(FIRST, 0, member(0)))
    recorded = change.after(begun).forced_by
    assert recorded is not None
    assert recorded.member_ids == {node(0), node(1), node(2)}
    late = [facts(n, api=healthy_api(n, members(*THREE), leader=1)) for n in (1, 2)]
    found = diagnose(inventory(), survey(replace(healthy(0, members(0)), forced_by=recorded), *late))
    assert (found.stale_members, found.acts) == (names(1, 2), True)


def test_force_marker_lists_joiners_when_one_recovery_forces_twice() -> None:
    survivor = replace(stopped(0, stored(member(0), (member(0), rejoined(1)))), forced_by=R1)
    [change] = operations.marker.write_force_marker(survivor, R1)
    recorded = change.after(survivor).forced_by
    assert recorded is not None
    assert (recorded.recovery, recorded.earlier, rejoined(1).id in recorded.member_ids) == (FIRST, None, True)
    [again] = operations.marker.write_force_marker(change.after(survivor), R1)
    assert again == change
    # A force marker with `forces=False` belongs to the data of an earlier member.
    [new] = operations.marker.write_force_marker(replace(stopped(0), forced_by=replace(R2, forces=False)), R1)
    recorded = new.after(survivor).forced_by
    assert recorded is not None
    assert recorded.members == R1.members


# A join rollback is a forced start too

DROPPED = replace(R1, way_back=f"{rejoined(1).id:x}")
VOTER = stopped(1, stored(rejoined(1), (member(0), rejoined(1)), (node(1), node(2)), 220), fenced=True)


@pytest.mark.parametrize(
    "survivor",
    [
        replace(emptied(0, marker=DROPPED), forced_by=R1),
        replace(emptied(0), forced_by=DROPPED),
        replace(emptied(0, marker=replace(R2, way_back="")), forced_by=DROPPED),
    ],
    ids=["in the recovery", "after its end", "in the next one"],
)
def test_voter_dropped_by_a_join_rollback_predates_it(survivor: HostFacts) -> None:
    others = replace(VOTER, marker=R1 if survivor.marker == DROPPED else None), emptied(2)
    found = diagnose(inventory(), survey(survivor, *others))
    assert (found.verdict, found.acts) == (Verdict.UNPROVEN, False)
    assert f"all writes since the second forced start of {name(0)} by recovery {FIRST}" in proof(found)


def test_operator_may_accept_the_loss_of_writes_since_a_join_rollback() -> None:
    hosts = survey(replace(emptied(0, marker=DROPPED), forced_by=R1), replace(VOTER, marker=R1), emptied(2, marker=R1))
    found = diagnose(inventory(lost=[0]), hosts)
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(1))
    assert found.loss.startswith(f"Possible. All writes since the second forced start of {name(0)}")


def test_member_that_joined_after_a_join_rollback_does_not_predate_it() -> None:
    listed = (member(0), rejoined(1, 2))
    joined = stopped(1, stored(rejoined(1, 2), listed, (node(1), node(2), rejoined(1).id), 300), marker=R1)
    found = diagnose(
        inventory(), survey(replace(emptied(0, marker=DROPPED), forced_by=R1), joined, emptied(2, marker=R1))
    )
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(1))
    assert "forced start of" not in found.loss


def test_dropped_voter_is_saved_in_the_force_marker_when_the_recovery_ends() -> None:
    """That happens before the recovery marker is removed, so a kill in between loses nothing."""
    survivor = replace(healthy(0, (member(0), rejoined(2)), marker=DROPPED), forced_by=R1)
    note, gone = operations.marker.remove_marker(survivor, whole=False, reached=())
    assert note.after(survivor).forced_by == DROPPED
    assert gone == RemoveFile(name(0), PATH)
    assert operations.marker.remove_marker(replace(survivor, marker=R2), whole=False, reached=()) == [gone]


# A stale member that was first removed by another stale member

BY_HOST_1 = marker_of(FIRST, 1, *members(*THREE))
THEN_BY_HOST_0 = marker_of(SECOND, 0, rejoined(0), member(1))
"""Host 1 was forced first, and host 0 joined; then host 0 was forced, and host 1 stayed away."""
CHAIN = (
    replace(
        stopped(0, stored(rejoined(0), (rejoined(0),), ids(*members(*THREE)), 300), marker=THEN_BY_HOST_0),
        forced_by=marker_of(SECOND, 0, rejoined(0), *members(*THREE)),
    ),
    replace(stopped(1, stored(member(1), (rejoined(0), member(1)), (node(0), node(2)), 200)), forced_by=BY_HOST_1),
    leaderless(2, data(2, members(*THREE))),
)


@pytest.mark.parametrize("order", list(permutations(range(3))), ids=str)
def test_every_stale_member_is_found_whichever_host_removed_it_first(order: tuple[int, ...]) -> None:
    assert find_stale_members([CHAIN[n] for n in order]) == dict.fromkeys(names(1, 2), name(0))
    declared = inventory()
    hosts = tuple(declared.etcd.hosts[n] for n in order)
    found = diagnose(replace(declared, etcd=replace(declared.etcd, hosts=hosts)), survey(*(CHAIN[n] for n in order)))
    assert (found.verdict, found.survivor, found.loss) == (Verdict.UNFINISHED, name(0), SINCE_FORCED.statement)
    assert set(found.stale_members) == set(names(1, 2))  # so they are fenced first


@pytest.mark.parametrize("order", list(permutations(range(3))), ids=str)
def test_abort_starts_no_stale_member(order: tuple[int, ...]) -> None:
    """Its marker records that it was fenced as a removed member, and it stays fenced."""
    old = diagnose(inventory(), survey(*(CHAIN[n] for n in order))).stale_members
    peer_ = CHAIN[2]
    [marked] = operations.marker.write_marker(peer_, THEN_BY_HOST_0, removed=peer_.name in old)
    fenced = replace(stopped(2, data(2, members(*THREE)), fenced=True), marker=marked.after(peer_).marker)
    assert operations.fence.restore_fence(fenced) == []
    assert operations.etcd.restore_run_state(fenced) == []


# A later forced start of another survivor, whose data is declared lost

ONCE = marker_of(FIRST, 2, *members(*THREE))
LATER = marker_of(SECOND, 0, *members(*THREE))


@pytest.mark.parametrize("is_healthy", [True, False])
def test_writes_of_a_later_recovery_are_lost_with_its_survivor(is_healthy: bool) -> None:
    """Host 2 was forced and died. Host 0 was forced next, and is declared lost now that host 2 is back."""
    alone = stored(member(2), members(2), (node(0), node(1)), 150)
    back = replace(healthy(2, members(2), leader=2) if is_healthy else stopped(2, alone), forced_by=ONCE)
    marked = replace(stopped(1, data(1, members(*THREE)), fenced=True), marker=LATER)
    found = diagnose(inventory(lost=[0]), survey(unreachable(0), marked, back))
    assert (found.verdict, found.survivor) == (Verdict.UNFINISHED, name(2))
    since = f"All writes since the forced start of {name(0)} by recovery {SECOND}"
    assert found.loss.startswith(f"Possible. {since}")
    assert found.loss.endswith(f"Further loss: {SINCE_FORCED}")
    assert since in proof(found)


def test_later_survivor_must_be_declared_lost_before_the_run_continues() -> None:
    """Its host is back, but its data is gone."""
    back = replace(healthy(2, members(2), leader=2), forced_by=ONCE)
    marked = replace(stopped(1, data(1, members(*THREE)), fenced=True), marker=LATER)
    emptied_0 = replace(emptied(0), forced_by=LATER)
    assert diagnose(inventory(), survey(emptied_0, marked, back)).verdict is Verdict.UNPROVEN
    found = diagnose(inventory(lost=[0]), survey(emptied_0, marked, back))
    assert (found.acts, SECOND in found.loss) == (True, True)


def test_learner_that_outlasted_the_forced_start_does_not_predate_it() -> None:
    listed = members(0, 1, learners=[1])
    marker = marker_of(FIRST, 0, *members(*THREE, learners=[1]))
    found = diagnose(
        inventory(lost=[2]),
        survey(replace(healthy(0, listed, marker=marker), forced_by=marker), emptied(1), unreachable(2)),
    )
    assert (found.verdict, found.loss) == (Verdict.UNFINISHED, SINCE_FORCED.statement)
    assert peer(0) in marker.members[0]


# Two recoveries, the later of which knew nothing of the first


@pytest.mark.parametrize("seen", [True, False])
def test_new_member_does_not_make_a_separately_forced_host_stale(seen: bool) -> None:
    """Host 3 was forced from data older than the first forced start. It never knew the new member on host 2."""
    forced = marker_of(SECOND, 3, *members(*FIVE))
    alone = stopped(3, stored(member(3), members(3), (node(0), node(1), node(2), node(4)), 103), marker=forced)
    listed = (member(4), rejoined(2))
    quorum = (
        replace(healthy(4, listed, leader=4), forced_by=marker_of(FIRST, 4, *members(*FIVE)) if seen else None),
        facts(2, api=healthy_api(rejoined(2).id - node(0), listed, leader=4)),
    )
    found = diagnose(inventory(5), survey(unreachable(0), emptied(1), *quorum, replace(alone, forced_by=forced)))
    assert (found.verdict, found.acts, found.stale_members) == (Verdict.UNPROVEN, False, ())


# A force marker on a survivor that was later reset to an older copy, or forced by hand

ALL_MEMBERS = (member(0), rejoined(1), rejoined(2))
HEALTHY_APIS = tuple(healthy_api(n, ALL_MEMBERS, leader=17) for n in (17, 18))
AHEAD = tuple(stored(rejoined(n), ALL_MEMBERS, (node(1), node(2)), 9100) for n in (1, 2))


@pytest.mark.parametrize("running", [True, False])
@pytest.mark.parametrize("survivor", ["answers", "stopped"])
def test_force_marker_has_no_authority_over_members_that_joined_later(survivor: str, running: bool) -> None:
    """The marker stayed because a host was missing for weeks. The later members have every write since."""
    by_hand = stored(member(0), members(0), (node(1), node(2), rejoined(1).id, rejoined(2).id), 150)
    alone = replace(healthy(0, members(0)) if survivor == "answers" else stopped(0, by_hand), forced_by=R1)
    joined = [facts(n, api=HEALTHY_APIS[n - 1]) if running else stopped(n, AHEAD[n - 1]) for n in (1, 2)]
    found = diagnose(inventory(), survey(alone, *joined))
    assert (found.verdict, found.acts) == (Verdict.UNPROVEN, False)
    assert [(one.code, one.decisions.accept_loss) for one in found.problems] == [("split-history", True)]


COPY = stopped(0, stored(member(0), members(0), (node(1), node(2)), 90))
"""Its disk was reset to when it was the only member. If started, it would serve alone."""


@pytest.mark.parametrize("marker", [None, R1], ids=["no marker", "a later recovery's"])
def test_copy_from_when_the_member_was_alone_is_replaced_if_there_is_quorum(marker: Marker | None) -> None:
    joined = [facts(n, api=HEALTHY_APIS[n - 1]) for n in (1, 2)]
    found = diagnose(inventory(), survey(replace(COPY, marker=marker), *joined))
    assert (found.verdict, found.acts) == (Verdict.DEGRADED, True)
    assert (found.removals, found.joiners) == ((member(0),), names(0))


@pytest.mark.parametrize("learner", [False, True])
def test_copy_from_when_the_member_was_alone_is_refused_next_to_a_later_member(learner: bool) -> None:
    """A learner cannot be forced, but its database may be all that is left of the later writes."""
    listed = (member(0), replace(rejoined(1), is_learner=True)) if learner else ALL_MEMBERS
    joined = stopped(1, stored(rejoined(1), listed, (node(1), node(2)), 9100))
    found = diagnose(inventory(), survey(COPY, joined, emptied(2)))
    assert (found.verdict, found.acts) == (Verdict.UNPROVEN, False)
    assert f"{name(0)} has data from when it was the only voter" in proof(found)
    assert "systemctl start" not in advice(found)


def test_such_a_copy_blocks_nothing_once_its_member_was_removed() -> None:
    """It is not started. Its host is fenced and joins as a new member."""
    since = stored(rejoined(1), (rejoined(0), rejoined(1), rejoined(2)), ids(*members(*THREE)), 200)
    found = diagnose(inventory(), survey(COPY, stopped(1, since), emptied(2)))
    assert (found.verdict, found.survivor, found.others) == (Verdict.LOST, name(1), names(0, 2))
