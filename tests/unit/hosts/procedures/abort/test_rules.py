"""What an unfinished recovery has changed, whether it can be rolled back, and the changes that do so."""

from dataclasses import replace

import pytest

from requorum.etcd.config.unit import UnitSource
from requorum.etcd.storage.wal.log import ConfChange
from requorum.hosts import operations
from requorum.hosts.changes.data_dir import MoveBack
from requorum.hosts.changes.files import RemoveFile, RestoreFile
from requorum.hosts.changes.service import ReloadUnits, RunEtcd
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.rollback import HostRollbackPlan, is_marker_lost
from requorum.hosts.facts import marker as markers
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.launchers.facts.container_engine import moved_tag
from requorum.hosts.launchers.facts.runtime import ASIDE, MANIFEST, PARKED, PODS
from requorum.hosts.launchers.facts.service import FENCE, FORCE
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures.abort.rules import plan_rollback, rollback_actions
from requorum.hosts.runtimes.container import Container
from requorum.run.unknown import UnreachableHost
from tests.unit.builders import (
    STARTING,
    STOPPED,
    conf,
    data,
    emptied,
    facts,
    healthy,
    inventory,
    leaderless,
    machine,
    members,
    name,
    node,
    peer,
    process,
    recovery_marker,
    stopped,
    survey,
    unit,
    unreachable,
)
from tests.unit.pods import pod_unit

REMOVALS = tuple(ConfChange(100 + n, "remove", node(n), "", ()) for n in (1, 2))
BEGUN = replace(recovery_marker(), members=member_lines(leaderless(0)))


def marked(now: HostFacts, before: HostFacts, marker: Marker = BEGUN) -> HostFacts:
    """Return a host's present facts, with a marker that records `before` as its baseline."""
    return replace(now, marker=marker_for(before, marker))


def edited(host: HostFacts) -> HostFacts:
    """Return the host with only itself in `initial-cluster`."""
    return replace(host, conf=conf(0, among=(0,)))


BEFORE = survey(leaderless(0), emptied(1), emptied(2))
SURVIVOR = marked(edited(stopped(0)), leaderless(0))
OTHERS = [marked(emptied(n, STOPPED, fenced=True), emptied(n)) for n in (1, 2)]


def plan_for(*hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()) -> HostRollbackPlan:
    return plan_rollback(inventory(len(hosts), lost=lost), survey(*hosts))


def codes(plan: HostRollbackPlan) -> list[tuple[str, str]]:
    return [(problem.code, problem.host) for problem in plan.problems]


# -- what is rolled back

RECOVERY = recovery_marker().recovery
ASIDE_2 = f"openshift-backup-requorum-{RECOVERY}"
LEFT = f"Keep the data from the unfinished join in {ASIDE_2}-after."
NOT_STARTED = "Leave etcd stopped: it has no data to start from."
FINISH = "Finish the recovery: run `pytest runbook/`."
SET_ASIDE = replace(
    emptied(2, STOPPED), machine=machine(2, has_wal=False, data_entries=(ASIDE_2,), data_aside=frozenset({RECOVERY}))
)
"""A host whose data the recovery has moved aside."""
JOINED = replace(
    stopped(2, fenced=True), machine=machine(2, data_entries=(ASIDE_2, "member"), data_aside=frozenset({RECOVERY}))
)
"""The same host, with data from a join that was rolled back."""


def test_actions_are_listed_by_host() -> None:
    rollback_plan = plan_for(SURVIVOR, *OTHERS)
    assert rollback_plan.acts
    assert (rollback_plan.recovery, rollback_plan.survivor) == (recovery_marker().recovery, name(0))
    assert rollback_plan.actions == (
        f"{name(0)}: Restore /etc/etcd/etcd.conf. Start etcd.",
        f"{name(1)}: Lift the fence.",
        f"{name(2)}: Lift the fence.",
    )


def test_nothing_to_roll_back_without_a_marker() -> None:
    rollback_plan = plan_for(*(f for f in BEFORE.values()))
    assert (rollback_plan.acts, rollback_plan.hosts, rollback_plan.problems) == (False, (), ())


def test_fence_without_a_marker_stays_and_is_reported() -> None:
    """The recovery has ended, or was killed just after fencing a removed member. The fence must stay in both cases."""
    rollback_plan = plan_for(healthy(0), healthy(1), emptied(2, STOPPED, fenced=True))
    assert not rollback_plan.acts
    [left] = rollback_plan.left
    assert left.startswith(f"{name(2)} stays fenced")
    assert "It has no recovery marker." in left
    assert "has ended" not in left


