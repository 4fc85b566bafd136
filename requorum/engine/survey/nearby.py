"""Read the etcd data near a member's data directory, and compare it with the members' own. Changes nothing.

Invariant: a copy is passed over only if it is known to be another etcd's, or to contain no write that every member lacks.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import islice
from pathlib import PurePosixPath
from urllib.parse import urlsplit

from requorum.diagnosis.assessment.histories import has_history
from requorum.diagnosis.assessment.origins import is_blank, revision_of
from requorum.diagnosis.hazards.misplaced_data import is_empty_host, lists_host
from requorum.engine.survey import wal_cache
from requorum.engine.survey.histories import have_common_record
from requorum.engine.survey.member_data import SEGMENTS, read_data, read_settled
from requorum.etcd.storage.backend import Db, read_db
from requorum.etcd.storage.bootstrap import EVERY
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.uncommitted import Tail, read_tail
from requorum.etcd.storage.wal.log import Entry
from requorum.facts.host import HostFacts
from requorum.facts.machine.nearby_data import ExtraWrites, NearbyData
from requorum.facts.state.database import read_database
from requorum.remote import LocalDiskFullError, Remote, RemoteError

_MAX_DECODED = 20_000
"""The most entries that are decoded to count writes. Any further entry counts as one."""


def read_nearby_data(remotes: Mapping[str, Remote], facts: HostFacts, reached: Sequence[HostFacts]) -> HostFacts:
    """Return a host's facts with `nearby_data` and `left_behind`, and without the directories that do not concern it.

    Data that was never written to is dropped: some packages start etcd when they are installed.
    """
    remote = remotes[facts.name]
    members = _choose_members(facts, reached)
    folders = []
    copies = []
    for folder in _list_folders(remote, facts):
        snap = _snap_of(folder)
        db = _read_db(remote, snap)
        shared = _find_sharing(remotes, remote, snap, db, members)
        is_old = isinstance(db, Db) and any(db.revision <= revision_of(m) for m in members if m.name in shared)
        if is_old and not is_empty_host(facts):  # The WAL of an ordinary old copy may be large.
            folders.append(folder)
            continue
        data = _read_copy(remote, folder, db)
        if data.unwritten or _is_of_other_cluster(facts, data, members):
            continue
        folders.append(folder)
        copy = NearbyData(folder, data, shared)
        if data.db is None and data.log is None:
            if _may_be_only_copy(facts, data, members):
                copy = replace(copy, extra=ExtraWrites(0))
        elif lists_host(facts, data) and not _was_replaced_by_restore(data, members):
            copy = replace(copy, extra=_find_extra_writes(remotes, remote, copy, members))
        copies.append(copy)
    return replace(
        facts,
        machine=replace(facts.machine, nearby_data=tuple(folders)),
        nearby_data=tuple(copies) if is_empty_host(facts) else (),
        left_behind=tuple(copy for copy in copies if copy.extra),
    )


def _choose_members(facts: HostFacts, reached: Sequence[HostFacts]) -> list[HostFacts]:
    """Return the hosts to compare a copy with. One healthy member speaks for all that have its cluster ID."""
    healthy = {}
    for member in sorted(reached, key=lambda member: (revision_of(member), member.name == facts.name)):
        if member.api.is_healthy:
            healthy[member.cluster_id] = member
    stopped = [member for member in reached if not member.api.is_healthy and has_history(member)]
    return [*healthy.values(), *stopped]


def _list_folders(remote: Remote, facts: HostFacts) -> list[str]:
    """Return the directories to read. An unused volume may be any application's, so its data must list this host."""
    folders = list(facts.machine.nearby_data)
    for folder in facts.machine.volume_data:
        if folder in folders:
            continue
        db = _read_db(remote, _snap_of(folder))
        if isinstance(db, Db):
            is_own = db.revision > 1 and lists_host(facts, DataDir(None, db, ""))
        else:
            is_own = lists_host(facts, _read_copy(remote, folder, db))
        if is_own:
            folders.append(folder)
    return [folder for folder in folders if not _is_neighbours(facts, folder)]


