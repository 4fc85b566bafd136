"""The changes of a restore at each of its stages, their effect on a plan, and their rollback."""

from collections.abc import Iterable
from dataclasses import replace
from pathlib import PurePosixPath

import pytest

from requorum.api import operations
from requorum.hosts.changes.data_dir import CreateDataDir, MoveAside, MoveBack
from requorum.hosts.changes.files import RemoveFile
from requorum.hosts.diagnosis.restores import as_record
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import FORCED_PATH
from requorum.hosts.facts.restore import STAGING_PREFIX, Stage, stage_of
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures.abort.rules import plan_rollback, rollback_actions
from requorum.hosts.procedures.restore.changes import CommitRestore, DiscardRestored, InstallRestored, StageRestore
from requorum.run.change import Change
from tests.unit.builders import (
    STOPPED,
    conf,
    emptied,
    inventory,
    leaderless,
    machine,
    name,
    process,
    recovery_marker,
    survey,
)
from tests.unit.hosts.procedures.restore.restores import ALL, CORRUPT, RECOVERY, SNAPSHOT, marker_of

BACKUPS, MARKER = PurePosixPath("/backup"), marker_of(ALL)


def at(stage: Stage, n: int = 0) -> HostFacts:
    """Return a fenced host at a stage. From `INSTALLED` on, its old data is moved aside."""
    aside = frozenset({RECOVERY} if stage in (Stage.INSTALLED, Stage.STARTED) else ())
    disk = machine(n, data_entries=("member", f"{STAGING_PREFIX}{RECOVERY}.{stage.value}"), data_aside=aside)
    return replace(emptied(n, STOPPED, fenced=True), machine=disk, marker=marker_for(leaderless(n), MARKER))


def kinds(changes: Iterable[Change]) -> list[type]:
    return [type(change) for change in changes]


@pytest.mark.parametrize(("version", "program"), [("3.2.21", "etcdctl"), ("3.4.23", "etcdctl"), ("3.6.1", "etcdutl")])
def test_staging_creates_a_missing_directory_and_passes_the_options(version: str, program: str) -> None:
    host = replace(emptied(0), machine=machine(0, has_wal=False, data_exists=False, etcd_version=version))
    copy = replace(SNAPSHOT, has_checksum=False)
    changes = operations.restore.stage(host, RECOVERY, replace(ALL, bump=7), copy, BACKUPS)
    assert kinds(changes) == [CreateDataDir, StageRestore]
    assert changes[1].describe().startswith(f"{program} snapshot restore {SNAPSHOT.path_in(BACKUPS)} --name m0 ")
    assert "-token token --bump-revision 7 --mark-compacted --skip-hash-check --data-dir" in changes[1].describe()


def test_restored_data_is_not_moved_aside_by_a_resumed_run() -> None:
    assert kinds(operations.restore.install(at(Stage.STAGED), RECOVERY)) == [MoveAside, InstallRestored]
    assert kinds(operations.restore.install(at(Stage.INSTALLED), RECOVERY)) == [InstallRestored]


@pytest.mark.parametrize(
    ("setting", "moved_to"),
    [("/wal", "/wal"), ("/var/lib/etcd/log", "/var/lib/etcd/log"), ("/var/lib/etcd/member/wal", "")],
)
def test_the_wal_is_moved_to_where_etcd_reads_it(setting: str, moved_to: str) -> None:
    assert operations.restore.separate_wal_dir(replace(emptied(0), conf=conf(0, ETCD_WAL_DIR=setting))) == moved_to


def test_a_plan_ends_with_a_serving_member_that_cannot_bootstrap() -> None:
    host = replace(emptied(0, STOPPED, fenced=True), forced_by=recovery_marker())
    start = operations.restore.start(host, RECOVERY, ALL, SNAPSHOT.size)
    assert isinstance(start[0], CommitRestore)  # before the fence is removed
    assert RemoveFile(host.name, FORCED_PATH) in start
    for change in [
        *operations.restore.stage(host, RECOVERY, ALL, SNAPSHOT, BACKUPS),
        *operations.restore.install(host, RECOVERY),
        *operations.restore.list_members(host, ALL),
        *start,
    ]:
        host = change.after(host)
    assert (stage_of(host, RECOVERY), host.has_data, host.unit.fenced) == (Stage.STARTED, True, False)
    assert [member.name for member in host.members] == ["m0", "m1", "m2"]
    assert host.conf.get("initial-cluster-state") == "existing"


def test_a_rollback_discards_the_restored_data_before_it_moves_the_old_data_back() -> None:
    assert kinds(operations.restore.roll_back(at(Stage.STAGED))) == [DiscardRestored]
    assert kinds(operations.restore.roll_back(at(Stage.INSTALLED))) == [DiscardRestored, MoveBack]
    assert rollback_actions(at(Stage.INSTALLED))[:2] == [
        "Remove the data that was restored from the snapshot.",
        "Move the data back.",
    ]


@pytest.mark.parametrize(
    ("last", "codes"),
    [
        (at(Stage.INSTALLED, 2), []),
        (at(Stage.STARTED, 2), ["abort-too-late"]),
        (replace(at(Stage.INSTALLED, 2), processes=(process(),)), ["abort-too-late"]),
        (replace(emptied(2, STOPPED), restored_by=as_record(MARKER)), ["abort-too-late"]),
    ],
    ids=["installed", "started", "started by hand", "finished"],
)
def test_an_abort_is_refused_once_any_host_may_have_started(last: HostFacts, codes: list[str]) -> None:
    plan = plan_rollback(inventory(), survey(at(Stage.INSTALLED, 0), at(Stage.INSTALLED, 1), last))
    assert [problem.code for problem in plan.problems] == codes


def test_an_abort_does_not_start_etcd_on_damaged_data() -> None:
    baselines = [marker_for(host, MARKER).found for host in (leaderless(0), replace(leaderless(0), data=CORRUPT))]
    assert [baseline and baseline.starts for baseline in baselines] == [True, False]


def test_the_upload_is_removed_by_the_name_under_which_it_was_written() -> None:
    removal = RemoveFile(name(0), str(SNAPSHOT.path_in(BACKUPS)))
    assert operations.restore.remove_upload(at(Stage.STARTED), BACKUPS) == [removal]
    assert operations.restore.remove_upload(replace(leaderless(0), marker=recovery_marker()), BACKUPS) == []