@pytest.mark.parametrize(
    ("now", "before", "actions"),
    [
        (leaderless(0), leaderless(0), []),
        (stopped(0), stopped(0), []),
        (facts(0, unit=unit(STOPPED, forced=True)), leaderless(0), ["Remove --force-new-cluster.", "Start etcd."]),
        (stopped(1, fenced=True), leaderless(1), ["Lift the fence.", "Start etcd."]),
        (stopped(1, fenced=True), stopped(1, fenced=True), []),
        (emptied(1, STOPPED), emptied(1, STARTING), [NOT_STARTED]),
        (stopped(1), leaderless(1, data(1, unwritten=True)), [NOT_STARTED]),
        (emptied(1, STOPPED), stopped(1), []),
        (SET_ASIDE, stopped(2), ["Move the data back."]),
        (JOINED, stopped(2), ["Move the data back.", LEFT, "Lift the fence."]),
        (SET_ASIDE, emptied(2), ["Move back what was moved aside."]),
        (stopped(2), stopped(2, fenced=True), ["Restore the fence that was there before the recovery."]),
        (healthy(2), replace(healthy(2), unit=unit(fenced=True)), []),
    ],
)  # fmt: skip
def test_only_what_was_changed_is_rolled_back(now: HostFacts, before: HostFacts, actions: list[str]) -> None:
    assert rollback_actions(marked(now, before)) == actions


# -- the survivor's marker is gone

UNMARKED = replace(SURVIVOR, marker=None)


def test_abort_is_refused_without_the_survivors_marker() -> None:
    """The survivor is stopped and edited, and its original state is unknown. Its empty peers would bootstrap a cluster."""
    rollback_plan = plan_for(UNMARKED, *OTHERS)
    assert not rollback_plan.acts
    [problem], [advice] = rollback_plan.problems, rollback_plan.advice
    assert (problem.code, problem.host) == ("abort-survivor-marker-lost", name(0))
    assert f"survivor of recovery {RECOVERY}" in problem.summary
    assert f"{name(1)}, {name(2)} must not start without it" in problem.summary
    assert advice.startswith(f"{FINISH}\nOr restore ")


@pytest.mark.parametrize(
    ("others", "here"),
    [
        ([marked(emptied(n), emptied(n)) for n in (1, 2)], stopped(0)),
        ([marked(emptied(n, STOPPED), emptied(n)) for n in (1, 2)], stopped(0)),
        ([marked(stopped(n, fenced=True), stopped(n, fenced=True)) for n in (1, 2)], stopped(0)),
        (OTHERS, leaderless(0)),
        ([marked(stopped(1), leaderless(1)), emptied(2)], stopped(0)),
    ],
    ids=[
        "interrupted while writing markers",
        "interrupted while removing markers",
        "nothing to undo",
        "a host returns later",
        "interrupted while writing markers, and pods are between restarts",
    ],
)
def test_survivor_that_needs_no_marker(others: list[HostFacts], here: HostFacts) -> None:
    assert plan_for(here, *others).problems == ()
    assert plan_for(here, *others).acts


def test_rewritten_marker_does_not_invent_a_baseline() -> None:
    again = marker_for(UNMARKED, BEGUN, lost=is_marker_lost(BEGUN, survey(UNMARKED, *OTHERS)))
    assert again.found is None
    assert not plan_for(replace(UNMARKED, marker=again), *OTHERS).acts


# -- the point of no return


@pytest.mark.parametrize("commit", [100, 102], ids=["not committed", "committed"])
def test_too_late_once_the_force_has_changed_the_member_list(commit: int) -> None:
    forced = data(0, last=(3, 102), commit=commit, changes=REMOVALS)
    rollback_plan = plan_for(marked(stopped(0, forced), leaderless(0)), *OTHERS)
    assert not rollback_plan.acts
    assert rollback_plan.problems[0].code == "abort-too-late"
    assert f"Removed: a1 {peer(1)}\nRemoved: a2 {peer(2)}" in rollback_plan.problems[0].summary
    assert rollback_plan.advice == (FINISH,)