def _is_neighbours(facts: HostFacts, folder: str) -> bool:
    """Return whether the innermost data directory that contains a folder is that of another etcd."""
    directories = (facts.conf.data_dir, *facts.machine.neighbour_data)
    containing = filter(PurePosixPath(folder).is_relative_to, directories)
    return max(containing, key=len, default=facts.conf.data_dir) != facts.conf.data_dir


def _is_of_other_cluster(facts: HostFacts, data: DataDir, members: Sequence[HostFacts]) -> bool:
    """Return whether data shows that another cluster's member has written it, on another port of this host."""
    if lists_host(facts, data) or any(member.cluster_id == data.cluster_id for member in members):
        return False
    own = [urlsplit(url) for url in facts.conf.peer_urls]
    writers = [urlsplit(url) for member in data.members if member.id == data.node_id for url in member.peer_urls]
    is_here = any(writer.hostname == url.hostname for writer in writers for url in own)
    return is_here and not any(writer.port == url.port for writer in writers for url in own)


def _may_be_only_copy(facts: HostFacts, data: DataDir, members: Sequence[HostFacts]) -> bool:
    """Return whether a copy counts although nothing could be read of it. Damaged files are often left after a repair."""
    if data.unread and is_empty_host(facts):
        return True
    return all(is_blank(member) or (member.api.is_healthy and revision_of(member) <= 1) for member in members)


def _was_replaced_by_restore(data: DataDir, members: Sequence[HostFacts]) -> bool:
    """Return whether a restore or a salvage has made the serving cluster since, and has shown what that loses."""
    for member in members:
        for marker in (member.marker, member.restored_by):
            is_restored = marker and marker.restore and marker.restore.cluster_id == member.cluster_id
            if is_restored and data.cluster_id != member.cluster_id and (data.revision or 0) <= revision_of(member):
                return True
    return False


def _snap_of(folder: str) -> str:
    # If the folder is a WAL directory that is no longer configured, its database is next to it.
    return f"{folder.removesuffix('/wal')}/snap"


def _wal_of(folder: str) -> str:
    return f"{folder.removesuffix('/wal')}/wal"


def _read_db(remote: Remote, snap: str) -> Db | DataError | RemoteError:
    try:
        return read_database(remote, snap, read_db())
    except (DataError, RemoteError) as error:
        return error


def _read_copy(remote: Remote, folder: str, db: Db | DataError | RemoteError) -> DataDir:
    def read() -> DataDir:
        if isinstance(db, RemoteError):
            raise db
        return read_data(remote, _wal_of(folder), _snap_of(folder), db)

    data = read_settled(read, is_in_use=False)
    return replace(data, db=db) if isinstance(db, Db) else data  # The database counts even if the WAL was not fetched.


def _find_sharing(
    remotes: Mapping[str, Remote], remote: Remote, snap: str, db: Db | Exception, members: Sequence[HostFacts]
) -> frozenset[str]:
    """Return `NearbyData.shared`."""
    if not isinstance(db, Db):
        return frozenset()
    sharing = set()
    for member in members:
        if have_common_record((remote, snap), db.revision, (remotes[member.name], member.conf.snap_dir)):
            sharing.add(member.name)
    return frozenset(sharing)


def _find_extra_writes(
    remotes: Mapping[str, Remote], remote: Remote, copy: NearbyData, members: Sequence[HostFacts]
) -> ExtraWrites | None:
    """Return what a copy has beyond the member that lacks the least of it; None if a member has all of its writes."""
    if not members:
        return _count_writes(remote, copy, above=0, revision=1, has_diverged=False)
    lacking = []
    for member in members:
        extra = _compare(remote, copy, remotes[member.name], member)
        if extra is None:
            return None
        lacking.append(extra)
    return min(lacking, key=lambda extra: extra.count)


