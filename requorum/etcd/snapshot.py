"""The snapshot that `--restore` names, as a value."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import PurePosixPath

UPLOAD_PREFIX = "etcd-restore-"
"""Begins the name of a snapshot that was put in a host's backup directory for a restore."""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A verified snapshot, or a copy of a member's database, and what it contains."""

    label: str
    """How messages refer to it: its path, or `HOST:PATH`. For a backup, the file that was chosen in it."""
    size: int
    """In bytes, with the appended checksum."""
    sha256: str
    """Of the whole file."""
    revision: int
    """The revision that etcd reports once it has loaded the file, without a bump."""
    key_count: int
    """The keys that exist at that revision."""
    has_checksum: bool = True
    """It ends with the SHA-256 that `snapshot save` appends. Otherwise `snapshot restore` needs `--skip-hash-check`."""
    taken_at: float | None = None
    """Unix time, from a backup's records; None if it is unknown. A snapshot does not contain its time."""
    is_kubernetes: bool = False
    auth_enabled: bool = False
    etcd_version: str = ""
    """The major and minor version of the cluster that wrote it, such as `3.5`; empty if it is unknown."""
    v2_keys: int | None = None
    """How many v2 keys the backup has next to the snapshot; None if it is unknown. A restore loses them."""
    consistent_index: int = 0
    """The last Raft index that was applied to it."""
    member_ids: frozenset[int] = frozenset()
    """The members that it lists, including removed ones."""
    records_hash: int = 0
    """What `etcdctl endpoint hashkv` reports for a member that was restored from it."""
    live_hash: int = 0
    """The same for only the newest record of each key, which is what a compaction leaves."""
    last_record: int = 0
    """The revision to which a bump is added. After a compaction at a deletion it is below `revision`."""
    origin_host: str = ""
    """For `HOST:PATH`, the host's name in the inventory."""
    origin_path: str = ""
    """For `HOST:PATH`, the path on that host; empty if that file is packed."""
    local_path: str = ""
    """The file on the control node: the operator's own, or a temporary copy. It is only read."""
    notes: tuple[str, ...] = ()
    """What the operator should know, in full sentences: which file of a backup was chosen, or that it has no checksum."""
    modified_at: float | None = None
    """The file's modification time. A copy has a new one, so the snapshot may be much older."""

    def path_in(self, backup_directory: PurePosixPath) -> PurePosixPath:
        """Return where a host has the file during a restore. A file of this name is complete and has been verified."""
        return backup_directory / f"{UPLOAD_PREFIX}{self.sha256[:16]}.db"
