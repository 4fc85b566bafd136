"""Find out whether a member without quorum has keys of Kubernetes, however long ago they were written.

Invariant: in doubt, it has. A needless bump makes clients list again, but a missing one makes them miss events.

The database is sorted by revision, so a key cannot be looked up. The host searches the whole file instead.
"""

from __future__ import annotations

import re
import shlex

from requorum.common import progress
from requorum.etcd.storage.control_plane import KUBERNETES_PREFIXES
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.errors import DataError
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.run import Run
from requorum.hosts.storage.member_data import has_unapplied_kubernetes_write, predict_keys
from requorum.remote import Remote

MAX_FETCHED = 128 << 20
"""A larger database is not fetched to tell existing keys from deleted ones, because that would prolong the outage."""

# A record begins with 0x0a, which is a line break. The key's length, the key and 0x10 follow (mvccpb.KeyValue).
_PREFIXES = "|".join(re.escape(prefix.decode()) for prefix in KUBERNETES_PREFIXES)
_RECORD = rf"^[\x80-\xff]?.?({_PREFIXES})[^\x00\x10]*\x10"
_NO_MATCH = 1
"""The exit code of grep."""


class KeySearch:
    """Searches a member once, although a run repeats its diagnosis."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._results: dict[tuple[str, int], bool] = {}

    def has_kubernetes_keys(self, facts: HostFacts) -> bool:
        """Return whether there are such keys that the survey may have missed. Raises RemoteError."""
        data = facts.on_disk
        if data is None or not data.has_older_writes:
            return False
        state = (facts.name, data.last_keepable_index)
        if state not in self._results:
            self._results[state] = has_kubernetes_keys(self._run.remotes[facts.name], facts, data)
        return self._results[state]


def has_kubernetes_keys(remote: Remote, facts: HostFacts, data: DataDir) -> bool:
    """Return whether a member has a key of Kubernetes once it has applied its WAL. Raises RemoteError."""
    size = data.db.size if data.db else 0
    try:
        if not _may_have_record(remote, facts, size) and not has_unapplied_kubernetes_write(remote, facts, data):
            return False
        if size > MAX_FETCHED:
            return True
        store = predict_keys(remote, facts, data, data.last_keepable_index, may_vote=True)
    except DataError:
        return True
    return any(key.startswith(KUBERNETES_PREFIXES) for key in store.keys)


def _may_have_record(remote: Remote, facts: HostFacts, size: int) -> bool:
    """Search the database, and any that a leader has sent. Their history and their free pages can match too."""
    snap = shlex.quote(facts.conf.snap_dir)
    command = f"""#: search the database for keys of Kubernetes
shopt -s nullglob
LC_ALL=C grep -aqP '{_RECORD}' {snap}/db {snap}/*.snap.db"""
    with progress.task("Search the database for keys of Kubernetes"):
        return remote.run(command, seconds=progress.seconds_for(size, base=60)).exit != _NO_MATCH
