"""What is lost after a recovery has forced a member: when its data is gone, and when the recovery is resumed."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.decisions import Decisions
from requorum.hosts import operations
from requorum.hosts.changes.files import RemoveFile
from requorum.hosts.diagnosis.verdict.data_loss import find_lost_survivors
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import FORCED_PATH, Marker
from requorum.hosts.recovery.run import Run
from requorum.inventory.decisions import with_decisions
from requorum.run.loss import NO_LOSS, SINCE_FORCED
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
    members,
    name,
    names,
    node,
    peer,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.diagnosis.messages import codes, proof, text, with_starts

MARKER = replace(recovery_marker(), members=tuple(f"{node(n):x} {peer(n)}" for n in THREE))
LOST = f"writes since the forced start of {name(0)} by recovery 20261105-0300"
LOSS = f"All {LOST} are lost."


def old_members(healthy_peers: bool) -> list[HostFacts]:
    return [facts(n, api=healthy_api(n, members(*THREE), leader=1)) if healthy_peers else stopped(n) for n in (1, 2)]


@pytest.mark.parametrize("healthy_peers", [True, False])
@pytest.mark.parametrize("marker", [recovery_marker(), MARKER], ids=["list unknown", "list known"])
@pytest.mark.parametrize(
    "survivor", [emptied(0), replace(stopped(0), data=data(0, error="a checksum"))], ids=["emptied", "damaged"]
)
def test_old_members_are_not_started_until_the_lost_survivor_is_declared_lost(
    healthy_peers: bool, marker: object, survivor: HostFacts
) -> None:
    hosts = survey(replace(survivor, forced_by=marker), *old_members(healthy_peers))  # type: ignore[arg-type]
    found = diagnose(inventory(), hosts)
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    output = text(found)
    assert LOST in output
    assert codes(found) == [("forced-data-lost", name(0))]
    assert found.problems[0].decisions == Decisions(replace=(name(0),))
    followed = diagnose(with_decisions(inventory(), found.problems[0].decisions), hosts)
    assert (followed.acts, followed.loss.startswith(f"Possible. {LOSS}")) == (healthy_peers, True)
    assert "systemctl start" not in output
    declared = diagnose(inventory(lost=[0]), hosts)
    assert declared.verdict is (Verdict.DEGRADED if healthy_peers else Verdict.RESTARTABLE)
    assert declared.acts is healthy_peers
    assert declared.loss.startswith(f"Possible. {LOSS}")
    assert LOSS in proof(declared)


def test_old_member_is_not_forced_until_the_lost_survivor_is_declared_lost() -> None:
    hosts = survey(replace(emptied(0), forced_by=MARKER), stopped(1), unreachable(2))
    assert diagnose(inventory(lost=[2]), hosts).verdict is Verdict.UNPROVEN
    found = diagnose(inventory(lost=[0, 2]), hosts)
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(1))
    assert found.loss.startswith(f"Possible. {LOSS} Its data is gone.\nFurther loss: Unknown.")


@pytest.mark.parametrize(("has_quorum", "lost"), [(False, []), (True, [name(0)])])
def test_the_list_of_an_old_member_counts_only_if_it_has_quorum(has_quorum: bool, lost: list[str]) -> None:
    """A member without quorum still responds with its outdated list. The member that has joined since has the writes."""
    joined = stopped(1, data(7, members(0, 7), last=(3, 200), removed=(node(1), node(2))))
    old_api = replace(healthy_api(2, members(*THREE)), linear=has_quorum)
    current = [joined, facts(2, api=old_api, data=data(2))]
    hosts = survey(replace(emptied(0), forced_by=MARKER), *current)
    assert list(find_lost_survivors(inventory(), hosts, current, {})) == lost


def test_reprovisioned_survivor_is_recognised_by_the_markers_of_other_hosts() -> None:
    marked = [stopped(n, fenced=True, marker=MARKER) for n in (1, 2)]
    assert diagnose(inventory(), survey(emptied(0), *marked)).verdict is Verdict.UNPROVEN
    assert diagnose(inventory(lost=[0]), survey(emptied(0), *marked)).verdict is Verdict.RESTARTABLE
    # A recovery writes forced.json before the forced start. This host has only a marker, so it was not forced.
    assert diagnose(inventory(), survey(emptied(0, marker=MARKER), *marked)).verdict is Verdict.RESTARTABLE


@pytest.mark.parametrize("healthy_peers", [True, False])
def test_survivor_is_an_ordinary_member_once_others_have_joined(healthy_peers: bool) -> None:
    listed = members(0, 7, 8)
    joined = [
        facts(n, api=healthy_api(new, listed, leader=7))
        if healthy_peers
        else stopped(n, data(new, listed, removed=(node(1), node(2))))
        for n, new in ((1, 7), (2, 8))
    ]
    found = diagnose(inventory(), survey(replace(emptied(0), forced_by=MARKER), *joined))
    assert found.verdict is (Verdict.DEGRADED if healthy_peers else Verdict.RESTARTABLE)
    assert "forced start of" not in text(found)


@pytest.mark.parametrize(
    "others",
    [(emptied(1), emptied(2)), (stopped(1), unreachable(2)), (unreachable(1), unreachable(2))],
    ids=["emptied", "old", "unreachable"],
)
def test_resumed_recovery_still_reports_the_unknown_loss(
    others: tuple[HostFacts | UnreachableHost, ...],
) -> None:
    survivor = replace(healthy(0, members(0), marker=MARKER), forced_by=MARKER)
    found = diagnose(inventory(), survey(survivor, *others))
    assert (found.verdict, found.loss) == (Verdict.UNFINISHED, SINCE_FORCED.statement)
    assert "unknown" in found.loss
    down = replace(stopped(0, data(0, members(0), removed=(node(1), node(2))), marker=MARKER), forced_by=MARKER)
    assert diagnose(inventory(), survey(down, *others)).loss == SINCE_FORCED.statement


def test_unknown_loss_is_reported_while_the_survivor_is_down_and_others_are_healthy() -> None:
    listed = members(0, 7, 8)
    joined = [facts(n, api=healthy_api(new, listed, leader=7)) for n, new in ((1, 7), (2, 8))]
    hosts = survey(replace(stopped(0, data(0, listed)), forced_by=MARKER, marker=MARKER), *joined)
    assert diagnose(inventory(), hosts).loss == SINCE_FORCED.statement


def test_recovery_that_never_forced_has_lost_nothing() -> None:
    """The run was killed before the forced start, even just before. The old cluster has quorum."""
    for survivor in (stopped(0, marker=MARKER), replace(stopped(0, marker=MARKER), forced_by=MARKER)):
        found = diagnose(inventory(), survey(survivor, *old_members(healthy_peers=True)))
        assert (found.verdict, found.loss, found.joiners) == (
            Verdict.UNFINISHED, str(NO_LOSS), names(0),
        )  # fmt: skip


@pytest.mark.parametrize("healthy_peers", [True, False])
def test_lost_unreachable_survivor_may_have_accepted_writes(healthy_peers: bool) -> None:
    marked = [replace(host, marker=MARKER) for host in old_members(healthy_peers)]
    found = diagnose(inventory(lost=[0]), survey(unreachable(0), *marked))
    assert found.verdict is (Verdict.DEGRADED if healthy_peers else Verdict.RESTARTABLE)
    assert f"{LOSS} The host is unreachable and declared lost." in proof(found)
    alone = diagnose(
        inventory(lost=[0, 2]), survey(unreachable(0), stopped(1, fenced=True, marker=MARKER), unreachable(2))
    )
    assert alone.verdict is Verdict.LOST
    assert alone.loss.startswith(f"Possible. {LOSS}")


def test_survivor_with_damaged_data_can_be_declared_lost() -> None:
    """The markers of the other hosts list it too. Once it is declared lost, the others may be started."""
    damaged = replace(stopped(0), data=data(0, error="a checksum"), forced_by=MARKER)
    hosts = survey(damaged, *(stopped(n, marker=MARKER) for n in (1, 2)))
    assert diagnose(inventory(), hosts).verdict is Verdict.UNPROVEN
    declared = diagnose(inventory(lost=[0]), hosts)
    assert declared.verdict is Verdict.RESTARTABLE
    assert LOSS in proof(declared)


@pytest.mark.parametrize("lost", [False, True])
def test_manually_forced_cluster_is_refused_while_an_earlier_survivor_is_unreachable(lost: bool) -> None:
    """Host 2 was forced by hand. The marker on host 1 lists host 0, which may be accepting writes."""
    hosts = survey(unreachable(0), emptied(1, marker=MARKER), healthy(2, members(2)))
    found = diagnose(inventory(lost=[0] * lost), hosts)
    assert (found.verdict, found.acts) == ((Verdict.UNFINISHED, True) if lost else (Verdict.UNPROVEN, False))
    assert lost or codes(found) == [("forced-data-unavailable", name(0))]


@pytest.mark.parametrize("first", [0, 1])
def test_survivor_is_started_again_although_a_learner_has_the_same_wal(first: int) -> None:
    """The order of the inventory does not matter. A learner has no vote and cannot serve."""
    listed = members(first, 7, learners=[7])
    removed = (node(1 - first), node(2))
    survivor = replace(
        stopped(first, data(first, listed, removed=removed), marker=recovery_marker(first)),
        forced_by=recovery_marker(first),
    )
    learner = stopped(1 - first, data(7, listed, removed=removed), marker=recovery_marker(first))
    hosts = survey(*((learner, survivor) if first else (survivor, learner)), unreachable(2))
    found = diagnose(inventory(), hosts)
    assert (found.verdict, found.survivor, found.joiners) == (Verdict.UNFINISHED, name(first), names(1 - first))


def test_loss_is_unknown_if_the_running_cluster_was_never_written_to() -> None:
    """Two emptied hosts may have bootstrapped it. What the third had is not known."""
    new = [healthy(n) for n in (1, 2)]
    new = [replace(h, api=replace(h.api, status=replace(h.api.status, revision=1))) for h in new]  # type: ignore[type-var]
    found = diagnose(inventory(lost=[0]), survey(unreachable(0), *new))
    assert (found.verdict, found.acts) == (Verdict.DEGRADED, True)
    assert found.loss.startswith("Possible. Nothing was ever written")


def test_loss_is_unknown_if_emptied_hosts_respond_during_a_recovery() -> None:
    """Every forced start and join writes. A cluster without writes is not the one that the recovery left."""
    new = [healthy(n) for n in range(3)]
    new = [replace(h, api=replace(h.api, status=replace(h.api.status, revision=1))) for h in new]  # type: ignore[type-var]
    for begun in (replace(new[0], marker=recovery_marker()), replace(new[0], forced_by=recovery_marker())):
        found = diagnose(inventory(), survey(begun, *new[1:]))
        assert found.verdict is Verdict.UNFINISHED
        assert found.loss.startswith("Possible. Nothing was ever written")


def test_unreachable_host_may_have_joined_a_lost_survivor() -> None:
    """Hosts 0 and 1 may be the recovered cluster, although member 3 sees them as only two of five."""
    marker = replace(MARKER, members=tuple(f"{node(n):x} {peer(n)}" for n in FIVE))
    stale = stopped(3, data(3, members(*FIVE)), fenced=True, marker=marker)
    hosts = survey(unreachable(0), unreachable(1), emptied(2), stale, unreachable(4))
    found = diagnose(inventory(5, lost=[0, 4]), hosts)
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    assert codes(found) == [("forced-data-unavailable", name(1))]
    assert LOST in proof(found)
    declared = diagnose(inventory(5, lost=[0, 1, 4]), hosts)
    assert (declared.verdict, declared.survivor) == (Verdict.LOST, name(3))
    assert declared.loss.startswith(f"Possible. {LOSS}")


# A recovery that forced no member

WITH_A_QUORUM = replace(recovery_marker(), forces=False, members=tuple(f"{node(n):x} {peer(n)}" for n in FIVE))


def diagnose_with_reprovisioned_leader(marker: Marker) -> HostDiagnosis:
    """Diagnose hosts 1 to 3 as healthy, host 0 as reprovisioned, and host 4 with a marker whose survivor is host 0."""
    quorum = [facts(n, api=healthy_api(n, members(*FIVE), leader=1)) for n in (1, 2, 3)]
    return diagnose(inventory(5), survey(emptied(0), *quorum, emptied(4, marker=marker)))


def test_recovery_with_quorum_has_forced_no_member() -> None:
    assert diagnose_with_reprovisioned_leader(replace(WITH_A_QUORUM, forces=True)).verdict is Verdict.UNPROVEN
    found = diagnose_with_reprovisioned_leader(WITH_A_QUORUM)
    assert (found.verdict, found.may_continue) == (Verdict.DEGRADED, True)
    assert "forced start of" not in text(found)


def test_last_voter_of_a_recovery_with_quorum_was_not_forced() -> None:
    """The run was interrupted when its removals had left one voter, which has stopped since."""
    alone = data(0, members(0), removed=(node(1), node(2)))
    stays = diagnose(inventory(), with_starts(survey(stopped(0, alone, marker=WITH_A_QUORUM), emptied(1), emptied(2))))
    assert (stays.verdict, stays.acts) == (Verdict.RESTARTABLE, True)
    assert "was forced" not in "\n".join((stays.loss, *stays.proof))
    assert stays.to_start == names(0)


def resume(directory: Path, *hosts: HostFacts | UnreachableHost) -> tuple[Verdict, bool]:
    """Return the verdict, and whether the marker that the run would write says that it forces."""
    run = Run("recovery", inventory(), directory, "r1", "ada@desk", 1, ())
    run.survey, run.recovery = survey(*hosts), recovery_marker().recovery
    run.diagnosis = diagnose(run.inventory, run.survey)
    return run.diagnosis.verdict, run.marker.forces


def test_marker_records_whether_its_recovery_forces(tmp_path: Path) -> None:
    assert resume(tmp_path, stopped(0), emptied(1), emptied(2)) == (Verdict.LOST, True)
    assert resume(tmp_path, healthy(0), healthy(1), emptied(2)) == (Verdict.DEGRADED, False)
    # A recovery that began with quorum and then had to force, and one that is resumed after its forced start.
    marker = replace(recovery_marker(), forces=False)
    assert resume(tmp_path, stopped(0, marker=marker), emptied(1), emptied(2, marker=marker)) == (Verdict.LOST, True)
    forced = replace(healthy(0, members(0), marker=recovery_marker()), forced_by=recovery_marker())
    assert resume(tmp_path, forced, emptied(1, marker=marker), emptied(2)) == (Verdict.UNFINISHED, True)


# The force marker of a survivor that is declared lost


def test_force_marker_is_removed_when_the_host_joins_as_a_new_member() -> None:
    through = healthy(1, members(1, 2, 7, unstarted=[7]))
    gone = replace(emptied(0), forced_by=MARKER)
    replaced = replace(stopped(0, data(0, error="a checksum")), forced_by=MARKER)
    for host in (gone, replaced):
        assert operations.marker.remove_force_marker(host, through) == [RemoveFile(name(0), FORCED_PATH)]
    # It stays if the forced member itself is started again. A host that was not forced has none.
    assert operations.marker.remove_force_marker(replaced, healthy(1, members(0, 1, 2))) == []
    assert operations.marker.remove_force_marker(emptied(0), through) == []


def test_force_marker_kept_for_client_hosts_no_longer_affects_the_verdict() -> None:
    """The host is emptied again months later. No write of a forced cluster is lost."""
    listed = members(1, 2, 7)
    host = replace(emptied(0), forced_by=replace(MARKER, unseen=("m1.example.com",)))
    [change] = operations.marker.remove_force_marker(host, healthy(1, listed))
    updated = change.after(host)
    assert updated.forced_by == replace(MARKER, unseen=("m1.example.com",), forces=False)
    later = [facts(n, api=healthy_api(n, listed, leader=1)) for n in (1, 2)]
    assert diagnose(inventory(), survey(host, *later)).verdict is Verdict.UNPROVEN
    assert diagnose(inventory(), survey(updated, *later)).verdict is Verdict.DEGRADED
