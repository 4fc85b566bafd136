"""Read the etcd data near a member's data directory, and compare it with the members' own. Changes nothing.

Invariant: a copy is passed over only if it is known to be another etcd's, or to contain no write that every member lacks.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import PurePosixPath
from urllib.parse import urlsplit

from requorum.common.parsing.urls import host_of
from requorum.etcd.storage.backend import Db, DbMember, read_db
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.requests import key_text
from requorum.etcd.storage.wal.fork import Writes, find_fork, find_writes
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.hosts.diagnosis.assessment.histories import has_history
from requorum.hosts.diagnosis.assessment.origins import is_blank, revision_of
from requorum.hosts.diagnosis.hazards.misplaced_data import has_restored_cluster, is_empty_host, lists_host
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.nearby_data import ExtraWrites, NearbyData
from requorum.hosts.facts.without_member import HostWithoutMember
from requorum.hosts.storage.member_data import read_data, read_settled
from requorum.hosts.survey.discovery.emptied_facts import search_data
from requorum.hosts.survey.forks import readable_wal
from requorum.hosts.survey.histories import have_common_record
from requorum.remote import LocalDiskFullError, Remote, RemoteError
from requorum.remote.probes import ports
from requorum.remote.probes.database import read_database
from requorum.run.other_data import OtherMembers, list_further_members


def has_data_to_compare(facts: HostFacts) -> bool:
    """Return whether `read_nearby_data` has anything to read, or an earlier result to correct."""
    machine = facts.machine
    return bool(machine.nearby_data or machine.volume_data or _list_siblings(facts) or facts.left_behind)


def read_nearby_data(remotes: Mapping[str, Remote], facts: HostFacts, reached: Sequence[HostFacts]) -> HostFacts:
    """Return a host's facts with `nearby_data`, `left_behind` and `other_members`.

    The directories that do not concern it are left out of `machine.nearby_data`.
    Data that was never written to is dropped: some packages start etcd when they are installed.
    """
    remote = remotes[facts.name]
    members = _choose_members(facts.name, reached)
    folders = []
    copies = []
    old_copies = []
    for folder in _list_folders(remote, facts):
        snap = _snap_of(folder)
        db = _read_db(remote, snap)
        shared = _find_sharing(remotes, remote, snap, db, members)
        is_old = isinstance(db, Db) and any(db.revision <= revision_of(m) for m in members if m.name in shared)
        if isinstance(db, Db) and is_old and not is_empty_host(facts):  # The WAL of an ordinary old copy may be large.
            folders.append(folder)
            old_copies.append(NearbyData(folder, DataDir(None, db, "")))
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
        other_members=_find_other_members(remote, facts, [*copies, *old_copies], reached),
    )


def _find_other_members(
    remote: Remote, facts: HostFacts, copies: Sequence[NearbyData], reached: Sequence[HostFacts]
) -> tuple[OtherMembers, ...]:
    """Return `HostFacts.other_members`. The ports of those on hosts that were not surveyed are probed."""
    if is_empty_host(facts) or not facts.known_members:
        return ()
    if facts.marker or facts.forced_by or has_restored_cluster(facts):
        return ()  # A recovery has chosen this data, and the operator has confirmed which members it leaves out.
    own_urls = [*facts.conf.peer_urls, *(url for member in facts.known_members for url in member.peer_urls)]
    surveyed = {host_of(url) for host in reached for url in host.conf.peer_urls}
    other_members = []
    for copy in copies:
        if not lists_host(facts, copy.data):
            continue  # It belongs to another cluster.
        further = list_further_members(copy.data.members, set(map(host_of, own_urls)), len(facts.known_members))
        others = OtherMembers(copy.folder, further)
        unsurveyed = [url for url in others.peer_urls if host_of(url) not in surveyed]
        listening = ports.probe(remote, unsurveyed)
        # A copy from before a shrink names members too, but those were removed, and it has no write of its own.
        cut_off: list[DbMember] = []
        if unsurveyed and len(facts.known_members) == 1:
            removed = _read_removed(remote, facts)
            for member in further:
                if member.id not in removed and surveyed.isdisjoint(map(host_of, member.peer_urls)):
                    cut_off.append(member)
        if listening or cut_off or (further and copy.extra):
            other_members.append(replace(others, listening=listening, cut_off=tuple(cut_off)))
    return tuple(other_members)


def _read_removed(remote: Remote, facts: HostFacts) -> tuple[int, ...]:
    """Return the IDs of the members that a member's cluster is known to have removed."""
    db = _read_db(remote, facts.conf.snap_dir)
    return db.removed if isinstance(db, Db) else ()


