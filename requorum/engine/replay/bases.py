"""Find the databases onto which a WAL could be replayed, and fetch one when it is needed. Changes nothing."""

from __future__ import annotations

import os
import posixpath
import shlex
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

from requorum.backups.file_types import BLOCK, CHECKSUM_BYTES
from requorum.backups.snapshot_file import SnapshotError, read_file, read_local
from requorum.diagnosis.restore.found_snapshots import FoundSnapshot
from requorum.engine.replay.wals import unfetched
from requorum.engine.snapshots.search import search_backups, search_bucket, search_host
from requorum.engine.snapshots.source import SnapshotSource
from requorum.engine.survey.member_data import fetch_database
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import read_db, read_record
from requorum.etcd.storage.errors import ConcurrentWriteError, DataError
from requorum.facts.host import HostFacts
from requorum.facts.state.database import read_database
from requorum.inventory import Inventory
from requorum.remote import LocalDiskFullError, Remote, RemoteError, harmless, temp_directory


@dataclass(eq=False)
class Base:
    """A database, as far as its summary describes it. The defaults describe the empty store of a new cluster."""

    source: str = ""
    """The value that `--restore` would take."""
    index: int = 0
    revision: int = 1
    member_ids: frozenset[int] = frozenset()
    owner: HostFacts | None = None
    """The host, if this is its member's database or a snapshot that the member has received."""
    snapshot: Snapshot | None = None
    """Set once it has been fetched and verified."""
    fault: str = ""
    """Why it cannot be used, as a sentence."""

    @classmethod
    def of(cls, snapshot: Snapshot) -> Base:
        """Return the base for a verified snapshot."""
        return cls(snapshot.label, snapshot.consistent_index, snapshot.revision, snapshot.member_ids, None, snapshot)

    @property
    def is_in_use(self) -> bool:
        """Whether etcd is writing to it, so that a copy could be inconsistent."""
        return self.owner is not None and self.owner.api.linear


