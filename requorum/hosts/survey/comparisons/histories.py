"""Find out what one history lacks of another. Changes nothing.

A survivor lacks nothing if it had the other history's keys and values at that history's last revision, or has them now.
A member with quorum is asked. For any other, the database is fetched and the rest of its WAL is applied to a model.
"""

from collections.abc import Mapping
from contextlib import suppress

from requorum.etcd.api.client import PROBE
from requorum.etcd.storage.backend import read_db
from requorum.etcd.storage.errors import ConcurrentWriteError, DataError
from requorum.etcd.storage.key_digests import KeyDigests, digest
from requorum.etcd.storage.key_loss import KeyLoss
from requorum.etcd.storage.keyless import find_lacking
from requorum.etcd.survival.comparison import Shortfall
from requorum.hosts.facts.bump import has_v2_data
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.storage.member_data import stored_digests
from requorum.hosts.survey.authentication import is_auth_enabled
from requorum.hosts.survey.comparisons.hashes import COMPACTED, page_bounds
from requorum.hosts.survey.comparisons.keys import served_keys
from requorum.hosts.survey.histories import find_keyless
from requorum.remote import Remote, UnexpectedOutputError
from requorum.remote.probes.database import read_database

_ATTEMPTS = 5


class HistoryComparison:
    """Compares the hosts' data. A state is read once for as long as the same facts are given."""

    def __init__(self, remotes: Mapping[str, Remote]) -> None:
        self._remotes = remotes
        self._facts: dict[str, HostFacts] = {}
        self._found: dict[tuple[str, str], Shortfall] = {}
        self._read: dict[tuple[str, int], KeyDigests | None] = {}

    def close(self) -> None:
        self._facts.clear()
        self._found.clear()
        self._read.clear()

    def shortfall(self, survivor: HostFacts, other: HostFacts) -> Shortfall:
        """Return what `survivor` lacks of the data of `other`. Raises RemoteError if a host stops responding."""
        if any(self._facts.get(facts.name, facts) is not facts for facts in (survivor, other)):
            self.close()
        self._facts |= {survivor.name: survivor, other.name: other}
        pair = survivor.name, other.name
        if pair not in self._found:
            try:
                self._found[pair] = self._compare(survivor, other)
            except (DataError, UnexpectedOutputError) as error:
                reason = error.found if isinstance(error, UnexpectedOutputError) else str(error)
                self._found[pair] = Shortfall(doubt=f"The data could not be compared: {reason.rstrip('.')}.")
        return self._found[pair]

    def _compare(self, survivor: HostFacts, other: HostFacts) -> Shortfall:
        theirs, now = self._keys(other), self._keys(survivor)
        if theirs is None or now is None:
            raise DataError("the surveyed revision has been compacted since")
        differing = {key for key in theirs.differing(now) if not key.startswith(PROBE.encode())}
        has_common_key, doubt = not theirs.values.items().isdisjoint(now.values.items()), ""
        if theirs.revision <= 1:  # It has never had a key.
            differing = set()
        if differing and theirs.revision < now.revision:
            if then := self._keys(survivor, theirs.revision):
                differing &= theirs.differing(then)
            else:
                doubt = f"{survivor.name} has compacted revision {theirs.revision}, so its later writes count too."
        if not has_common_key:  # It has not deleted the survivor's keys, but has never had them.
            differing = differing & theirs.values.keys() or differing
        keys = KeyLoss(kept_count=len(now.values), discarded_count=len(theirs.values))
        for key in differing:
            if key not in now.values:
                keys.only_discarded.add(key)
            elif key in theirs.values:
                keys.changed.add(key)
            else:
                keys.only_kept.add(key)
        return Shortfall(len(differing), keys, doubt or self._other_data(survivor, other), has_common_key)

    def _other_data(self, survivor: HostFacts, other: HostFacts) -> str:
        """Return why data other than v3 keys may be lost; empty if none can be."""
        if other.data and other.data.error:
            return f"The files on {other.name} are damaged, so only its database was compared."
        if other.enables_v2 and has_v2_data(self._remotes[other.name], other):
            return f"{other.name} has v2 keys, which were not compared."
        if self._users(survivor) != self._users(other):
            return "Their users or roles differ."
        kept = find_keyless(self._remotes[survivor.name], survivor.conf.snap_dir)
        lacking = find_lacking(kept, find_keyless(self._remotes[other.name], other.conf.snap_dir))
        return lacking and f"{other.name} has {lacking} that {survivor.name} lacks."

    def _users(self, facts: HostFacts) -> object:
        remote = self._remotes[facts.name]
        if facts.api.is_healthy and not is_auth_enabled(remote):
            return None
        for _ in range(_ATTEMPTS):
            with suppress(ConcurrentWriteError):
                auth = read_database(remote, facts.conf.snap_dir, read_db()).auth
                return auth and (auth.revision, auth.grants)
        raise DataError(f"the database of {facts.name} kept changing while its users were read")

    def _keys(self, facts: HostFacts, revision: int = 0) -> KeyDigests | None:
        """Return a host's keys at a revision, by default its last; None if that has been compacted."""
        if (facts.name, revision) not in self._read:
            self._read[facts.name, revision] = self._read_keys(facts, revision)
        return self._read[facts.name, revision]

    def _read_keys(self, facts: HostFacts, revision: int) -> KeyDigests | None:
        remote = self._remotes[facts.name]
        if not facts.api.is_healthy or facts.api.status is None:
            return stored_digests(remote, facts, revision)
        revision = revision or facts.api.status.revision
        try:
            keys = served_keys(remote, page_bounds(remote, facts), revision)
            return KeyDigests(revision, {record.key: digest(record.value) for record in keys})
        except UnexpectedOutputError as error:
            if COMPACTED in error.found:
                return None
            raise