def read_leftover_data(
    remotes: Mapping[str, Remote],
    host: HostWithoutMember,
    reached: Sequence[HostFacts],
    searched: dict[str, tuple[str, ...]],
) -> HostWithoutMember:
    """Return a host whose member cannot be identified, with this cluster's data on it, wherever that is.

    `searched` keeps the result of each host's search, which can take seconds, for the later surveys of a run.
    """
    remote = remotes[host.name]
    if host.name not in searched:
        searched[host.name] = _search_host(remote, reached)
    members = _choose_members(host.name, reached)
    clusters = {member.cluster_id for member in members}
    folders = []
    copies = []
    for folder in dict.fromkeys((*host.folders, *searched[host.name])):
        snap = _snap_of(folder)
        db = _read_db(remote, snap)
        data = _read_copy(remote, folder, db)
        if folder not in host.folders and clusters and data.cluster_id not in (None, *clusters):
            continue  # The search has found the data of another application's etcd.
        folders.append(folder)
        if data.unwritten or _was_replaced_by_restore(data, members):
            continue
        copy = NearbyData(folder, data, _find_sharing(remotes, remote, snap, db, members))
        is_unreadable = data.db is None and data.log is None
        extra = ExtraWrites(0) if is_unreadable else _find_extra_writes(remotes, remote, copy, members)
        if extra:
            copies.append(replace(copy, extra=extra))
    return replace(host, folders=tuple(folders), left_behind=tuple(copies))


def _search_host(remote: Remote, reached: Sequence[HostFacts]) -> tuple[str, ...]:
    """Return the directories with etcd's data on a host. It has probably used the same one as the other members."""
    likely = sorted({facts.conf.data_dir for facts in reached if facts.conf.data_dir})
    try:
        return search_data(remote, likely=likely).data
    except LocalDiskFullError:
        raise
    except RemoteError:
        return ()  # The host then counts as uninspected, as an unreachable one does.


def _choose_members(host: str, reached: Sequence[HostFacts]) -> list[HostFacts]:
    """Return the hosts to compare a copy with. One healthy member speaks for all that have its cluster ID."""
    healthy = {}
    for member in sorted(reached, key=lambda member: (revision_of(member), member.name == host)):
        if member.api.is_healthy:
            healthy[member.cluster_id] = member
    stopped = [member for member in reached if not member.api.is_healthy and has_history(member)]
    return [*healthy.values(), *(member for member in stopped if not member.machine.data_hidden)]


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
    for folder in _list_siblings(facts):
        if folder not in folders and _may_be_larger(remote, facts, folder):
            folders.append(folder)
    return [folder for folder in folders if not _is_neighbours(facts, folder)]


def _list_siblings(facts: HostFacts) -> list[str]:
    """Return the data beside a single member with a long WAL. A restore on one host of several can go unnoticed for long."""
    if len(facts.known_members) != 1:
        return []
    return [folder for folder in facts.machine.sibling_data if folder != f"{facts.conf.data_dir}/member"]