def test_rejected_member_in_an_older_marker_is_ignored() -> None:
    """Examples: an addition with an existing member's URL in the WAL, or the old members in a restored database."""
    rejected = (ConfChange(50, "add", 0xA7, "", (peer(1),)),)
    marker = replace(BEGUN, members=(*BEGUN.members, f"a7 {peer(1)}"))
    here = stopped(0, data(0, changes=rejected))
    hosts = [marked(here, leaderless(0), marker), *(replace(f, marker=marker_for(emptied(1), marker)) for f in OTHERS)]
    assert plan_for(*hosts).problems == ()
    assert plan_for(*hosts).acts
    ran = replace(hosts[0], machine=machine(0, ran_after_commit=(marker.recovery,)))
    assert ran.ran_committed


def test_member_list_comes_from_the_quorum() -> None:
    """The survivor was forced and others have joined since, so its old data is irrelevant."""
    joined = [marked(healthy(n, members(0, 1)), leaderless(n)) for n in (0, 1)]
    assert "Removed: a2" in plan_for(*joined, OTHERS[1]).problems[0].summary


@pytest.mark.parametrize(
    ("listed", "refusals"), [((0, 1, 2), []), ((0, 1), ["abort-too-late"])], ids=["fenced", "removed"]
)
def test_with_quorum_a_removal_is_the_point_of_no_return(listed: tuple[int, ...], refusals: list[str]) -> None:
    marker = replace(BEGUN, forces=False)
    serving = [marked(healthy(n, members(*listed)), healthy(n), marker) for n in (0, 1)]
    rollback_plan = plan_for(*serving, marked(emptied(2, STOPPED, fenced=True), emptied(2), marker))
    assert [problem.code for problem in rollback_plan.problems] == refusals
    assert rollback_plan.acts == (not refusals)


def test_quorum_that_returned_by_itself_is_no_obstacle() -> None:
    rollback_plan = plan_for(
        *(marked(healthy(n), leaderless(n)) for n in (0, 1)), marked(stopped(2, fenced=True), leaderless(2))
    )
    assert rollback_plan.acts


def test_too_late_while_etcd_runs_with_the_force() -> None:
    forcing = facts(0, unit=unit(STARTING, forced=True), processes=(process(forced=True),), data=data(0))
    problem = plan_for(marked(forcing, leaderless(0)), *OTHERS).problems[0]
    assert (problem.code, problem.summary) == ("abort-too-late", "etcd is running with --force-new-cluster.")


# -- what would have to be guessed


def test_unreachable_survivor() -> None:
    rollback_plan = plan_for(unreachable(0), *OTHERS)
    assert codes(rollback_plan)[0] == ("abort-survivor-unreachable", name(0))
    assert not rollback_plan.acts


def test_survivor_with_unreadable_data() -> None:
    rollback_plan = plan_for(marked(stopped(0, data(0, error="bad checksum")), leaderless(0)), *OTHERS)
    assert f"The member list of {name(0)} is unknown: bad checksum." in rollback_plan.problems[0].summary


def test_unreachable_host_may_be_fenced() -> None:
    assert codes(plan_for(SURVIVOR, OTHERS[0], unreachable(2)))[0] == ("abort-host-unreachable", name(2))
    declared_lost = plan_for(SURVIVOR, OTHERS[0], unreachable(2), lost=(2,))
    assert declared_lost.acts
    assert f"{name(2)} is unreachable" in declared_lost.left[0]
    login_refused = plan_for(SURVIVOR, OTHERS[0], unreachable(2, alive=True), lost=(2,))
    assert not login_refused.acts
    assert f"power it off and rerun with `--lost {name(2)}`" in login_refused.advice[0]
    assert "If it will not come back" not in login_refused.advice[0], "it is already declared lost"


def test_unreachable_host_may_have_the_only_marker() -> None:
    """SSH fails, the run stops halfway, and the operator aborts while SSH is still failing."""
    for hosts in ([unreachable(0), unreachable(1), unreachable(2)], [healthy(0), healthy(1), unreachable(2)]):
        rollback_plan = plan_for(*hosts)
        assert codes(rollback_plan)[-1] == ("abort-host-unreachable", name(2))
        assert f"Bring up {name(2)}, then abort again" in rollback_plan.advice[-1]
    assert not plan_for(healthy(0), healthy(1), unreachable(2), lost=(2,)).problems


def test_host_dropped_from_the_inventory_may_be_fenced() -> None:
    rollback_plan = plan_rollback(inventory(2), survey(SURVIVOR, OTHERS[0]))
    assert not rollback_plan.acts
    [problem] = rollback_plan.problems
    assert problem.code == "abort-member-not-in-inventory"
    assert f"Member a2 ({peer(2)})" in problem.summary
    assert f"Add the host of {peer(2)} to etcd.hosts" in rollback_plan.advice[0]


