"""Read the keys that an undelete is about: the present ones, and the old ones from the cheapest source that has them."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from itertools import pairwise
from shlex import quote
from typing import TYPE_CHECKING

from requorum.backups.snapshot_file import SnapshotError, open_store
from requorum.diagnosis.preflight.capacity import database_bytes
from requorum.engine.comparisons.hashes import page_bounds
from requorum.engine.run import Run
from requorum.etcd.snapshot import Replayed, Snapshot
from requorum.etcd.storage.key_order import prefix_end
from requorum.etcd.storage.kubernetes_namespaces import is_needed
from requorum.etcd.storage.kubernetes_order import ROOTS
from requorum.facts.host import HostFacts
from requorum.facts.state.key_pages import page_bytes
from requorum.facts.state.transactions import Pair, read_range
from requorum.problems import Problem
from requorum.procedures.restore.snapshots.source import SnapshotSource
from requorum.remote import RemoteError, harmless
from requorum.request import UndeleteRequest
from requorum.salvage.advice import UndeleteAdvice

if TYPE_CHECKING:
    from requorum.procedures.restore.salvage.replayer import Replayer

_ONE_PAGE = 16 << 20
Keys = dict[bytes, Pair]


class OldKeys:
    """Keeps the old keys for one run, which diagnoses the cluster several times."""

    def __init__(self, run: Run, request: UndeleteRequest) -> None:
        self._run, self._request, self._cleanup = run, request, ExitStack()
        self._prefixes = tuple(map(os.fsencode, request.prefixes))
        self._ranges = dict.fromkeys((*self._prefixes, *(ROOTS if request.namespaces else ())))
        self._backup = self._open(request.backup) if request.backup else None
        self._bounds: list[bytes] | None = None
        self._replayer: Replayer | None = None
        self._keys: Keys | None = None
        self.may_have_objects = any(a.startswith(b) or b.startswith(a) for a in self._ranges for b in ROOTS)
        """The request covers keys of Kubernetes, if there are any."""
        self.given: Snapshot | None = None
        """What `--from-backup` names."""
        self.source = ""
        """Where the keys come from; empty for etcd's own history."""

    def close(self) -> None:
        self._cleanup.close()

    def read(self, facts: HostFacts) -> Keys | None:
        """Return the old keys, or None until `replay` has run. Raises SnapshotError and RemoteError."""
        if self._keys is None and self._replayer is None:
            self._keys = self._from_backup(self._backup) if self._backup else self._from_history(facts)
        if self._keys is None:
            self._keys = self._from_replay()
        return self._keys

    def replay(self) -> bool:
        """Replay the WAL in a sandbox if that is needed, and return whether it was."""
        return self._keys is None and self._replayer is not None and self._replayer.carry_out()

    def read_live(self, facts: HostFacts, revision: int = 0, *, values: bool) -> Keys:
        """Return the keys that a member serves at a revision, or now. Raises RemoteError."""
        remote = self._run.remotes[facts.name]
        if self._bounds is None:
            size = database_bytes(facts)
            joined = max(1, _ONE_PAGE // page_bytes(size))  # Each page costs a round trip and a start of etcdctl.
            self._bounds = page_bounds(remote, facts)[joined - 1 :: joined] if size > _ONE_PAGE else []
        return self._wanted(
            one
            for prefix in self._ranges
            for page in pairwise([prefix, *(b for b in self._bounds if b.startswith(prefix)), prefix_end(prefix)])
            for one in read_range(remote, *page, revision, values=values)
        )

    def _wanted(self, pairs: Iterable[Pair]) -> Keys:
        names = self._request.namespaces
        return {one.key: one for one in pairs if one.key.startswith(self._prefixes) or is_needed(one.key, names)}

    def _open(self, location: str) -> SnapshotSource:
        inventory = self._run.inventory
        source = SnapshotSource(location, inventory.cluster, self._run.remotes, identities=inventory.backup.identities)
        self._cleanup.callback(source.close)
        return source

    def _from_history(self, facts: HostFacts) -> Keys | None:
        run, revision = self._run, self._request.revision
        try:
            return self.read_live(facts, revision, values=True)
        except RemoteError as error:
            if "future revision" in error.found:
                summary = f"The cluster has not reached revision {revision}."
                remedy = "Give a revision from before the deletion. `requorum history` lists them."
                raise SnapshotError(Problem("revision-unreachable", "", summary, remedy)) from None
            if "compacted" not in error.found:
                raise
        script = harmless(f"cat {quote(self.resume_file(facts))} 2> /dev/null")
        for host in run.reached:
            path = run.remotes[host].run(script).stdout.strip()
            with suppress(SnapshotError):  # A replay may still work.
                if path and (saved := self._open(f"{host}:{path}").result()[0]) and (keys := self._from_file(saved)):
                    return keys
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
            found = (one for prefix in self._ranges for one in store.between(prefix, prefix_end(prefix)))
            return self._wanted(Pair(one.key, one.value, one.lease) for one in found)

    def _from_replay(self) -> Keys | None:
        # The other sources must not pay for this import.
        from requorum.procedures.restore.salvage.replayer import Replayer

        request = self._request
        if self._replayer is None:
            self._replayer = Replayer(self._run, UndeleteAdvice(request))
            self._cleanup.callback(self._replayer.close)
        snapshot = self._replayer.choose(Replayed(str(request.revision), request.backup), self.given)
        self.source = snapshot.label
        return None if self._replayer.is_predicted else self._from_file(snapshot)

    def resume_file(self, facts: HostFacts) -> str:
        """Return the file that names the backup of an unfinished undelete, which has the history that etcd may drop."""
        return str(
            self._run.inventory.backup.directory / f"undelete-{facts.cluster_id or 0:x}-{self._request.revision}"
        )
