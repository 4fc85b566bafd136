"""What a member's volume contains."""

from collections.abc import Iterable
from dataclasses import dataclass

from requorum.common.problems import Problem
from requorum.etcd.storage.backend import DbMember
from requorum.etcd.storage.keyless import Keyless
from requorum.etcd.storage.usage import Usage
from requorum.etcd.survival.records import Contents
from requorum.etcd.versions import capabilities
from requorum.remote.probes.disk import Room
from requorum.remote.probes.wal_times import WalTimes, parse_wal_times
from requorum.statefulset.facts.certificates import PodCertificates


@dataclass(frozen=True)
class Listing:
    """What a maintenance pod reports without sending any of etcd's files."""

    member_dir: str
    wal_dir: str
    """Both are where the old data is now, which may be where an unfinished rebuild has moved it."""
    room: Room
    work_room: Room
    """That of the pod's own temporary directory."""
    version: str
    staged: int = 0
    """The bytes of an interrupted restore, which the next attempt frees."""
    can_restore: bool = True
    stored_id: str | None = None
    """The content of Bitnami's `member_id`; None if there is no such file."""
    has_removal_log: bool = False
    """Bitnami's `member_removal.log` records a removal, so the start script will erase the data."""
    wal_times: WalTimes | None = None


def parse_listing(output: Iterable[str]) -> Listing:
    """Parse the output of `describe.sh`."""
    values = dict(line.partition("=")[::2] for line in output)
    return Listing(
        member_dir=values["member"],
        wal_dir=values["wal"],
        room=_parse_room(values["room"]),
        work_room=_parse_room(values["work_room"]),
        version=values["version"],
        staged=int(values.get("staged_kib", 0)) << 10,
        can_restore="etcdutl" in values or not capabilities(values["version"]).needs_etcdutl,
        stored_id=values.get("member_id"),
        has_removal_log="removal_log" in values,
        wal_times=parse_wal_times(values.get("wal_times", "")),
    )


def _parse_room(text: str) -> Room:
    free_blocks, block_size, inodes, free_inodes = map(int, text.split())
    return Room.from_counts(free_blocks * block_size, inodes, free_inodes)


@dataclass(frozen=True)
class NearbyData:
    """etcd's data in another directory of a member's claim."""

    place: str
    label: str
    """The name under which the inspector compares it."""
    highest_revision: int
    """0 if it is unknown."""
    wal_end: int = 0
    """See `Volume.wal_end`."""
    last_keyless: Keyless | None = None
    """See `Volume.last_keyless`."""
    members: tuple[DbMember, ...] = ()

    @property
    def reach(self) -> Contents:
        return Contents(self.highest_revision, self.last_keyless)

    def describe(self) -> str:
        if self.highest_revision:
            return f"{self.place} (revision {self.highest_revision})"
        if self.wal_end:
            return f"{self.place} (no readable database, but a whole WAL up to entry {self.wal_end})"
        return f"{self.place} (revision unknown)"


@dataclass(frozen=True)
class Volume:
    listing: Listing | None = None
    """None if the claim does not exist yet, or if there is an `obstacle`."""
    obstacle: Problem | None = None
    """Why the volume could not be read."""
    has_writes: bool = False
    """It has, or may have, something that a client wrote."""
    damage: tuple[str, ...] = ()
    member_id: int = 0
    """0 without a WAL."""
    cluster_id: int = 0
    revision: int = 0
    """That of the database; 0 if it is unreadable."""
    key_count: int | None = None
    unapplied_writes: int = 0
    last: tuple[int, int] = (0, 0)
    """The term and index of the newest entry."""
    wal_end: int = 0
    """The index of the WAL's last entry; 0 unless all of the WAL is readable."""
    members: tuple[DbMember, ...] = ()
    is_changing_members: bool = False
    """The WAL ends with a change of the member list that may not be committed."""
    size: int = 0
    live_size: int = 0
    """The estimated size after a compaction and a defragmentation."""
    alarms: frozenset[str] = frozenset()
    usage: Usage | None = None
    certificates: PodCertificates | None = None
    """Those with which the member would start."""
    nearby: tuple[NearbyData, ...] = ()
    """Searched for only if the data directory has no writes."""
    keyless: Keyless | None = None
    """The users, roles and leases of the database; None if they cannot be read."""
    last_keyless: Keyless | None = None
    """The same after the readable entries of the WAL."""
    committed: int = 0
    """The last index that the WAL shows to be committed."""

    @property
    def highest_revision(self) -> int:
        """The highest revision that its writes can reach; 0 if that is unknown."""
        return self.revision + self.unapplied_writes if self.revision else 0

    @property
    def stored(self) -> Contents:
        return Contents(self.revision, self.keyless)

    @property
    def reach(self) -> Contents:
        return Contents(self.highest_revision, self.last_keyless)

    @property
    def extent(self) -> tuple[int, int]:
        """Orders the volumes of one history. At the same revision, later entries may change users, roles or leases."""
        return self.highest_revision, self.last[1]

    @property
    def leftover(self) -> str:
        """How one of Bitnami's files breaks the next start, as a sentence; empty if none does."""
        if self.listing is None:
            return ""
        if self.listing.has_removal_log:
            return "member_removal.log makes its start script erase the data."
        if self.listing.stored_id not in (None, f"{self.member_id:x}"):
            return "The file member_id does not have the ID of its member."
        return ""