def test_host_is_recognised_by_address_url_or_member_id() -> None:
    """A member's peer URL may differ from its configuration, although its host is in the inventory."""
    elsewhere = replace(OTHERS[1], conf=conf(2, ETCD_INITIAL_ADVERTISE_PEER_URLS="https://10.9.9.9:2380"))
    assert plan_for(SURVIVOR, OTHERS[0], elsewhere).acts
    by_url = replace(BEGUN, members=(*BEGUN.members[:2], "a2 https://10.9.9.9:2380 learner"))
    hosts = [
        replace(f, marker=replace(f.marker, members=by_url.members))
        for f in (SURVIVOR, OTHERS[0], elsewhere)
        if f.marker
    ]
    assert ("abort-member-not-in-inventory", "") not in codes(plan_for(*hosts))
    at_home = replace(
        leaderless(0), data=data(0), conf=conf(0, ETCD_INITIAL_ADVERTISE_PEER_URLS="http://localhost:2380")
    )
    assert plan_for(replace(at_home, marker=SURVIVOR.marker), *OTHERS).acts


def test_marker_of_an_older_version() -> None:
    rollback_plan = plan_for(SURVIVOR, OTHERS[0], replace(OTHERS[1], marker=replace(BEGUN, found=None)))
    assert codes(rollback_plan) == [("abort-baseline-unknown", name(2))]


def test_marker_of_another_cluster() -> None:
    rollback_plan = plan_for(SURVIVOR, OTHERS[0], replace(OTHERS[1], marker=replace(BEGUN, cluster="other")))
    assert any(
        all(word in problem.headline for word in (name(2), "other", "prod")) for problem in rollback_plan.problems
    )


def test_unit_masked_outside_requorum() -> None:
    masked = marked(stopped(0, masked=True), leaderless(0))
    assert codes(plan_for(masked, *OTHERS)) == [("abort-unit-masked", name(0))]


def test_abort_does_not_start_another_image() -> None:
    host = marked(stopped(0), leaderless(0))
    source = UnitSource(
        "etcd.service", (host.conf.path,), image_problems=(moved_tag(name(0), "docker", "kv", "etcd", "1"),)
    )
    in_container = replace(host.unit, runtime=replace(host.unit.runtime, kind="container"), advisor=Container())
    host = replace(host, conf=replace(host.conf, source=source), unit=in_container)
    assert codes(plan_for(host, *OTHERS)) == [("settings-not-applied", name(0))]


# -- manifests and the marker


@pytest.mark.parametrize(
    ("more", "code"),
    [
        ({"other_manifests": (PARKED,)}, "manifest-over-fence"),
        ({"strays": (f"{PODS}/copy.yaml",)}, "manifest-duplicate"),
    ],
)
def test_manifest_written_while_the_host_was_fenced(more: dict[str, tuple[str, ...]], code: str) -> None:
    """A playbook may run between the recovery and its abort. That is detected before anything is moved."""
    written = replace(marked(emptied(1), emptied(1)), unit=pod_unit(**more))
    rollback_plan = plan_rollback(inventory(), survey(SURVIVOR, written, OTHERS[1]))
    assert not rollback_plan.acts
    assert (code, name(1)) in codes(rollback_plan)
    assert any(f"move it out of {PODS}" in line or f"mv {MANIFEST} /root/" in line for line in rollback_plan.advice)


@pytest.mark.parametrize(("before", "acts"), [(emptied(1), False), (stopped(1), False), (leaderless(1), True)])
def test_old_copy_blocks_the_place_for_the_manifest_of_a_stopped_pod(before: HostFacts, acts: bool) -> None:
    now = replace(marked(before, before), unit=pod_unit(PARKED, other_manifests=(ASIDE,)), processes=())
    rollback_plan = plan_rollback(inventory(), survey(SURVIVOR, now, OTHERS[1]))
    assert rollback_plan.acts == acts, rollback_plan.problems
    assert acts or f"mv {ASIDE} /root/" in rollback_plan.advice[0]
    assert acts or rollback_plan.problems[0].code == "manifest-destination-exists"


def test_marker_keeps_the_first_baseline() -> None:
    """A resumed run sees the host as the previous run left it, and may choose another survivor."""
    first = marker_for(leaderless(0), BEGUN)
    again = marker_for(marked(edited(stopped(0)), leaderless(0)), replace(BEGUN, survivor=name(1)))
    assert again == replace(first, survivor=name(1))


