"""Raise the Raft index of staged data above the index in any client's token. See `etcd.storage.index_jump`.

Invariant: only data that etcd has not served yet is edited. If that is interrupted, the caller stages it again.
"""

import base64
from collections.abc import Callable
from dataclasses import dataclass

from requorum.common.shell import call, shell_script
from requorum.etcd.bump import MARGIN
from requorum.etcd.storage import index_jump
from requorum.etcd.storage.backend import serve
from requorum.etcd.storage.bolt_reader import Range
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.index_jump import Reading
from requorum.etcd.storage.raft_snapshot import file_name
from requorum.etcd.storage.wal.log import LogEnd


class OutdatedSnapshotError(DataError):
    """The member's newest Raft snapshot lacks entries that only such a snapshot can keep."""


@dataclass(frozen=True)
class StagedData:
    """A member's files on a host or in a pod."""

    snap_dir: str
    wal_dir: str
    run: Callable[[str], str]
    """Runs shell code there, and returns its output, which it must not record. It raises if the code fails."""

    def call(self, *commands: str) -> str:
        return self.run(shell_script("run/raft_index.sh") + " &&\n".join(commands))

    def read[Value](self, path: str, reader: Reading[Value]) -> Value:
        def fetch(wanted: list[Range]) -> list[bytes]:
            output = self.call(*(call("print_encoded_range", path, offset, size) for offset, size in wanted))
            return [base64.b64decode(line.removeprefix(":")) for line in output.splitlines()]

        return serve(reader, fetch)


def choose_index(bumped_revision: int, last_index: int) -> int:
    """Return the index at which the log continues.

    Args:
        bumped_revision: The revision after a bump, even if none is made. It follows the time, faster than any log grows.
        last_index: The last entry that the data includes.
    """
    return max(bumped_revision, last_index + MARGIN)


def raise_index(data: StagedData, index: int, *, known_end: LogEnd | None = None, committed: int = 0) -> None:
    """Make the log continue after this index. Raises DataError, and whatever `data.run` raises.

    Args:
        known_end: An earlier end of the WAL, which saves reading the records before it.
        committed: The last entry that may have a client's write. A v2 write is kept only by a Raft snapshot.
    """
    size, snapshot_name, segment = data.call(call("list_newest_raft_files", data.snap_dir, data.wal_dir)).split()
    old_path = f"{data.snap_dir}/{snapshot_name}"
    wal_path = f"{data.wal_dir}/{segment}"
    database = f"{data.snap_dir}/db"
    snapshot = data.read(old_path, index_jump.read_raft_snapshot(int(size)))
    end = data.read(wal_path, index_jump.read_wal_end(segment, known_end))
    if snapshot.index < max(committed, end.last_conf_change):
        raise OutdatedSnapshotError(f"its newest Raft snapshot ends at entry {snapshot.index}")
    index_offset = data.read(database, index_jump.locate_consistent_index())

    moved = index_jump.move_snapshot(snapshot, index, end.term)
    kept_bytes = len(snapshot.v2_store)
    data.call(
        call(
            "write_raft_snapshot",
            old_path,
            snapshot.v2_offset,
            kept_bytes,
            f"{data.snap_dir}/{file_name(end.term, index)}",
            len(moved.head) + kept_bytes + len(moved.tail),
            _encode(moved.head),
            _encode(moved.tail),
        ),
        call("overwrite_file_range", wal_path, end.offset, _encode(index_jump.encode_jump(end, snapshot, index))),
        call("overwrite_file_range", database, index_offset, _encode(index.to_bytes(8, "big"))),
    )


def _encode(content: bytes) -> str:
    return base64.b64encode(content).decode()