class Bases:
    """The databases on some hosts and in the backups. Their copies are kept until `cleanup` is closed.

    The methods raise SnapshotError if a member's database cannot be transferred, and LocalDiskFullError.
    """

    def __init__(
        self,
        inventory: Inventory,
        remotes: Mapping[str, Remote],
        hosts: Sequence[HostFacts],
        runs: Path,
        cleanup: ExitStack,
    ) -> None:
        self._inventory, self._remotes, self._hosts = inventory, remotes, hosts
        self._runs, self._cleanup = runs, cleanup
        self.unread: list[str] = []
        """The files that `copies` has left out, such as archives that are too large to unpack during a search."""
        self.bucket_failure = ""
        self._has_asked_bucket = False

    @cached_property
    def own(self) -> list[Base]:
        """The members' own databases, including damaged ones."""
        with ThreadPoolExecutor(max_workers=len(self._hosts) or 1) as pool:
            return [base for bases in pool.map(self._read_own, self._hosts) for base in bases]

    @cached_property
    def copies(self) -> list[Base]:
        """The snapshots, backups and old copies that can be summarized. Those with a checksum come first."""
        with ThreadPoolExecutor(max_workers=len(self._hosts) or 1) as pool:
            near_data = pool.map(self._search_near_data, self._hosts)
            found = search_backups(self._inventory, (self._remotes[one.name] for one in self._hosts), self._runs)
            found += [one for some in near_data for one in some]
        return self._as_bases(found)

    def add_bucket(self) -> bool:
        """Add the backups in S3 to `copies`, and return whether that has brought new bases or a failure to report."""
        if self._has_asked_bucket:
            return False
        self._has_asked_bucket = True
        found, self.bucket_failure = search_bucket(self._inventory)
        self.copies.extend(self._as_bases(found))
        return bool(found or self.bucket_failure)

    def _as_bases(self, found: Sequence[FoundSnapshot]) -> list[Base]:
        own = {base.source for base in self.own}
        unread = {one.source for one in found if one.revision is None or (one.cluster_id and not one.consistent_index)}
        self.unread += sorted(unread - own)
        return [
            Base(one.source, one.consistent_index, one.revision, one.member_ids)
            for one in sorted(found, key=lambda one: not one.has_checksum)
            if one.revision is not None and one.source not in own
        ]

    def verify(self, base: Base) -> bool:
        """Fetch a base and read every page, unless that has been done. Return whether it is usable."""
        if base.source and base.snapshot is None and not base.fault:
            with ExitStack() as copy:
                found = self._fetch_own(base, base.owner, copy) if base.owner else self._fetch_copy(base, copy)
                if isinstance(found, str):
                    base.fault = found
                else:
                    base.snapshot, base.index, base.revision = found, found.consistent_index, found.revision
                    self._cleanup.push(copy.pop_all())
        return not base.fault

    def has_newest_record(self, facts: HostFacts, snapshot: Snapshot) -> bool:
        """Return whether a member's database has the newest record of a snapshot; False if that is unknown."""
        try:
            record = read_local(snapshot.local_path, read_record(b"\xff"))
            remote = self._remotes[facts.name]
            return record is not None and record == read_database(remote, facts.conf.snap_dir, read_record(record[1]))
        except (DataError, RemoteError, OSError):
            return False

    def _read_own(self, facts: HostFacts) -> list[Base]:
        snap = facts.conf.snap_dir
        script = f"ls {shlex.quote(snap)}/ 2>/dev/null | grep -Ex 'db|[0-9a-f]{{16}}[.]snap[.]db' || true"
        try:
            names = self._remotes[facts.name].run(harmless(script), seconds=60).stdout.split()
            return [self._summarize(facts, name) for name in names]
        except RemoteError as error:
            raise unfetched(facts.name, snap, error.found) from None

    def _summarize(self, facts: HostFacts, name: str) -> Base:
        base = Base(f"{facts.name}:{facts.conf.snap_dir}/{name}", owner=facts)
        for _ in range(5):
            try:
                db = read_database(self._remotes[facts.name], facts.conf.snap_dir, read_db(), name)
            except ConcurrentWriteError:
                continue
            except DataError as error:
                return replace(base, fault=f"The database {base.source} is damaged: {error}.")
            ids = frozenset((*(member.id for member in db.members), *db.removed))
            return replace(base, index=db.consistent_index or 0, revision=db.revision, member_ids=ids)
        return replace(base, fault=f"etcd kept writing to {base.source} while it was read.")

    def _search_near_data(self, facts: HostFacts) -> list[FoundSnapshot]:
        directories = [facts.conf.data_dir, *(one.folder for one in facts.nearby_data)]
        found = (one for directory in directories for one in search_host(self._remotes[facts.name], directory))
        # etcd writes to these files while it receives a snapshot or defragments, so they may be incomplete.
        return [one for one in found if not posixpath.basename(one.source).startswith(("tmp", "db.tmp"))]

    def _fetch_own(self, base: Base, owner: HostFacts, copy: ExitStack) -> Snapshot | str:
        path = base.source.removeprefix(f"{owner.name}:")
        try:
            file = fetch_database(self._remotes[owner.name], path, copy.enter_context(temp_directory()))
        except LocalDiskFullError:
            raise
        except (RemoteError, DataError) as error:
            raise unfetched(owner.name, path, str(error)) from None
        size = file.stat().st_size
        if size % BLOCK != CHECKSUM_BYTES:  # the file may have been cut in the unused space after its pages
            os.truncate(file, size - size % BLOCK)
        try:
            return replace(read_file(file, base.source), modified_at=None, notes=())
        except SnapshotError as error:
            if error.problem.code == "snapshot-unreadable":  # the control node's fault
                raise
            return error.problem.summary

    def _fetch_copy(self, base: Base, copy: ExitStack) -> Snapshot | str:
        identities = self._inventory.backup.identities
        source = SnapshotSource(base.source, self._inventory.cluster, self._remotes, identities=identities)
        copy.callback(source.close)
        snapshot, problems = source.result()
        if problems and problems[0].code == "snapshot-encrypted" and not identities:
            return "Encrypted backups were not tried as the base. To try them, add `--identity KEY_FILE`."
        return snapshot or problems[0].headline
