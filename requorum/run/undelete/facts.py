"""Read the keys that an undelete is about: the present ones, and the old ones from the cheapest source that has them."""

import os
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping
from contextlib import ExitStack, suppress

from requorum.common.problems import Problem
from requorum.common.request import UndeleteRequest
from requorum.etcd.api.client import Pair
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.key_order import prefix_end
from requorum.etcd.storage.kubernetes_namespaces import is_needed
from requorum.etcd.storage.kubernetes_order import ROOTS
from requorum.inventory import Inventory
from requorum.offline.backups.snapshot_file import SnapshotError, open_store
from requorum.remote import Remote, RemoteError
from requorum.run.snapshots.source import SnapshotSource

Keys = dict[bytes, Pair]


class OldKeys(ABC):
    """Keeps the old keys for one run, which diagnoses the cluster several times."""

    def __init__(self, request: UndeleteRequest, inventory: Inventory, remotes: Mapping[str, Remote]) -> None:
        self._request = request
        self._inventory = inventory
        self._remotes = remotes
        self._cleanup = ExitStack()
        self._prefixes = tuple(map(os.fsencode, request.prefixes))
        self._exact_keys = frozenset(map(os.fsencode, request.keys))
        self._ranges = dict.fromkeys(
            (*self._prefixes, *sorted(self._exact_keys), *(ROOTS if request.namespaces else ()))
        )
        self._backup = self._open(request.backup) if request.backup else None
        self._needs_replay = False
        self._needs_key: Problem | None = None
        """Set if the snapshot of an unfinished undelete is encrypted, and no given key decrypts it."""
        self._keys: Keys | None = None
        self.may_have_objects = any(a.startswith(b) or b.startswith(a) for a in self._ranges for b in ROOTS)
        """The request covers keys of Kubernetes, if there are any."""
        self.given: Snapshot | None = None
        """What `--from-backup` names."""
        self.source = ""
        """Where the keys come from; empty for etcd's own history."""

    def close(self) -> None:
        self._cleanup.close()

    def read(self, member: str) -> Keys | None:
        """Return the old keys, or None while a replay is pending. Raises SnapshotError and RemoteError."""
        if self._keys is None and not self._needs_replay:
            self._keys = self._from_backup(self._backup) if self._backup else self._from_history(member)
        if self._keys is None:
            self._needs_replay = True
            try:
                self._keys = self._from_replay()
            except SnapshotError:
                if self._needs_key:
                    raise SnapshotError(self._needs_key) from None
                raise
        return self._keys

    def read_live(self, member: str, revision: int = 0, *, values: bool) -> Keys:
        """Return the keys that a member serves at a revision, or now. Raises RemoteError."""
        keys: Keys = {}
        for prefix in self._ranges:
            keys |= self._wanted(self._read_prefix(member, prefix, revision, values=values))
        return keys

    @abstractmethod
    def resume_file(self, member: str) -> str:
        """Return the file that names the backup of an unfinished undelete, which has the history that etcd may drop."""

    @abstractmethod
    def _read_prefix(self, member: str, prefix: bytes, revision: int, *, values: bool) -> Iterable[Pair]:
        """Return the keys with a prefix that a member serves."""

    @abstractmethod
    def _list_remembered(self, member: str) -> Iterable[str]:
        """Return the snapshots that a `resume_file` names, in the form of `--from-backup`."""

    @abstractmethod
    def _from_replay(self) -> Keys | None:
        """Return the keys that a replay of the WAL leads to, or None if that replay comes later."""

    def _wanted(self, pairs: Iterable[Pair]) -> Keys:
        return {pair.key: pair for pair in pairs if self._is_wanted(pair.key)}

    def _is_wanted(self, key: bytes) -> bool:
        return key.startswith(self._prefixes) or key in self._exact_keys or is_needed(key, self._request.namespaces)

    def _open(self, location: str) -> SnapshotSource:
        inventory = self._inventory
        source = SnapshotSource(location, inventory.cluster, self._remotes, identities=inventory.backup.identities)
        self._cleanup.callback(source.close)
        return source

    def _from_history(self, member: str) -> Keys | None:
        revision = self._request.revision
        try:
            return self.read_live(member, revision, values=True)
        except RemoteError as error:
            if "future revision" in error.found:
                summary = f"The cluster has not reached revision {revision}."
                remedy = "Give a revision from before the deletion. `requorum history` lists them."
                raise SnapshotError(Problem("revision-unreachable", "", summary, remedy)) from None
            if "compacted" not in error.found:
                raise
        for location in self._list_remembered(member):
            with suppress(SnapshotError):  # A replay may still work.
                saved, problems = self._open(location).result()
                if saved and (keys := self._from_file(saved)):
                    return keys
                if problems and problems[0].code == "snapshot-encrypted":
                    self._needs_key = problems[0]
        return None

    def _from_backup(self, source: SnapshotSource) -> Keys | None:
        self.given, problems = source.result()
        if self.given is None:
            raise SnapshotError(problems[0])
        return self._from_file(self.given)

    def _from_file(self, snapshot: Snapshot) -> Keys | None:
        revision = self._request.revision or snapshot.revision
        with open_store(snapshot, up_to=revision) as store:
            if not store.db.compact_revision <= revision <= snapshot.revision:
                return None
            self.source = snapshot.label
            stored = (pair for prefix in self._ranges for pair in store.between(prefix, prefix_end(prefix)))
            return self._wanted(Pair(pair.key, pair.value, pair.lease) for pair in stored)
