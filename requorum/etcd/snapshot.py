"""The snapshot of a restore, as a value."""

import hashlib
from dataclasses import dataclass
from pathlib import PurePosixPath

from requorum.common.rescued import Rescued
from requorum.etcd.storage.patroni import PatroniCluster

UPLOAD_PREFIX = "etcd-restore-"
"""Begins the name of a snapshot that was put in a host's backup directory for a restore."""
LATEST = "latest"
"""The value of `--to-revision` that asks for every write that can be reached."""
RESCUE = "rescue"
"""Takes the place of that value if `--rescue` is given."""


@dataclass(frozen=True, slots=True)
class Replayed:
    """What the operator asked of a replay, and which files it uses. The field names are JSON keys in a marker."""

    to_revision: str = ""
    """The value of `--to-revision`; empty for a salvage that no option asked for."""
    restore: str = ""
    """The value of `--restore`; empty if Requorum chose the base."""
    restore_sha256: str = ""
    base: str = ""
    """Empty if the WAL begins with the first entry."""
    wal: str = ""
    """Empty if there was nothing to replay."""
    last_index: int = 0
    """The last Raft index that the result includes. Like `member_ids`, it refers to the original cluster.

    It is 0 if the revision was taken from the past of the base.
    """
    member_ids: tuple[int, ...] = ()
    losses: tuple[str, ...] = ()
    """What is or may be lost, in full sentences."""
    rescued: Rescued | None = None
    """Set if the keys come from a rescue. `base` then names the databases that it has read."""
    keys_hash: int = 0
    """For a rescue or a revision in the past of the base, the `live_hash` of the result."""

    @property
    def target(self) -> int | None:
        """The requested revision; None for the latest."""
        return int(self.to_revision) if self.to_revision.isdecimal() else None

    @property
    def sources(self) -> tuple[str, ...]:
        return tuple(f"{kind}: {label}" for kind, label in (("Base", self.base), ("WAL", self.wal)) if label)

    def is_same_request(self, other: Replayed | None) -> bool:
        """Return whether both ask for the same revision from the same snapshot, if any."""
        if self.to_revision == RESCUE and not (other and other.rescued):
            return False
        return other is not None and (self.target, self.restore_sha256) == (other.target, other.restore_sha256)

    def digest(self, revision: int) -> str:
        """Return a SHA-256 that is the same for each run of this replay."""
        if self.rescued:  # A serving member's index advances even without writes.
            content = (self.keys_hash, self.rescued.auth, self.member_ids, revision)
            return hashlib.sha256(repr(content).encode()).hexdigest()
        parts = (self.restore_sha256 or self.base, self.member_ids, self.last_index or self.keys_hash, revision)
        return hashlib.sha256(repr(parts).encode()).hexdigest()


def upload_path(backup_directory: PurePosixPath, sha256: str) -> PurePosixPath:
    return backup_directory / f"{UPLOAD_PREFIX}{sha256[:16]}.db"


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
    patroni: tuple[PatroniCluster, ...] = ()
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
    replayed: Replayed | None = None
    """Set if Requorum makes the snapshot from a base and a WAL."""
    highest_revision: int = 0
    """The highest revision that clients may have seen, according to the files that were read for a replay."""
    has_later_auth: bool = False
    """Those files, or a serving member, show that authentication was enabled later than this snapshot."""
    later_wal: str = ""
    """A WAL with later writes, which a plain restore drops."""
    alternative: str = ""
    """If there is a choice between a rescue and intact data, the one that was not taken, with its command."""
    uncertain_file: str = ""
    """Where this run has listed the uncertain keys of a rescue."""
    is_openshift: bool = False
    is_k3s: bool = False
    """It is the data of k3s or RKE2."""
    names_hash: int = 0
    """The sum of a hash of each key's name, with which a trial shows that etcd has loaded the same ones."""

    def path_in(self, backup_directory: PurePosixPath) -> PurePosixPath:
        """Return where a host has the file during a restore. A file of this name is complete and has been verified."""
        return upload_path(backup_directory, self.sha256)
