"""Combine the members' WALs into the cluster's log. Changes nothing."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from requorum.common.threads import map_concurrently
from requorum.etcd.storage.ancestry import has_writes
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.wal.decode import Content
from requorum.etcd.storage.wal.remains import Remains, read_remains
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.offline.salvage.bases import Member

_STRETCHES = 20
"""How many stretches are used at each end of a WAL that is damaged in more places than that."""


@dataclass(eq=False)
class Wal:
    member: Member
    path: str
    label: str
    """How messages refer to it."""
    snap_label: str
    """The directory of the databases that belong to it, as their labels have it."""
    is_current: bool = True
    """It is the member's own WAL, and not an old copy."""
    segments: dict[str, float] = field(default_factory=dict)
    """The modification time of each, by name."""
    others: set[str] = field(default_factory=set)
    """The names of other files in the directory."""
    fetched: int = 0
    """How many of the newest segments `remains` covers."""
    remains: Remains = field(default_factory=Remains)

    @property
    def last_index(self) -> int:
        """The last entry that it is known to have had."""
        return max([self.remains.known_index, *(stretch.last for stretch in self.remains.stretches)])

    @property
    def modified(self) -> float:
        return max(self.segments.values())


@dataclass
class ClusterLog:
    """What the WALs contain together."""

    current: list[Stretch] = field(default_factory=list)
    """The members' history, latest first."""
    former: list[Stretch] = field(default_factory=list)
    """What only old copies have, the most recently written first."""
    members: list[Wal] = field(default_factory=list)
    """The WALs of the members that share the current history."""
    strangers: list[Wal] = field(default_factory=list)
    """The WALs of members that contradict it."""

    @property
    def last_index(self) -> int:
        """The last entry that is known to have existed, whether or not it can be read."""
        return max(
            [0, *(stretch.last for stretch in self.current[:1]), *(wal.remains.known_index for wal in self.members)]
        )


class Wals(ABC):
    def __init__(self, members: Sequence[Member], preferred: str = "") -> None:
        """If the WALs contradict each other and no member serves, the history of the `preferred` member is current."""
        self._members = members
        self._preferred = preferred
        self.strangers: set[Member] = set()
        """The members whose history was not chosen."""

    def read(self, since: float = 0, *, with_old: bool = False) -> ClusterLog:
        """Return the log from at least one segment before an index on. Raises SnapshotError and LocalDiskFullError."""
        wals = [wal for wal in self._listed if wal.is_current or with_old]
        map_concurrently(lambda wal: self._fetch(wal, since), wals)
        wals = [wal for wal in wals if not _is_unwritten(wal.remains) and self._is_of_this_cluster(wal)]
        log = ClusterLog()
        for wal in sorted((wal for wal in wals if wal.is_current), key=self._authority, reverse=True):
            is_stranger = any(_contradict(wal.remains, other.remains) for other in log.members)
            (log.strangers if is_stranger or wal.member in self.strangers else log.members).append(wal)
        for stretch in _latest_first(log.members):
            if not _absorb(log.current, stretch):
                log.current.append(stretch)
        for stretch in _latest_first([wal for wal in wals if not wal.is_current]):
            if not _absorb(log.current, stretch) and not _absorb(log.former, stretch):
                log.former.append(stretch)
        log.former.sort(key=lambda stretch: max(wal.modified for wal in self.holders_of(stretch)), reverse=True)
        return log

    def holders_of(self, stretch: Stretch) -> list[Wal]:
        return [wal for wal in self._listed if wal.label in stretch.holders]

    @property
    @abstractmethod
    def _listed(self) -> list[Wal]:
        """The directories, with the names of their segments."""

    @abstractmethod
    def _open(self, wal: Wal, count: int) -> Sequence[tuple[str, Content]]:
        """Return the names and contents of the newest `count` segments, in order."""

    def _authority(self, wal: Wal) -> tuple[bool, bool, bool, tuple[int, int]]:
        """Order WALs that may contradict each other. A cluster that Requorum restored or forced has replaced the other."""
        member = wal.member
        position = max(map(_position, wal.remains.stretches), default=(0, 0))
        return member.is_serving, member.name == self._preferred, member.is_recovered, position

    def _is_of_this_cluster(self, wal: Wal) -> bool:
        return True

    def _fetch(self, wal: Wal, since: float) -> None:
        later = sum(int(name[17:33], 16) > since for name in wal.segments)
        count = min(len(wal.segments), later + 2)
        if count <= wal.fetched:
            return
        remains = read_remains(wal.label, self._open(wal, count), wal.others)
        stretches = list(remains.stretches)
        del stretches[_STRETCHES:-_STRETCHES]
        if wal.is_current and any(member.is_serving for member in self._members):
            # The leader still decides about uncommitted entries. The commit index on disk lags behind the reported one.
            stretches = [stretch.between(0, max(stretch.commit, wal.member.raft_index)) for stretch in stretches]
        wal.fetched, wal.remains = count, replace(remains, stretches=tuple(filter(None, stretches)))


def _is_unwritten(remains: Remains) -> bool:
    """Return whether a WAL is that of a new, empty cluster, which etcd creates if it starts without one."""
    if remains.damage or len(remains.stretches) != 1:
        return False
    [stretch] = remains.stretches
    with suppress(DataError):
        return stretch.needs_no_base and remains.known_index <= stretch.last and not has_writes(stretch)
    return False


def _position(stretch: Stretch) -> tuple[int, int]:
    """Return the term and index of the last entry, by which Raft orders logs."""
    return stretch.term_at(stretch.last), stretch.last


def _contradict(remains: Remains, other: Remains) -> bool:
    if len({remains.cluster_id, other.cluster_id} - {0}) > 1:
        return True
    return any(ours.agrees_with(theirs) is False for ours in remains.stretches for theirs in other.stretches)


def _latest_first(wals: Sequence[Wal]) -> list[Stretch]:
    stretches = (stretch for wal in wals for stretch in wal.remains.stretches)
    return sorted(stretches, key=lambda stretch: (_position(stretch), len(stretch)), reverse=True)


def _absorb(known: list[Stretch], stretch: Stretch) -> bool:
    """Merge a stretch into a known one that continues it. Return whether there was one."""
    for number, candidate in enumerate(known):
        if _position(stretch) <= _position(candidate) and candidate.agrees_with(stretch):
            known[number] = candidate.extended_by(stretch)
            return True
    return False
