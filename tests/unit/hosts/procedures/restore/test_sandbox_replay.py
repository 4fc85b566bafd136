"""The sandbox's WAL, and the refusals of a replay. tests/real_etcd/test_replay.py runs real etcd on it."""

import io
from pathlib import Path, PurePosixPath
from typing import cast

import pytest

from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.wal.log import Entry, LogReader
from requorum.etcd.storage.wal.sandbox_log import SEGMENT, write_sandbox_log
from requorum.hosts.procedures.restore.salvage.sandbox import HostSandbox, check_capacity
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.advice import RECOVERY, Advice
from requorum.remote import Remote
from requorum.remote.probes.disk import Room
from tests.unit.builders import facts

PUT, V2_PUT, ADD_MEMBER_9 = b"\x22\x03\x0a\x01k", b"\x12\x03PUT\x1a\x02/k", b"\x10\x00\x18\x09"
BACKUP, GB = PurePosixPath("/backup"), 10**9


def test_only_v3_requests_reach_the_sandbox_and_all_are_committed() -> None:
    file = io.BytesIO()
    given = [Entry(70, 5, 0, b""), Entry(71, 5, 1, ADD_MEMBER_9), Entry(72, 5, 0, PUT), Entry(73, 6, 0, V2_PUT)]
    written = write_sandbox_log(file, given, is_restored=False)
    log, entries = LogReader(0).read([(SEGMENT, file.getvalue())])
    assert [one for one in entries if not one.type] == [Entry(3, 1, 0, PUT)]
    changes = [(one.kind, one.node_id == written.sandbox_id) for one in log.conf_changes]
    assert changes == [("add", False), ("add", True), ("remove", True)]
    assert (log.commit, log.last_index, written.last_index, written.member_ids) == (4, 4, 73, {9})


def test_a_gap_is_refused_before_the_host_is_used(tmp_path: Path) -> None:
    with pytest.raises(SnapshotError, match="expected the entry 2 of the WAL, found 3") as raised:
        HostSandbox(cast(Remote, None), facts(0), BACKUP, RECOVERY, "").replay(
            None, [Entry(1, 1, 0, PUT), Entry(3, 1, 0, PUT)], 3, tmp_path, None
        )
    assert raised.value.problem.code == "replay-failed"


@pytest.mark.parametrize(
    ("disk", "memory", "codes"),
    [(5 * GB, GB, []), (5 * GB, -1, []), (4 * GB, GB, ["replay-no-space"]), (5 * GB, GB // 2, ["replay-no-memory"])],
)
def test_the_host_needs_room_for_the_copies(disk: int, memory: int, codes: list[str]) -> None:
    assert [
        one.code for one in check_capacity("etcd-0", BACKUP, 2 * GB, GB // 10, disk=Room(disk), memory=memory)
    ] == codes


@pytest.mark.parametrize(("revision", "keys", "differs"), [(9, 4, False), (9, None, False), (8, 4, True), (9, 0, True)])
def test_the_result_must_equal_the_prediction(revision: int, keys: int | None, differs: bool) -> None:
    result = Snapshot("result", size=1, sha256="", revision=9, key_count=4)
    sandbox = HostSandbox(cast(Remote, None), facts(0), BACKUP, Advice(), "")
    assert [one.code for one in sandbox.check_result(result, revision, keys)] == ["replay-differs"] * differs
