"""Compare the keys of an undelete with what the cluster has under their names now."""

from collections import defaultdict
from collections.abc import Collection, Sequence

from requorum.etcd.api.client import EtcdClient, Pair
from requorum.etcd.storage.kubernetes_objects import is_terminating, read_object
from requorum.etcd.storage.kubernetes_order import ROOTS, SECRETS, split_key
from requorum.run.undelete.changes import DELETED, ENDING, EXISTS, OTHER_SECRET, RETIRED, WRITTEN

_SHORT_LIVED = (b"events", b"leases", b"jobs", b"controllerrevisions", b"endpointslices", b"services/endpoints")
_REPLACEABLE = (b"pods", b"replicasets")
"""Controllers delete these in their ordinary work too, but only if they own them."""


def judge_existing(old: Pair, now: Pair) -> str:
    """Return the outcome for a key that was left alone because it exists."""
    if not old.key.startswith(ROOTS):
        return EXISTS
    if _is_other_secret(old, now):
        return OTHER_SECRET
    return ENDING if is_terminating(now.value) and not _is_short_lived(old) else EXISTS


def review_keys(
    client: EtcdClient, pairs: Sequence[Pair], outcomes: dict[bytes, str], prefixes: Collection[bytes]
) -> None:
    """Read the keys again, and correct the outcomes of those that clients have changed. Raises RemoteError."""
    now = _read(client, [pair.key for pair in pairs], prefixes)
    gone = []
    for old in pairs:
        present, outcome = now.get(old.key), outcomes.get(old.key)
        if outcome == EXISTS and present:
            outcomes[old.key] = judge_existing(old, present)
        elif outcome == WRITTEN and (present is None or _was_deleted(old, present)):
            gone.append(old)
        elif outcome == WRITTEN and present and _is_other_secret(old, present):
            outcomes[old.key] = OTHER_SECRET
    ended = client.find_ended_leases({pair.lease for pair in gone})
    outcomes.update({pair.key: RETIRED if pair.lease in ended or _is_short_lived(pair) else DELETED for pair in gone})


def _read(client: EtcdClient, keys: Sequence[bytes], prefixes: Collection[bytes]) -> dict[bytes, Pair]:
    """Read one range for each Kubernetes resource, with the values, and one for each other prefix, without them."""
    groups = defaultdict(list)
    for key in keys:
        if root := next(filter(key.startswith, ROOTS), b""):
            groups[root + split_key(key).resource, True].append(key)
        else:
            groups[next(filter(key.startswith, prefixes)), False].append(key)
    return {
        pair.key: pair
        for (_, values), group in groups.items()
        for pair in client.read_range(min(group), max(group) + b"\0", values=values)
        if values or not pair.key.startswith(ROOTS)
    }


def _was_deleted(old: Pair, now: Pair) -> bool:
    """Return whether an object only waits for its finalizers, or has been created again."""
    if not old.key.startswith(ROOTS):
        return False
    if now.version == 1 and now.value != old.value:  # This also works for an encrypted object, whose UID is hidden.
        return True
    before, after = read_object(old.value), read_object(now.value)
    return is_terminating(now.value) or bool(before and after and before.uid != after.uid)


def _is_other_secret(old: Pair, now: Pair) -> bool:
    if not old.key.startswith(ROOTS) or split_key(old.key).resource != SECRETS:
        return False
    before, after = read_object(old.value), read_object(now.value)
    return before.uid != after.uid if before and after else old.value != now.value


def _is_short_lived(old: Pair) -> bool:
    resource = split_key(old.key).resource if old.key.startswith(ROOTS) else b""
    if resource in _REPLACEABLE:
        return (resource_object := read_object(old.value)) is None or bool(resource_object.owners)
    return resource in _SHORT_LIVED
