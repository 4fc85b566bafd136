"""The revision bump after a forced start: when it is made, and how a recovery resumes around it."""

import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from requorum.api import operations
from requorum.audit.plan_file import PlannedChange
from requorum.etcd.bump import MARGIN, DatabaseBump, Reason
from requorum.etcd.restore import Restore
from requorum.etcd.storage.control_plane import has_kubernetes_write
from requorum.hosts.clients.kubernetes.platform import KubernetesPlatform
from requorum.hosts.diagnosis.assessment.histories import are_contradictory
from requorum.hosts.diagnosis.bump import describe_second_cluster
from requorum.hosts.diagnosis.preflight.hosts import check_host
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.bump import v2_data_command
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker, line_of, parse
from requorum.hosts.procedures.bump.changes import StageBump
from requorum.hosts.procedures.bump.rules import add_forced_bump
from requorum.hosts.procedures.restore.preflight import _highest_revision
from requorum.hosts.recovery.roles import Role
from requorum.plugin.output import confirm
from requorum.run.loss import MissingWrites
from requorum.run.verdict import Verdict
from runbook.members.test_stale_members import resumed_survivor
from tests.unit.builders import (
    STOPPED,
    THREE,
    data,
    emptied,
    healthy,
    inventory,
    members,
    name,
    names,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.diagnosis.assessment.kubeadm_nodes import bare, kubeadm
from tests.unit.hosts.diagnosis.assessment.two_clusters import serving
from tests.unit.hosts.procedures.bump.bump_decisions import CLOCK, RECOVERY, STAGING, current, decided

ALONE = members(0)


def restoring(facts: HostFacts) -> HostFacts:
    """Return a current host without a sandbox, so that a bump has to restore its database."""
    return current(facts, missing=("setpriv",))


@pytest.fixture(params=[current, restoring])
def marker(request: pytest.FixtureRequest, tmp_path: Path) -> Marker:
    return first_marker(tmp_path, request.param(stopped(0)))


@pytest.fixture
def restore_marker(tmp_path: Path) -> Marker:
    return first_marker(tmp_path, restoring(stopped(0)))


def first_marker(tmp_path: Path, survivor: HostFacts) -> Marker:
    """Return the marker of a recovery that forces etcd-0 and bumps it, as it is read from a host."""
    run = decided(tmp_path, inventory(), survivor, emptied(1), emptied(2))
    found = parse(run.marker.text())
    assert run.hosts(Role.BUMPED) == names(0)
    assert found is not None
    assert found == run.marker
    return found


def cluster_of(marker: Marker) -> int:
    assert marker.any_bump is not None
    return marker.any_bump.cluster_id


def forced(facts: HostFacts, marker: Marker, **machine: Any) -> HostFacts:
    return replace(current(facts, **machine), marker=marker, forced_by=marker)


@pytest.mark.parametrize(
    ("count", "etcd", "reason"),
    [
        (3, {}, None),
        (2, {}, Reason.NOTHING_LOST),  # each of two voters has every acknowledged write
        (2, {"keep_tail": False}, None),
        (2, {"bump_revision": True}, None),
        (3, {"bump_revision": False}, Reason.DISABLED),
    ],
)
def test_bump_follows_the_possible_loss(
    tmp_path: Path, count: int, etcd: dict[str, Any], reason: Reason | None
) -> None:
    survivor = current(stopped(0, data(0, members(*range(count)))))
    run = decided(tmp_path, inventory(count), survivor, *map(emptied, range(1, count)), **etcd)
    assert run.bump is not None
    assert (run.current_diagnosis.verdict, run.bump.reason) == (Verdict.LOST, reason)
    assert (parse(run.marker.text()).any_bump is not None) == bool(run.hosts(Role.BUMPED)) == (reason is None)
    assert bool(run.client_manual_tasks()) == (reason is Reason.DISABLED)
    assert run.current_diagnosis.is_lossless == (count == 2 and "keep_tail" not in etcd)
    # No API server was found, so a task has to name them.
    tasks = KubernetesPlatform(frozenset()).manual_tasks(run)
    assert ("systemctl restart kube-apiserver" in "".join(tasks)) != (reason is Reason.NOTHING_LOST)


@pytest.mark.parametrize(("missing", "method"), [((), DatabaseBump), (("ip",), Restore)], ids=["sandbox", "no sandbox"])
def test_any_data_is_bumped_with_old_tools_too(tmp_path: Path, missing: tuple[str, ...], method: type) -> None:
    survivor = replace(stopped(0), machine=replace(stopped(0).machine, missing=missing))
    run = decided(tmp_path, inventory(), survivor, emptied(1), emptied(2))
    assert (type(run.marker.any_bump), run.bump.amount, run.client_manual_tasks()) == (method, CLOCK, [])
    [change] = operations.bump.stage(survivor, RECOVERY, run.marker.any_bump)
    assert f"compacted revision by {CLOCK}" in change.describe()
    assert "--bump-revision" not in change.describe()


@pytest.mark.parametrize(("keep_tail", "method"), [(True, DatabaseBump), (False, Restore)])
def test_discarded_entries_need_a_new_wal(tmp_path: Path, keep_tail: bool, method: type) -> None:
    survivor = current(stopped(0, data(0, commit=90, consistent=90)))
    run = decided(tmp_path, inventory(), survivor, emptied(1), emptied(2), keep_tail=keep_tail)
    assert type(run.marker.any_bump) is method


@pytest.mark.parametrize(("last_overwritten", "method"), [(102, DatabaseBump), (103, Restore)])
def test_overwritten_entries_need_a_new_wal_until_others_have_passed_them(
    tmp_path: Path, last_overwritten: int, method: type
) -> None:
    files = data(0, commit=100)
    survivor = current(stopped(0, replace(files, log=replace(files.log, last_overwritten=last_overwritten))))
    run = decided(tmp_path, inventory(), survivor, emptied(1), emptied(2))
    assert type(run.marker.any_bump) is method


def test_none_from_the_service_logs_needs_neither_a_bump_nor_a_restart(tmp_path: Path) -> None:
    run = decided(tmp_path, inventory(), current(stopped(0)), emptied(1), emptied(2))
    loss = run.current_diagnosis.possible_loss.with_missing(MissingWrites("It led to the end.", is_none=True))
    run.diagnosis = replace(run.current_diagnosis, possible_loss=loss)
    run.diagnosis = add_forced_bump(run)
    assert run.current_diagnosis.loss.startswith("None.")
    assert (run.bump.reason, run.marker.any_bump, run.client_manual_tasks()) == (Reason.NOTHING_LOST, None, [])


@pytest.mark.parametrize(
    ("planned", "reason"),
    [
        ("systemctl start etcd", Reason.NOT_APPROVED),
        ("raise the copy's compacted revision by <amount>", None),
        ("etcdutl snapshot restore db --bump-revision <amount> --mark-compacted", None),
    ],
)
def test_auto_does_what_a_stored_plan_has(tmp_path: Path, planned: str, reason: Reason | None) -> None:
    run = decided(tmp_path, inventory(), current(stopped(0)), emptied(1), emptied(2))
    run.approved_plan = "hash"
    run.approved_changes = (PlannedChange("41.7", "Title", "step", name(0), [planned]).values,)
    run.diagnosis = add_forced_bump(run)
    assert (run.bump.reason, bool(run.bump.task)) == (reason, reason is not None)


@pytest.mark.parametrize("record", [DatabaseBump(1, 2, 3), None])
def test_a_plan_has_a_bump_if_one_of_its_changes_makes_one(tmp_path: Path, record: DatabaseBump | None) -> None:
    run = decided(tmp_path, inventory(), current(stopped(0)), emptied(1), emptied(2))
    run.approved_plan = "hash"
    run.approved_changes = (
        StageBump(name(0), "/snap", "/wal", "/staging", "/tmp", record, "m0", (), "3.6.0").compared,
    )
    assert run.is_bump_approved is (record is not None)


def test_true_that_cannot_be_honoured_is_refused(tmp_path: Path) -> None:
    survivor = current(stopped(0), data_free=1)
    found = decided(tmp_path, inventory(), survivor, emptied(1), emptied(2), bump_revision=True).current_diagnosis
    assert (found.acts, [problem.code for problem in found.problems]) == (False, ["bump-impossible"])


@pytest.mark.parametrize(
    ("version", "lost", "wanted", "method", "warning"),
    [
        ("3.4.23", (1, 2), None, DatabaseBump, "If it cannot reach that host, they form a second"),
        ("3.5.16", (2,), None, DatabaseBump, ""),
        ("3.99.0", (1, 2), None, type(None), "If it cannot reach that host, they form a second"),
        ("3.99.0", (1, 2), True, Restore, "will form a second, writable cluster if they start"),
        ("3.99.0", (2,), None, Restore, ""),
    ],
)
def test_auto_makes_no_new_ids_while_an_old_quorum_is_away(tmp_path, version, lost, wanted, method, warning) -> None:
    others = [unreachable(n) if n in lost else emptied(n) for n in (1, 2)]
    survivor = current(stopped(0))
    run = decided(tmp_path, inventory(lost=lost), survivor, *others, bump_revision=wanted)
    tools = dict.fromkeys(("etcd_version", "etcdctl_version", "etcdutl_version"), version)
    run.survey = survey(replace(survivor, machine=replace(survivor.machine, **tools)), *others)
    run.diagnosis = add_forced_bump(run)
    assert isinstance(run.marker.any_bump, method)
    for shown in (" ".join(text for _, text in confirm._consequences(run)), " ".join(run.client_manual_tasks())):
        assert warning in shown
        assert ("writable cluster" in shown) == bool(warning)
        assert ("every client that watches" in shown) == (run.marker.any_bump is None)


def test_restore_is_warned_about_too(restore_marker: Marker) -> None:
    marker = replace(restore_marker, restore=restore_marker.bump, bump=None, members=(), forces=False)
    assert "second, writable cluster" in describe_second_cluster(marker, names(*THREE), names(0))
    assert describe_second_cluster(marker, names(*THREE), names(0, 1)) == ""


@pytest.mark.parametrize(("count", "restarts"), [(2, False), (3, True)])
def test_resumed_run_gives_the_first_runs_order_on_clients(tmp_path: Path, count: int, restarts: bool) -> None:
    others = [emptied(n) for n in range(1, count)]
    survivor = current(stopped(0, data(0, members(*range(count)))))
    first = decided(tmp_path, inventory(count), survivor, *others, bump_revision=False)
    survivor = forced(healthy(0, ALONE, leader=0), parse(first.marker.text()))
    resumed = decided(tmp_path, inventory(count), survivor, *others, bump_revision=False)
    assert [run.bump.result.lower().count("restart") for run in (first, resumed)] == [restarts, restarts]
    assert resumed.marker.lossless is not restarts


def test_bump_is_recorded_for_a_later_restore(marker: Marker) -> None:
    [write] = operations.marker.record_restore(healthy(1), marker, [healthy(0)])
    record = parse(write.content)
    assert _highest_revision(replace(emptied(1), restored_by=record)) >= MARGIN
    member = replace(healthy(0, cluster=cluster_of(marker)), restored_by=record)
    [later] = operations.marker.record_restore(emptied(2), recovery_marker(), [member])
    assert later.content == write.content


@pytest.mark.parametrize("is_removed", [True, False])
def test_only_a_removed_member_may_be_behind_by_a_bump(is_removed: bool) -> None:
    old, new = data(1), data(0, ALONE, revision=MARGIN + 60)
    db = replace(new.db, compact_revision=MARGIN + 50, removed=(old.node_id,) * is_removed)
    assert are_contradictory(stopped(0, replace(new, db=db)), stopped(1, old)) is not is_removed


def test_staged_data_keeps_the_owner_of_the_data_directory_if_the_unit_runs_as_root(marker: Marker) -> None:
    survivor = stopped(0)
    assert marker.any_bump is not None
    [change] = operations.bump.stage(
        replace(survivor, unit=replace(survivor.unit, user="root")), RECOVERY, marker.any_bump
    )
    assert vars(change)["user"] == ""


def test_staged_data_is_discarded_while_the_old_data_is_in_place(tmp_path: Path, marker: Marker) -> None:
    alone = stopped(0, data(0, ALONE), fenced=True)
    survivor = forced(alone, marker, data_entries=("member", f"{STAGING}.staged"))
    run = decided(tmp_path, inventory(), survivor, emptied(1), emptied(2))
    assert (run.hosts(Role.BUMPED), run.marker.any_bump) == (
        names(0),
        first_marker(tmp_path, current(stopped(0))).any_bump,
    )
    assert [type(change).__name__ for change in operations.bump.settle(survivor)] == ["DiscardRestored"]
    assert decided(tmp_path, inventory(), survivor, emptied(1), emptied(2), bump_revision=False).marker.any_bump is None


@pytest.mark.parametrize("is_staged", [True, False])
def test_space_of_the_staged_copy_is_not_required_twice(tmp_path: Path, marker: Marker, is_staged: bool) -> None:
    entries = ("member", *[f"{STAGING}.staged"] * is_staged)
    sizes = {"data_used": 2 << 30, "data_free": 1 << 30, "backup_free": 9 << 30}
    survivor = forced(stopped(0, data(0, ALONE), fenced=True), marker, data_entries=entries, **sizes)
    run = decided(tmp_path, inventory(), survivor, emptied(1), emptied(2))
    codes = [problem.code for problem in check_host(survivor, run.inventory.backup.directory, survivor=name(0))]
    assert (bool(run.hosts(Role.BUMPED)), "data-no-space" in codes) == (is_staged, not is_staged)


@pytest.mark.parametrize(("stage", "moves"), [("staged", True), ("installed", False)])
def test_interrupted_swap_is_finished(tmp_path: Path, marker: Marker, stage: str, moves: bool) -> None:
    aside = frozenset({f"{RECOVERY}-before-bump"})
    survivor = forced(emptied(0, STOPPED, fenced=True), marker, data_entries=(f"{STAGING}.{stage}",), data_aside=aside)
    behind = stopped(1, fenced=True, marker=marker)
    run = decided(tmp_path, inventory(), survivor, behind, emptied(2), bump_revision=False)
    found = run.current_diagnosis
    assert (found.verdict, found.acts, found.survivor) == (Verdict.UNFINISHED, True, name(0))
    assert (run.hosts(Role.BUMPED), run.marker.any_bump) == ((), marker.any_bump)
    changes = [type(change).__name__ for change in operations.bump.settle(survivor)]
    assert changes[changes.index("StopEtcd") + 1 :] == [*["MoveAside"] * moves, "InstallRestored", "RemoveStaging"]
    assert run.hosts(resumed_survivor) == names(0)
    planned = survivor
    for change in (*operations.bump.settle(survivor), *operations.bump.start(survivor)):
        planned = change.after(planned)
    assert [member.peer_urls for member in planned.members] == [survivor.conf.peer_urls], "--plan needs the list"

    continued = diagnose(inventory(), survey(survivor, healthy(1, members(1), leader=1), emptied(2)))
    assert not (continued.acts and continued.survivor == name(0))


def test_swap_of_a_copy_without_a_bump_is_finished_without_one(tmp_path: Path, marker: Marker) -> None:
    """Earlier releases bumped only for Kubernetes. A new bump would record the cluster ID 0, and fail its check."""
    marker = replace(marker, bump=None, database_bump=None)
    staged = (f"openshift-backup-restore-{RECOVERY}-force.staged",)
    aside = frozenset({f"{RECOVERY}-before-force"})
    survivor = forced(emptied(0, STOPPED, fenced=True), marker, data_entries=staged, data_aside=aside)
    run = decided(tmp_path, inventory(), survivor, emptied(1), emptied(2))
    assert (run.current_diagnosis.acts, run.hosts(Role.BUMPED)) == (True, ())
    assert run.current_diagnosis.bump.reason is Reason.EARLIER_RUN


def test_bumped_survivor_is_not_bumped_again_and_old_data_is_stale(tmp_path: Path, marker: Marker) -> None:
    removed = tuple(m.id for m in members(1, 2) if marker.database_bump)
    bumped = data(0, ALONE, cluster=cluster_of(marker), revision=CLOCK + 500, removed=removed)
    survivor = forced(stopped(0, bumped, fenced=True), marker)
    run = decided(tmp_path, inventory(), survivor, stopped(1, fenced=True, marker=marker), stopped(2))
    found = run.current_diagnosis
    assert (found.verdict, found.acts, found.stale_members) == (Verdict.UNFINISHED, True, names(1, 2))
    assert (run.hosts(Role.BUMPED), run.marker.any_bump) == ((), marker.any_bump)


@pytest.mark.parametrize("stage", ["swapping", "stopped", "serving"])
@pytest.mark.parametrize("is_running", [False, True])
def test_bump_is_resumed_next_to_an_empty_control_plane(tmp_path: Path, stage: str, is_running: bool) -> None:
    """The bumped WAL no longer shows that the first node of kubeadm has bootstrapped since."""
    marker = decided(tmp_path, inventory(), emptied(0), emptied(1), restoring(stopped(2))).marker
    bumped = data(2, members(2), cluster=cluster_of(marker), revision=CLOCK + 500)
    swapping = {"data_entries": (f"{STAGING}.staged",), "data_aside": frozenset({f"{RECOVERY}-before-bump"})}
    survivor = {
        "swapping": forced(emptied(2, STOPPED, fenced=True), marker, **swapping),
        "stopped": forced(stopped(2, bumped, fenced=True), marker),
        "serving": forced(healthy(2, members(2), leader=2, cluster=cluster_of(marker)), marker),
    }[stage]
    first = kubeadm(serving(0, bare()) if is_running else stopped(0, bare(), marker=marker))
    found = decided(tmp_path, inventory(), first, emptied(1), survivor).current_diagnosis
    assert (found.verdict, found.acts, found.survivor) == (Verdict.UNFINISHED, True, name(2))
    assert (found.other_cluster, found.joiners) == (names(0), names(0, 1))


def test_join_rollback_does_not_bump_again(tmp_path: Path, marker: Marker) -> None:
    two = members(0, 1)
    rolling_back = replace(marker, way_back=two[1].hex_id)
    survivor = forced(stopped(0, data(0, two, cluster=cluster_of(marker), revision=CLOCK + 500)), rolling_back)
    run = decided(tmp_path, inventory(), survivor, emptied(1, STOPPED, marker=marker), emptied(2, STOPPED))
    assert (run.current_diagnosis.verdict, run.acts) == (Verdict.LOST, True)
    assert (run.hosts(Role.BUMPED), run.marker.any_bump) == ((), marker.any_bump)


def test_member_that_joined_after_the_bump_can_be_the_next_survivor(restore_marker: Marker) -> None:
    """Its data knows of no removal, unlike that of a member that joined after a plain forced start."""
    marker = restore_marker
    old = tuple(line_of(m.id + 16, m.peer_urls, learner=False) for m in members(*THREE))
    lost = replace(emptied(0), forced_by=replace(marker, members=old))
    joined = stopped(1, data(1, members(0, 1), cluster=cluster_of(marker), revision=CLOCK + 600))
    found = diagnose(inventory(lost=[2]), survey(lost, joined, unreachable(2)))
    assert (found.verdict, found.acts, found.survivor) == (Verdict.LOST, True, name(1))


@pytest.mark.parametrize(
    ("request_bytes", "expected"),
    [
        (b"\x0a\x10/registry/pods/a", True),
        (b"\x0a\x90\x01/kubernetes.io/" + b"a" * 129, True),
        (b"\x0a\x11/micro/registry/a", False),
        (b"\x0a\x01a\x12\x10/registry/pods/a", False),
    ],
)
def test_kubernetes_is_recognized_by_a_key(request_bytes: bytes, expected: bool) -> None:
    assert has_kubernetes_write(b"record" + request_bytes + bytes(64)) is expected


@pytest.mark.parametrize(
    ("file", "content", "expected"),
    [
        ("0.wal", b"\x12\x03PUT\x1a\x0a/0/version" + bytes(4096), "no"),
        ("0.wal", bytes(9) + b"\x12\x03PUT\x1a\x0a/1/network", "yes"),
        ("0.snap", b'{"Path":"/1","Children":{}}', "no"),
        ("0.snap", b'{"Path":"/2/users"}', "yes"),
    ],
)
def test_v2_data_is_found(tmp_path: Path, file: str, content: bytes, expected: str) -> None:
    (tmp_path / file).write_bytes(content)
    command = ["bash", "-c", v2_data_command(str(tmp_path), str(tmp_path))]
    assert subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip() == expected


def test_only_a_new_forced_start_with_a_sandbox_is_made_on_the_copy(tmp_path: Path, marker: Marker) -> None:
    already_forced = forced(healthy(0, ALONE), marker)
    for survivor, expected in ((current(stopped(0)), names(0)), (restoring(stopped(0)), ()), (already_forced, ())):
        run = decided(tmp_path, inventory(), survivor, emptied(1), emptied(2))
        assert (run.hosts(Role.BUMPED), run.hosts(Role.FORCED_ON_COPY)) == (names(0), expected)


def test_copy_from_before_the_point_of_no_return_is_made_again(tmp_path: Path) -> None:
    sizes = {"data_used": 2 << 30, "data_free": 1 << 30, "backup_free": 9 << 30}
    fenced = stopped(0, fenced=True, marker=first_marker(tmp_path, current(stopped(0))))
    survivor = current(fenced, data_entries=("member", f"{STAGING}.staged"), **sizes)
    run = decided(tmp_path, inventory(), survivor, emptied(1), emptied(2))
    assert run.hosts(Role.FORCED_ON_COPY) == names(0)
    assert check_host(survivor, run.inventory.backup.directory, survivor=name(0)) == []
    assert [type(one).__name__ for one in operations.bump.discard_unused(survivor)] == ["DiscardRestored"]