def test_marker_round_trip() -> None:
    written = marker_for(emptied(1), BEGUN)
    assert markers.parse(written.text()) == written
    assert markers.parse(recovery_marker().text()) == recovery_marker()


# -- the changes


def test_changes_that_roll_back() -> None:
    other = OTHERS[0]
    lifted = [RemoveFile(name(1), FENCE), ReloadUnits(name(1), FENCE, present=False)]
    assert operations.fence.restore_fence(other) == lifted
    assert operations.fence.restore_fence(marked(stopped(1, fenced=True), stopped(1, fenced=True))) == []
    assert operations.etcd.restore_run_state(SURVIVOR) == [RunEtcd(name(0))]
    assert operations.etcd.restore_run_state(marked(emptied(1), emptied(1, STARTING))) == []
    assert operations.etcd.restore_run_state(marked(stopped(0), stopped(0))) == []
    assert RemoveFile(name(0), FORCE) in operations.etcd.clear_start_path(SURVIVOR)


def test_configuration_is_restored_if_it_differs() -> None:
    place = operations.backup.BackupPaths(operations.backup.CONFIGURATION.parent, "r1", None)
    original = conf(0)
    copy = "/etc/etcd-config-r1/etcd.conf"
    restore = RestoreFile(name(0), "/etc/etcd/etcd.conf", copy, original.sha256, SURVIVOR.conf.sha256)
    assert operations.backup.restore_configuration(SURVIVOR, place, original) == [restore]
    assert operations.backup.restore_configuration(leaderless(0), place, original) == []


def test_data_is_moved_back_if_it_was_moved_aside() -> None:
    host = marked(SET_ASIDE, stopped(2))
    folder = f"/var/lib/etcd/{ASIDE_2}"
    back = MoveBack(name(2), "/var/lib/etcd", folder, f"{folder}-after", ("member", "proxy"))
    assert operations.etcd.restore_data(host) == [*operations.fence.fence_host(host), back]
    assert operations.etcd.restore_data(marked(stopped(2), stopped(2))) == []
    of_another = replace(host, machine=replace(host.machine, data_aside=frozenset({"r0", f"{RECOVERY}-after"})))
    assert operations.etcd.restore_data(of_another) == []


def test_data_is_moved_back_over_the_data_of_an_unfinished_join() -> None:
    """etcd has run on the new data, but its member was removed again, so the abort may proceed."""
    host = marked(JOINED, stopped(2))
    assert [type(change) for change in operations.etcd.restore_data(host)] == [MoveBack]
    assert operations.etcd.replaced_wal_directory(host) == "", "this is not the WAL that was saved"


def test_separate_wal_directory_is_moved_back() -> None:
    there = frozenset({RECOVERY, f"{RECOVERY}/log"})
    host = replace(JOINED, conf=conf(2, ETCD_WAL_DIR="/log"), machine=replace(JOINED.machine, data_aside=there))
    folder = f"/var/lib/etcd/{ASIDE_2}"
    assert operations.etcd.restore_data(marked(host, stopped(2))) == [
        MoveBack(name(2), "/var/lib/etcd", folder, f"{folder}-after", ("member", "proxy")),
        MoveBack(name(2), "/log", f"{folder}/log", f"{folder}-after/log"),
    ]


def test_original_fence_is_restored() -> None:
    """With etcd 3.3, a fence is lifted before the member is added. If the run is killed then, a reboot would start etcd."""
    host = marked(stopped(2), stopped(2, fenced=True))
    assert operations.fence.restore_fence(host) == operations.fence.fence_host(host)
    assert operations.fence.restore_fence(marked(stopped(2, fenced=True), stopped(2, fenced=True))) == []
    [left] = [line for line in plan_for(SURVIVOR, OTHERS[0], host).left if line.startswith(name(2))]
    assert "stays fenced" in left


def test_original_fence_of_a_running_member_stays_lifted() -> None:
    """The recovery lifted it at its end. Restoring it would block the member's next start."""
    for now in (healthy(1), stopped(1)):
        host = marked(now, replace(healthy(1), unit=unit(fenced=True)))
        assert operations.fence.restore_fence(host) == []
        [left] = [line for line in plan_for(SURVIVOR, host, OTHERS[1]).left if line.startswith(name(1))]
        assert "stays lifted" in left
