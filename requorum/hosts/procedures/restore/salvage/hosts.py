"""Provide a salvage with the databases and WALs on the hosts and in the backups. Changes nothing."""

import posixpath
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path, PurePosixPath

from requorum.common.consent import LossKind
from requorum.common.parsing.urls import host_of
from requorum.common.parsing.utf8 import printable
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.common.threads import map_concurrently
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import read_db
from requorum.etcd.storage.errors import ConcurrentWriteError, DataError
from requorum.etcd.storage.wal.decode import Content
from requorum.etcd.storage.wal.log import NAME
from requorum.etcd.storage.wal.remains import REPAIRED
from requorum.hosts.diagnosis.assessment.origins import revision_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state import wal_files
from requorum.hosts.procedures.restore.facts import has_newest_record
from requorum.hosts.storage import wal_cache
from requorum.hosts.storage.member_data import fetch_database
from requorum.inventory import Inventory
from requorum.inventory.this_machine import is_loopback
from requorum.offline.backups.snapshot_file import SnapshotError, read_file
from requorum.offline.salvage.advice import RECOVERY
from requorum.offline.salvage.bases import Base, Bases, Member
from requorum.offline.salvage.rewind import write_at_index
from requorum.offline.salvage.voters import Voters, read_voters
from requorum.offline.salvage.wals import ClusterLog, Wal, Wals
from requorum.remote import LocalDiskFullError, Remote, RemoteError, harmless, temp_directory
from requorum.remote.probes.database import read_busy_database, read_database
from requorum.run.snapshots.found import FoundSnapshot
from requorum.run.snapshots.search import search_backups, search_bucket, search_host
from requorum.run.snapshots.source import SnapshotSource

_OLD_COPIES = 6
"""How many old copies of a WAL are read on each host, newest first."""


class HostProvider:
    """The files of the reached hosts. Nothing is fetched until it is needed.

    Args:
        runs: The directory that contains this cluster's runs.
        given: The snapshot that the operator named. The WALs of its members are used even if they ran elsewhere.
        left_out: The hosts with another history. Their databases are used only as they were before it began.
    """

    def __init__(
        self,
        inventory: Inventory,
        remotes: Mapping[str, Remote],
        hosts: Sequence[HostFacts],
        runs: Path,
        given: Snapshot | None,
        left_out: Sequence[HostFacts] = (),
    ) -> None:
        self.inventory, self.remotes, self.hosts, self.runs, self.cleanup = inventory, remotes, hosts, runs, ExitStack()
        self.members: Sequence[Member] = [_member_of(facts) for facts in hosts]
        self.preferred = inventory.consent.survivor_for(LossKind.ORIGINAL_DATA)
        self.bases: Bases = _HostBases(self, left_out)
        self.wals: Wals = _HostWals(self, given.member_ids if given else frozenset())
        self.version = next(filter(None, (facts.machine.etcd_version for facts in hosts)), "")
        self.advice = RECOVERY

    def find_voters(self, log: ClusterLog) -> list[Voters]:
        """Return the voters that the files record. They may be outdated, so the inventory's hosts count as voters too."""
        names = {wal.member.name for wal in log.members}
        surveyed = [facts.data for facts in self.hosts if facts.data and facts.name in names]
        databases = [data.db for data in surveyed if data.db and not data.membership_conflict]
        snapshots = [data.raft for data in surveyed if data.raft]
        return [Voters(len(self.inventory.etcd.hosts), log.members), *read_voters(log, databases, snapshots)]

    def close(self) -> None:
        self.cleanup.close()


def _member_of(facts: HostFacts) -> Member:
    status = facts.api.status
    data = facts.data
    has_crashed = False
    if data is not None and data.is_damaged and not data.error:
        has_crashed = not (data.crash and data.crash.is_predicted)
    return Member(
        facts.name,
        is_serving=facts.api.linear,
        raft_index=status.raft_index if status else 0,
        revision=status.revision if status else 0,
        is_restored=facts.restored_by is not None,
        is_forced=facts.forced_by is not None,
        cluster_version=data.db.cluster_version if data and data.db else "",
        has_crashed=has_crashed,
    )


