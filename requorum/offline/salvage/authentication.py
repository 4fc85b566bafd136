"""Find out whether the result of a replay has authentication enabled, and whether the data that it replaces has."""

from collections.abc import Iterable
from contextlib import suppress

from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.auth_store import AuthStore
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.expected_state import read_users_and_roles
from requorum.etcd.storage.mvcc import Keyspace
from requorum.etcd.storage.permissions import Gate
from requorum.etcd.storage.requests import Auth, read_request, read_sender
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.versions import NEWEST_REHEARSED, capabilities
from requorum.offline.backups.snapshot_file import FileImage, read_users
from requorum.offline.salvage.provider import Provider
from requorum.offline.salvage.sources import Replay


def predict_users(base: Snapshot | None, entries: Iterable[Entry], version: str) -> AuthStore | None:
    """Return the users after a replay, if authentication is known to be enabled then.

    A user that an entry has changed has no password hash. Only the finished snapshot shows that.
    """
    gate = Gate(Keyspace(0, 0, {}), None, capabilities(version or NEWEST_REHEARSED), read_users_and_roles(None))
    try:
        if base:
            gate.auth = read_users(base)
            with open(base.local_path, "rb") as file:
                gate.dormant = read_users_and_roles(FileImage(file))
        for entry in entries:
            if not entry.type and isinstance(request := read_request(entry.data), Auth):
                gate.apply(request, read_sender(entry.data))
    except DataError:
        return None
    return gate.auth


def has_auth(chosen: Replay, version: str) -> bool:
    """Return whether a replay ends with authentication enabled. A rescue or a rewind must have its base written."""
    return predict_users(chosen.base, chosen.entries, version) is not None


def has_later_auth(chosen: Replay, provider: Provider) -> bool:
    """Return whether the members' files show that authentication was enabled beyond the end of a replay."""
    for base in provider.bases.own:
        # The indexes of another history cannot be compared.
        if base.has_auth and (base.index > chosen.last_index or not chosen.is_current):
            return True
    if not chosen.may_lose:
        return False
    for stretch in provider.wals.read().current:
        later = stretch.between(chosen.last_index + 1, stretch.last) if chosen.is_current else stretch
        if any(map(_enables_auth, later)):
            return True
    return False


def _enables_auth(entry: Entry) -> bool:
    with suppress(DataError):
        if not entry.type and isinstance(request := read_request(entry.data), Auth):
            return request.enables
    return False
