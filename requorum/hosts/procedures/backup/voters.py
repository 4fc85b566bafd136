"""Ask the voters on hosts for their revisions and hashes, for `run/backup/majority.py`."""

from collections.abc import Mapping, Sequence
from threading import Lock

from requorum.etcd.alarms import CORRUPT
from requorum.etcd.api.responses import Hash
from requorum.etcd.storage.membership import voters_of
from requorum.hosts.diagnosis.preflight.capacity import has_alarm
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.survey.comparisons.hashes import hash_keys, hash_store, page_bounds, read_revision
from requorum.remote import Remote
from requorum.run.backup.majority import Voters


class HostVoters(Voters):
    def __init__(self, healthy: Sequence[HostFacts], remotes: Mapping[str, Remote]) -> None:
        self._facts = {facts.name: facts for facts in healthy}
        self._remotes = remotes
        self._bounds: list[bytes] | None = None
        self._sampling = Lock()
        self.count = max(len(voters_of(facts.members)) for facts in healthy)
        self.revisions = {facts.name: facts.api.status.revision for facts in healthy if facts.api.status}
        self.has_corrupt_alarm = any(has_alarm(facts, CORRUPT) for facts in healthy)
        has_hashkv = all(facts.supports_hash for facts in healthy)
        self.hashers = [self._hash_store, self._hash_keys] if has_hashkv else [self._hash_keys]

    def read_revision(self, name: str) -> int:
        return read_revision(self._remotes[name])

    def _hash_store(self, name: str, revision: int) -> Hash:
        return hash_store(self._remotes[name], self._facts[name], revision)

    def _hash_keys(self, name: str, revision: int) -> Hash:
        with self._sampling:  # Checksums are comparable only for the same bounds.
            if self._bounds is None:
                self._bounds = page_bounds(self._remotes[name], self._facts[name])
        return hash_keys(self._remotes[name], self._facts[name], revision, self._bounds)