def _compare(remote: Remote, copy: NearbyData, member_remote: Remote, member: HostFacts) -> ExtraWrites | None:
    """Return the writes of a copy that one member lacks; None if there are none."""
    data = copy.data
    is_shared = member.name in copy.shared
    if None not in (data.cluster_id, member.cluster_id) and data.cluster_id != member.cluster_id:
        if is_shared:  # The member was restored from a snapshot of this data.
            return _count_writes(remote, copy, data.last_committed, revision_of(member), has_diverged=False)
        return _count_writes(remote, copy, above=0, revision=1, has_diverged=True)
    own = member.on_disk or _read_wal(member_remote, member)
    if first := _find_first_difference(remote, copy, member_remote, member, own):
        if first > data.last_committed:  # A leader has replaced entries that were never acknowledged.
            return None
        return _count_writes(remote, copy, above=first - 1, revision=0, has_diverged=True)
    if data.db and not is_shared:
        other = (member_remote, member.conf.snap_dir)
        if have_common_record((remote, _snap_of(copy.folder)), data.db.revision, other) is False:
            return _count_writes(remote, copy, above=0, revision=1, has_diverged=True)
    applied = member.api.status.raft_index if member.api.status else own.last_committed
    end = max(applied, own.log.last_index if own.log else 0)
    revision = revision_of(member)
    if data.log and not member.api.is_healthy and data.log.last_index <= end:  # Its WAL may be ahead of its database.
        revision += end - (own.consistent_index or 0)
    return _count_writes(remote, copy, end, revision, has_diverged=False)


def _read_wal(remote: Remote, member: HostFacts) -> DataDir:
    """Return a healthy member's WAL. Its database may change too often to be read."""
    conf = member.conf
    return read_settled(lambda: read_data(remote, conf.wal_dir, conf.snap_dir, DataError("in use")), is_in_use=False)


def _find_first_difference(
    remote: Remote, copy: NearbyData, member_remote: Remote, member: HostFacts, own: DataDir
) -> int:
    """Return the first index at which a copy's WAL and the member's have different entries; 0 if none is known."""
    samples = copy.data.samples
    if copy.data.log is None or own.log is None:
        return 0
    above = max(copy.data.log.first_index or 1, own.log.first_index or 1) - 1
    differing = 0
    for index in sorted(samples.keys() & own.samples.keys()):
        if samples[index] != own.samples[index]:
            differing = index
            break
        above = index
    # The samples leave at most `EVERY` entries in doubt.
    copied = _read_entries(remote, _wal_of(copy.folder), above)
    kept = _read_entries(member_remote, member.conf.wal_dir, above)
    for index in sorted(copied.keys() & kept.keys()):
        if copied[index] != kept[index]:
            return index
    return differing


def _read_entries(remote: Remote, wal: str, above: int) -> dict[int, Entry]:
    """Return the entries between one sample and the next, by index; none if they cannot be read."""
    try:
        with wal_cache.segments(remote, wal, SEGMENTS) as (segments, scan):
            _, entries = scan.read(segments, above)
            return {entry.index: replace(entry, data=bytes(entry.data)) for entry in islice(entries, EVERY)}
    except LocalDiskFullError:
        raise
    except (DataError, RemoteError):
        return {}


def _count_writes(
    remote: Remote, copy: NearbyData, above: int, revision: int, *, has_diverged: bool
) -> ExtraWrites | None:
    """Count a copy's writes after the entry `above`, and after `revision` unless that is 0. Return None if there are none."""
    data = copy.data
    count = 0
    tail = Tail(1, 0)
    if data.log and data.log.last_index > above:
        tail = _read_tail(remote, _wal_of(copy.folder), above) or Tail(1, 0)
        undecoded = data.log.last_index - above - tail.count
        if data.revision is not None and data.unapplied_writes is not None:
            undecoded = min(undecoded, max(0, data.revision - (revision or 1) + data.unapplied_writes - tail.writes))
        count = tail.writes + undecoded
    if revision and data.revision:  # A restored database has writes that were never in its WAL.
        count = max(count, data.revision - revision)
    return ExtraWrites(count, has_diverged, tail.keys, tail.more) if count else None


def _read_tail(remote: Remote, wal: str, above: int) -> Tail | None:
    """Summarize the newest entries after an index; None if they cannot be read."""
    try:
        with wal_cache.segments(remote, wal, SEGMENTS) as (segments, scan):
            log, entries = scan.read(segments, above)
            start = max(above, (log.first_index or 1) - 1, log.last_index - _MAX_DECODED)
            return read_tail(entries.above(start), start, log.last_index, ())
    except LocalDiskFullError:
        raise
    except (DataError, RemoteError):
        return None