def _may_be_larger(remote: Remote, facts: HostFacts, folder: str) -> bool:
    """Return whether a database is of this host's cluster, and has more members or writes than the single member."""
    db = _read_db(remote, _snap_of(folder))
    if not isinstance(db, Db) or not lists_host(facts, DataDir(None, db, "")):
        return False
    return len(db.members) > 1 or db.revision > revision_of(facts)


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
        is_replaced = has_restored_cluster(member) and data.cluster_id != member.cluster_id
        if is_replaced and (data.revision or 0) <= revision_of(member):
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
    try:
        with readable_wal(remote, _wal_of(copy.folder)) as wal:
            if not members:
                return _count_all_writes(copy, wal, has_diverged=False)
            lacking = []
            for member in members:
                extra = _compare(remote, copy, wal, remotes[member.name], member)
                if extra is None:
                    return None
                lacking.append(extra)
            return min(lacking, key=lambda extra: extra.count)
    except LocalDiskFullError:
        raise
    except DataError, RemoteError:  # The WALs cannot be compared, but the database may show that it is ahead.
        newest = max(map(revision_of, members), default=1)
        return ExtraWrites(max(0, (copy.data.revision or 0) - newest))


def _compare(
    remote: Remote, copy: NearbyData, wal: Sequence[Stretch], member_remote: Remote, member: HostFacts
) -> ExtraWrites | None:
    """Return the writes of a copy that one member lacks; None if there are none. Raises DataError and RemoteError."""
    data = copy.data
    is_shared = member.name in copy.shared
    revisions_ahead = (data.revision or 0) - revision_of(member)
    if None not in (data.cluster_id, member.cluster_id) and data.cluster_id != member.cluster_id:
        if is_shared:  # The member was restored from a snapshot of this data.
            return _summarize(Writes(), revisions_ahead, has_diverged=False)
        return _count_all_writes(copy, wal, has_diverged=True)
    with readable_wal(member_remote, member.conf.wal_dir) as other:
        fork = find_fork(wal, other, data.consistent_index or 0)
        member_end = other[-1].last if other else 0
    if fork and fork.is_conflict:
        if not fork.committed.count:  # A leader has replaced entries that no client saw succeed.
            return None
        unread = max(0, wal[0].first - 1 - fork.common_index)
        return _summarize(fork.written, fork.written.count + unread, has_diverged=bool(fork.other_writes.count))
    if data.db and not is_shared:
        database = (member_remote, member.conf.snap_dir)
        if have_common_record((remote, _snap_of(copy.folder)), data.db.revision, database) is False:
            return _count_all_writes(copy, wal, has_diverged=True)
    if (data.consistent_index or 0) <= member_end and (fork or not member.api.is_healthy):
        revisions_ahead = 0  # The member's WAL has what its database has yet to apply.
    if fork is None:
        return _summarize(Writes(), revisions_ahead, has_diverged=False)
    unread = max(0, wal[0].first - 1 - member_end)
    return _summarize(fork.written, max(revisions_ahead, fork.written.count + unread), has_diverged=False)


def _count_all_writes(copy: NearbyData, wal: Sequence[Stretch], *, has_diverged: bool) -> ExtraWrites | None:
    """Count a copy's writes from the start. Without its database, each entry that was not read counts as one."""
    writes = find_writes(wal, 0, wal[-1].last) if wal else Writes()
    if copy.data.revision is None:
        total = writes.count + (wal[0].first - 1 if wal else 0)
    else:
        total = copy.data.revision - 1 + (copy.data.unapplied_writes or 0)
    return _summarize(writes, total, has_diverged=has_diverged)


def _summarize(writes: Writes, count: int, *, has_diverged: bool) -> ExtraWrites | None:
    """Return the writes that were read, or `count` writes if that is more; None if there are none."""
    count = max(count, writes.count)
    if count <= 0:
        return None
    keys = tuple(map(key_text, writes.keys.first))
    return ExtraWrites(count, has_diverged, keys, writes.keys.count - len(keys))
