"""The sources of old keys on hosts."""

from collections.abc import Iterator
from itertools import pairwise

from requorum.common.request import UndeleteRequest
from requorum.common.shell import sh
from requorum.etcd.api.client import Pair
from requorum.etcd.snapshot import Replayed
from requorum.etcd.storage.key_order import prefix_end
from requorum.hosts.changes.etcd_client import HostClient
from requorum.hosts.diagnosis.preflight.capacity import database_bytes
from requorum.hosts.facts.state.key_pages import page_bytes
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.comparisons.hashes import page_bounds
from requorum.offline.salvage.advice import UndeleteAdvice
from requorum.remote import harmless
from requorum.run.undelete.facts import Keys, OldKeys
lazy from requorum.hosts.procedures.restore.salvage.replayer import Replayer

_ONE_PAGE = 16 << 20


class HostKeys(OldKeys):
    def __init__(self, run: Run, request: UndeleteRequest) -> None:
        super().__init__(request, run.inventory, run.remotes)
        self._run = run
        self._bounds: list[bytes] | None = None
        self._replayer: Replayer | None = None

    def replay(self) -> bool:
        """Replay the WAL in a sandbox if that is needed, and return whether it was."""
        return self._keys is None and self._replayer is not None and self._replayer.carry_out()

    def resume_file(self, member: str) -> str:
        cluster_id = self._run.reached[member].cluster_id or 0
        return str(self._run.inventory.backup.directory / f"undelete-{cluster_id:x}-{self._request.revision}")

    def _read_prefix(self, member: str, prefix: bytes, revision: int, *, values: bool) -> Iterator[Pair]:
        remote = self._run.remotes[member]
        facts = self._run.reached[member]
        if self._bounds is None:
            size = database_bytes(facts)
            joined = max(1, _ONE_PAGE // page_bytes(size))  # Each page costs a round trip and a start of etcdctl.
            self._bounds = page_bounds(remote, facts)[joined - 1 :: joined] if size > _ONE_PAGE else []
        inner = [bound for bound in self._bounds if bound.startswith(prefix)]
        for start, end in pairwise([prefix, *inner, prefix_end(prefix)]):
            yield from HostClient(remote).read_range(start, end, revision, values=values)

    def _list_remembered(self, member: str) -> Iterator[str]:
        script = harmless(sh(t"cat {self.resume_file(member)} 2> /dev/null"))
        for host in self._run.reached:
            if path := self._run.remotes[host].run(script).stdout.strip():
                yield f"{host}:{path}"

    def _from_replay(self) -> Keys | None:
        request = self._request
        if self._replayer is None:
            self._replayer = Replayer(self._run, UndeleteAdvice(request))
            self._cleanup.callback(self._replayer.close)
        snapshot = self._replayer.choose(Replayed(str(request.revision), request.backup), self.given)
        self.source = snapshot.label
        return None if self._replayer.is_predicted else self._from_file(snapshot)
