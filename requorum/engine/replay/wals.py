"""Find and fetch the WALs on the hosts, and combine them into the cluster's log. Changes nothing."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import PurePosixPath

from requorum.backups.snapshot_file import SnapshotError
from requorum.engine.survey import wal_cache
from requorum.etcd.storage.ancestry import has_writes
from requorum.etcd.storage.backend import read_db
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.wal.log import NAME
from requorum.etcd.storage.wal.remains import Remains, read_remains
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.facts.host import HostFacts
from requorum.facts.state import wal_files
from requorum.facts.state.database import read_database
from requorum.parsing.utf8 import printable
from requorum.problems import Problem
from requorum.remote import LocalDiskFullError, Remote, RemoteError, harmless

_OLD_COPIES = 6
"""How many old copies of a WAL are read on each host, newest first."""
_STRETCHES = 20
"""How many stretches are used at each end of a WAL that is damaged in more places than that."""


@dataclass(eq=False)
class Wal:
    """A directory with WAL segments."""

    facts: HostFacts
    path: str
    segments: dict[str, float] = field(default_factory=dict)
    """The modification time of each, by name."""
    fetched: int = 0
    """How many of the newest segments `remains` covers."""
    remains: Remains = field(default_factory=Remains)

    @property
    def label(self) -> str:
        """How messages refer to it."""
        return f"{self.facts.name}:{printable(self.path)}"

    @property
    def is_current(self) -> bool:
        """Whether it is the member's own WAL, and not an old copy."""
        return self.path == posixpath.normpath(self.facts.conf.wal_dir)

    @property
    def last_index(self) -> int:
        """The last entry that it is known to have had."""
        return max([self.remains.known_index, *(one.last for one in self.remains.stretches)])

    @property
    def is_in_member_directory(self) -> bool:
        """Whether it is in the member's data or WAL directory, where a recovery also puts what it moves aside."""
        return any(map(PurePosixPath(self.path).is_relative_to, (self.facts.conf.data_dir, self.facts.conf.wal_dir)))

    @property
    def modified(self) -> float:
        """When it was last written to."""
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
        return max([0, *(one.last for one in self.current[:1]), *(wal.remains.known_index for wal in self.members)])