def _find_shared_bases(hosts: Sequence[HostFacts], left_out: Sequence[HostFacts]) -> dict[Base, HostFacts]:
    """Return the databases of left-out members that no client has written to since their WAL left that of a host.

    A WAL that has lost its own database can continue one of them.
    """
    bases = {}
    for other in left_out:
        forks = [facts.forks[other.name] for facts in hosts if other.name in facts.forks]
        shared = [fork.common_index for fork in forks if not fork.other_writes.count]
        if any(shared) and revision_of(other) > 1:
            bases[Base(f"{other.name}:{other.conf.snap_dir}/db", min(filter(None, shared)), revision_of(other))] = other
    return bases


class _HostBases(Bases):
    def __init__(self, provider: HostProvider, left_out: Sequence[HostFacts]) -> None:
        super().__init__(provider.cleanup)
        self._shared = _find_shared_bases(provider.hosts, left_out)
        self._inventory, self._remotes, self._hosts = provider.inventory, provider.remotes, provider.hosts
        self._runs = provider.runs
        self._has_asked_bucket = False
        self._files: dict[Base, Path] = {}

    @cached_property
    def own(self) -> list[Base]:
        """The members' own databases, including damaged ones."""
        return [base for bases in map_concurrently(self._summarize_own, self._hosts) for base in bases]

    @cached_property
    def copies(self) -> list[Base]:
        """The snapshots, backups and old copies that can be summarized. Those with a checksum come first."""
        with ThreadPoolExecutor(max_workers=len(self._hosts) or 1) as pool:
            near_data = pool.map(self._search_near_data, self._hosts)
            snapshots = search_backups(
                self._inventory, (self._remotes[facts.name] for facts in self._hosts), self._runs
            )
            snapshots += [snapshot for some in near_data for snapshot in some]
        return [*self._as_bases(snapshots), *self._shared]

    def add_bucket(self) -> bool:
        """Add the backups in S3 to `copies`, and return whether that has brought new bases or a failure to report."""
        if self._has_asked_bucket:
            return False
        self._has_asked_bucket = True
        backups, self.bucket_failure = search_bucket(self._inventory)
        self.copies.extend(self._as_bases(backups))
        return bool(backups or self.bucket_failure)

    def _as_bases(self, snapshots: Sequence[FoundSnapshot]) -> list[Base]:
        own = {base.source for base in self.own}
        unread = {
            copy.source
            for copy in snapshots
            if copy.revision is None or (copy.cluster_id and not copy.consistent_index)
        }
        self.unread += sorted(unread - own)
        return [
            Base(copy.source, copy.consistent_index, copy.revision, copy.member_ids)
            for copy in sorted(snapshots, key=lambda copy: not copy.has_checksum)
            if copy.revision is not None and copy.source not in own
        ]

    def _fetch(self, base: Base, copy: ExitStack) -> Snapshot | str:
        if base in self._shared:
            return self._fetch_shared(base, self._shared[base], copy)
        if base.owner:
            return self._fetch_snapshot(base.owner.name, base.source, copy)
        return self._fetch_copy(base, copy)

    def _fetch_shared(self, base: Base, facts: HostFacts, copy: ExitStack) -> Snapshot | str:
        """Return a left-out member's database as it was at the last entry that both histories have."""
        is_serving = facts.api.is_healthy
        snapshot = self._fetch_snapshot(facts.name, base.source, copy) if is_serving else self._fetch_copy(base, copy)
        if isinstance(snapshot, str) or snapshot.consistent_index <= base.index:
            return snapshot
        path = copy.enter_context(temp_directory()) / "db"
        try:
            write_at_index(snapshot, base.index, path)
        except DataError as error:
            return f"The database {base.source} is damaged: {error}."
        return replace(read_file(path, base.source), modified_at=None)

    def _fetch_snapshot(self, host: str, source: str, copy: ExitStack) -> Snapshot | str:
        """Ask a serving member for its database, because a copy of the file could be torn."""
        try:
            path, directory = source.removeprefix(f"{host}:"), copy.enter_context(temp_directory())
            snapshot = read_file(fetch_database(self._remotes[host], path, directory, is_serving=True), source)
            if snapshot.has_checksum:
                return replace(snapshot, modified_at=None)
        except LocalDiskFullError:
            raise
        except RemoteError, DataError, SnapshotError:
            pass
        return (
            f"{host} did not send a complete snapshot, so the history inside its database was not read. "
            "Save one with `requorum backup`, and name it with `--restore`."
        )

    def has_newest_record(self, member: Member, snapshot: Snapshot) -> bool:
        facts = next(host for host in self._hosts if host.name == member.name)
        return has_newest_record(self._remotes[facts.name], facts.conf.snap_dir, snapshot)

    def _summarize_own(self, facts: HostFacts) -> list[Base]:
        snap = facts.conf.snap_dir
        script = sh(t"ls {snap}/ 2>/dev/null | grep -Ex 'db|[0-9a-f]{{16}}[.]snap[.]db' || true")
        try:
            names = self._remotes[facts.name].run(harmless(script), seconds=60).stdout.split()
            return [self._summarize(facts, name) for name in names]
        except RemoteError as error:
            raise _unfetched(facts.name, snap, error.found) from None

    def _summarize(self, facts: HostFacts, name: str) -> Base:
        base = Base(f"{facts.name}:{facts.conf.snap_dir}/{name}", owner=_member_of(facts))
        try:
            return base.with_summary(read_busy_database(self._remotes[facts.name], facts.conf.snap_dir, name))
        except ConcurrentWriteError:
            return replace(base, fault=f"etcd kept writing to {base.source} while it was read.")
        except DataError as error:
            return replace(base, fault=f"The database {base.source} is damaged: {error}.")

    def _search_near_data(self, facts: HostFacts) -> list[FoundSnapshot]:
        directories = [facts.conf.data_dir, *(nearby.folder for nearby in facts.nearby_data)]
        snapshots = (
            snapshot for directory in directories for snapshot in search_host(self._remotes[facts.name], directory)
        )
        # etcd writes to these files while it receives a snapshot or defragments, so they may be incomplete.
        return [
            snapshot for snapshot in snapshots if not posixpath.basename(snapshot.source).startswith(("tmp", "db.tmp"))
        ]

    def _own_file(self, base: Base) -> Path:
        if base not in self._files:
            host = base.owner.name if base.owner else ""
            path = base.source.removeprefix(f"{host}:")
            try:
                with ExitStack() as copy:
                    self._files[base] = fetch_database(self._remotes[host], path, copy.enter_context(temp_directory()))
                    self._cleanup.push(copy.pop_all())
            except LocalDiskFullError:
                raise
            except (RemoteError, DataError) as error:
                raise _unfetched(host, path, str(error)) from None
        return self._files[base]

    def _fetch_copy(self, base: Base, copy: ExitStack) -> Snapshot | str:
        identities = self._inventory.backup.identities
        source = SnapshotSource(base.source, self._inventory.cluster, self._remotes, identities=identities)
        copy.callback(source.close)
        snapshot, problems = source.result()
        if problems and problems[0].code == "snapshot-encrypted" and not identities:
            return "Encrypted backups were not tried as the base. To try them, add `--identity KEY_FILE`."
        return snapshot or problems[0].headline