class Wals:
    """The WALs of some hosts. Their copies stay open until `cleanup` is closed.

    Args:
        given_ids: The members of the snapshot that the operator named. Their WALs are used even if they ran elsewhere.
    """

    def __init__(
        self,
        remotes: Mapping[str, Remote],
        hosts: Sequence[HostFacts],
        backups: str,
        cleanup: ExitStack,
        given_ids: frozenset[int],
    ) -> None:
        self._remotes, self._hosts, self._backups, self._cleanup = remotes, hosts, backups, cleanup
        self._given_ids = given_ids

    def read(self, since: float = 0, *, with_old: bool = False) -> ClusterLog:
        """Return the log from at least one segment before an index on. Raises SnapshotError and LocalDiskFullError."""
        wals = [wal for wal in self._found if wal.is_current or with_old]
        with ThreadPoolExecutor(max_workers=len(self._hosts) or 1) as pool:
            list(pool.map(lambda wal: self._fetch(wal, since), wals))
        wals = [wal for wal in wals if not _is_unwritten(wal.remains) and self._is_of_this_cluster(wal)]
        log = ClusterLog()
        for wal in sorted((wal for wal in wals if wal.is_current), key=_authority, reverse=True):
            is_stranger = any(_contradict(wal.remains, other.remains) for other in log.members)
            (log.strangers if is_stranger else log.members).append(wal)
        for stretch in _latest_first(log.members):
            if not _absorb(log.current, stretch):
                log.current.append(stretch)
        for stretch in _latest_first([wal for wal in wals if not wal.is_current]):
            if not _absorb(log.current, stretch) and not _absorb(log.former, stretch):
                log.former.append(stretch)
        log.former.sort(key=lambda one: max(wal.modified for wal in self.holders_of(one)), reverse=True)
        return log

    def holders_of(self, stretch: Stretch) -> list[Wal]:
        """Return the WALs that have some of a stretch's entries."""
        return [wal for wal in self._found if wal.label in stretch.holders]

    def _is_of_this_cluster(self, wal: Wal) -> bool:
        """Return whether a fetched WAL is this cluster's, now or before a restore. Clusters may share a backup directory."""
        cluster_ids = {one.remains.cluster_id for one in self._found if one.is_in_member_directory} - {0}
        if wal.is_in_member_directory or wal.remains.cluster_id in cluster_ids:
            return True
        urls = {url for facts in self._hosts for url in facts.conf.peer_urls}
        for stretch in wal.remains.stretches:
            if stretch.node_ids & self._given_ids or any(urls.intersection(one.peer_urls) for one in stretch.changes):
                return True
        with suppress(DataError, RemoteError):  # etcd may have removed the segments that name the members
            db = read_database(self._remotes[wal.facts.name], f"{posixpath.dirname(wal.path)}/snap", read_db())
            return any(urls.intersection(member.peer_urls) for member in db.members)
        return False

    @cached_property
    def _found(self) -> list[Wal]:
        with ThreadPoolExecutor(max_workers=len(self._hosts) or 1) as pool:
            return [wal for wals in pool.map(self._list, self._hosts) for wal in wals]

    def _list(self, facts: HostFacts) -> list[Wal]:
        command = wal_files.list_command(facts.conf.wal_dir, [facts.conf.data_dir, facts.conf.wal_dir, self._backups])
        try:
            result = self._remotes[facts.name].run(harmless(command), seconds=60)
        except RemoteError as error:
            raise unfetched(facts.name, facts.conf.wal_dir, error.found) from None
        if result.exit != 0:
            raise unfetched(facts.name, facts.conf.wal_dir, result.stderr)
        found: dict[str, Wal] = {}
        for line in result.stdout.split("\n"):
            modified, _, file = line.partition(" ")
            path, name = posixpath.split(posixpath.normpath(file))
            if NAME.fullmatch(name):
                found.setdefault(path, Wal(facts, path)).segments[name] = float(modified)
        return sorted(found.values(), key=lambda wal: (wal.is_current, wal.modified), reverse=True)[: _OLD_COPIES + 1]

    def _fetch(self, wal: Wal, since: float) -> None:
        later = sum(int(name[17:33], 16) > since for name in wal.segments)
        count = min(len(wal.segments), later + 2)
        if count <= wal.fetched:
            return
        remote, size = self._remotes[wal.facts.name], (count - 1) * wal_cache.SEGMENT_BYTES
        asked = count + (count == len(wal.segments))  # etcd may have begun another segment since they were listed
        try:
            copy = wal_cache.segments(remote, wal.path, asked, size, is_private=True)
            segments, _ = self._cleanup.enter_context(copy)
        except LocalDiskFullError:
            raise
        except RemoteError as error:
            if wal.is_current:
                raise unfetched(remote.name, wal.path, error.found) from None
            segments = []
        remains = read_remains(wal.label, segments)
        stretches = list(remains.stretches)
        del stretches[_STRETCHES:-_STRETCHES]
        if wal.is_current and any(facts.api.linear for facts in self._hosts):
            # The leader still decides about uncommitted entries. The commit index on disk lags behind the reported one.
            reported = wal.facts.api.status.raft_index if wal.facts.api.status else 0
            stretches = [one.between(0, max(one.commit, reported)) for one in stretches]
        wal.fetched, wal.remains = count, replace(remains, stretches=tuple(filter(None, stretches)))


def unfetched(host: str, path: str, reason: str) -> SnapshotError:
    """Return the error for a member's file that may be intact, but could not be transferred."""
    summary = f"{path} cannot be fetched, and it may have the newest writes: {reason.strip()}"
    remedy = "Check the connection and the disk (dmesg), then rerun. If a file stays unreadable, move it elsewhere."
    return SnapshotError(Problem("member-files-unreadable", host, summary, remedy))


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


def _authority(wal: Wal) -> tuple[bool, bool, tuple[int, int]]:
    """Order WALs that may contradict each other. A cluster that Requorum restored or forced has replaced the other."""
    is_recovered = wal.facts.restored_by is not None or wal.facts.forced_by is not None
    return wal.facts.api.linear, is_recovered, max(map(_position, wal.remains.stretches), default=(0, 0))


def _contradict(one: Remains, other: Remains) -> bool:
    if len({one.cluster_id, other.cluster_id} - {0}) > 1:
        return True
    return any(ours.agrees_with(theirs) is False for ours in one.stretches for theirs in other.stretches)


def _latest_first(wals: Sequence[Wal]) -> list[Stretch]:
    stretches = (one for wal in wals for one in wal.remains.stretches)
    return sorted(stretches, key=lambda one: (_position(one), len(one)), reverse=True)


def _absorb(known: list[Stretch], stretch: Stretch) -> bool:
    """Merge a stretch into a known one that continues it. Return whether there was one."""
    for number, one in enumerate(known):
        if _position(stretch) <= _position(one) and one.agrees_with(stretch):
            known[number] = one.extended_by(stretch)
            return True
    return False