def _find_distinctive_urls(inventory: Inventory, hosts: Sequence[HostFacts]) -> set[str]:
    """Return the hosts' peer URLs that no other cluster can have at the same time."""
    # No peer connects to a cluster of one, so it can advertise any name, such as that of its container.
    has_peers = len(inventory.etcd.hosts) > 1
    urls = set()
    for facts in hosts:
        for url in facts.conf.peer_urls:
            address = host_of(url)
            if is_loopback(address):
                continue
            if has_peers or address in (facts.name, facts.machine.hostname, *facts.machine.addresses):
                urls.add(url)
    return urls


class _HostWals(Wals):
    def __init__(self, provider: HostProvider, given_ids: frozenset[int]) -> None:
        super().__init__(provider.members, provider.preferred)
        self._remotes, self._hosts, self._cleanup = provider.remotes, provider.hosts, provider.cleanup
        self._backups = str(provider.inventory.backup.directory)
        self._given_ids = given_ids
        self._distinctive_urls = _find_distinctive_urls(provider.inventory, provider.hosts)

    def _is_in_member_directory(self, wal: Wal) -> bool:
        """Return whether a WAL is in its member's data or WAL directory, where a recovery puts what it moves aside."""
        conf = next(facts.conf for facts in self._hosts if facts.name == wal.member.name)
        return any(map(PurePosixPath(wal.path).is_relative_to, (conf.data_dir, conf.wal_dir)))

    def _is_of_this_cluster(self, wal: Wal) -> bool:
        """Return whether a fetched WAL is this cluster's, now or before a restore. Clusters may share a backup directory."""
        if self._is_in_member_directory(wal):
            return True
        stretches = wal.remains.stretches
        if any(stretch.node_ids & self._given_ids for stretch in stretches):
            return True  # It is used only if its writes fit the snapshot that the operator has named.
        urls = self._distinctive_urls
        if not urls:
            return False  # etcd derives its IDs from the peer URLs, so another cluster can have the same IDs too.
        cluster_ids = {known.remains.cluster_id for known in self._listed if self._is_in_member_directory(known)} - {0}
        if wal.remains.cluster_id in cluster_ids:
            return True
        for stretch in stretches:
            if any(urls.intersection(change.peer_urls) for change in stretch.changes):
                return True
        with suppress(DataError, RemoteError):  # etcd may have removed the segments that name the members
            db = read_database(self._remotes[wal.member.name], f"{posixpath.dirname(wal.path)}/snap", read_db())
            return any(urls.intersection(member.peer_urls) for member in db.members)
        return False

    @cached_property
    def _listed(self) -> list[Wal]:
        return [wal for wals in map_concurrently(self._list, self._hosts) for wal in wals]

    def _list(self, facts: HostFacts) -> list[Wal]:
        command = wal_files.list_command(facts.conf.wal_dir, [facts.conf.data_dir, facts.conf.wal_dir, self._backups])
        try:
            result = self._remotes[facts.name].run(harmless(command), seconds=60)
        except RemoteError as error:
            raise _unfetched(facts.name, facts.conf.wal_dir, error.found) from None
        if result.exit != 0:
            raise _unfetched(facts.name, facts.conf.wal_dir, result.stderr)
        wal_by_path: dict[str, Wal] = {}
        for line in result.stdout.split("\n"):
            modified, _, file = line.partition(" ")
            path, name = posixpath.split(posixpath.normpath(file))
            if NAME.fullmatch(name):
                wal_by_path.setdefault(path, _wal_at(facts, path)).segments[name] = float(modified)
            elif name.endswith(REPAIRED):
                wal_by_path.setdefault(path, _wal_at(facts, path)).others.add(name)
        wals = [wal for wal in wal_by_path.values() if wal.segments]
        return sorted(wals, key=lambda wal: (wal.is_current, wal.modified), reverse=True)[: _OLD_COPIES + 1]

    def _open(self, wal: Wal, count: int) -> Sequence[tuple[str, Content]]:
        remote = self._remotes[wal.member.name]
        size = (count - 1) * wal_cache.SEGMENT_BYTES
        asked = count + (count == len(wal.segments))  # etcd may have begun another segment since they were listed
        try:
            copy = wal_cache.segments(remote, wal.path, asked, size, is_private=True)
            segments, _ = self._cleanup.enter_context(copy)
        except LocalDiskFullError:
            raise
        except RemoteError as error:
            if wal.is_current:
                raise _unfetched(remote.name, wal.path, error.found) from None
            segments = []
        return segments


def _wal_at(facts: HostFacts, path: str) -> Wal:
    is_current = path == posixpath.normpath(facts.conf.wal_dir)
    snap = facts.conf.snap_dir if is_current else f"{posixpath.dirname(path)}/snap"
    return Wal(_member_of(facts), path, f"{facts.name}:{printable(path)}", f"{facts.name}:{snap}", is_current)


def _unfetched(host: str, path: str, reason: str) -> SnapshotError:
    """Return the error for a member's file that may be intact, but could not be transferred."""
    summary = f"{path} cannot be fetched, and it may have the newest writes: {reason.strip()}"
    remedy = "Check the connection and the disk (dmesg), then rerun. If a file stays unreadable, move it elsewhere."
    return SnapshotError(Problem("member-files-unreadable", host, summary, remedy))
