"""Builders of hosts with separate histories, and a fake of the comparison of their keys."""

from dataclasses import replace

from requorum.common.decisions import UNDECIDED
from requorum.etcd.storage.backend import Alarm
from requorum.etcd.storage.data_dir import Crash
from requorum.etcd.storage.key_loss import KeyLoss, KeySample
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.etcd.survival.comparison import Shortfall
from requorum.hosts.diagnosis.assessment.capabilities import Capabilities
from requorum.hosts.diagnosis.assessment.selection import select_history
from requorum.inventory.decisions import with_decisions
from tests.unit.builders import CLUSTER, THREE, data, healthy, inventory, members, name, node, peer, stopped

OTHER = CLUSTER + 1
THIRD = CLUSTER + 2


def at_rest(n, cluster=CLUSTER, *, revision=50, among=THREE, **more):
    """Return a stopped member. Each of its entries has raised the revision by one."""
    index = revision + 49
    position = {"last": (2, index + 1), "commit": index, "consistent": index, "revision": revision}
    return stopped(n, data(n, members(*among), cluster=cluster, **position, **more))


def serving(n, cluster=CLUSTER, *, revision=50, among=None):
    """Return a member of a quorum, which is the only voter unless `among` says otherwise."""
    facts = healthy(n, members(*(among or [n])), leader=n, cluster=cluster)
    status = replace(facts.api.status, revision=revision, raft_index=revision + 50)
    return replace(facts, api=replace(facts.api, status=status))


def with_data(facts, **changes):
    return replace(facts, data=replace(facts.data, **changes))


def damaged(facts):
    return with_data(facts, crash=Crash("panic: freepages: failed to get all reachable pages"))


def restored(facts):
    return with_data(facts, log=replace(facts.data.log, is_restored=True))


def alarmed(facts):
    return with_data(facts, db=replace(facts.data.db, alarms=(Alarm(facts.data.node_id, "CORRUPT"),)))


def bootstrap(among=THREE):
    """Return the first entries in the WAL of a cluster that these hosts have bootstrapped."""
    return tuple(ConfChange(index, "add", node(n), f"m{n}", (peer(n),), 1) for index, n in enumerate(among, 1))


def blank(n, cluster=CLUSTER, *, among=None):
    """Return an emptied host that has bootstrapped a cluster, which serves and has had no write."""
    among = among or [n]
    position = {"last": (2, 7), "commit": 7, "consistent": 7, "revision": 1}
    on_disk = data(n, members(*among), cluster=cluster, **position, changes=bootstrap(among), unwritten=True)
    return replace(serving(n, cluster, revision=1, among=among), live_data=on_disk)


def mixed_quorum():
    """Return an original member, and an emptied host that has bootstrapped under the same IDs. Both serve."""
    original = replace(serving(0, among=THREE), live_data=data(0, samples={100: (2, 1)}))
    return [original, blank(1, among=THREE)]


def fake_comparison(*keys):
    """Return a comparison for which host n has the keys `keys[n]`. Each letter is a key."""
    keys_of = {name(n): set(letters) for n, letters in enumerate(keys)}

    def compare(kept, other):
        kept_keys = keys_of[kept.name]
        other_keys = keys_of[other.name]
        missing = KeySample()
        for key in other_keys - kept_keys:
            missing.add(key.encode())
        loss = KeyLoss(missing, kept_count=len(kept_keys), discarded_count=len(other_keys))
        return Shortfall(missing.count, loss, has_common_key=bool(kept_keys & other_keys))

    return compare


def given(flags=UNDECIDED):
    return with_decisions(inventory(5), flags)


def select(*hosts, keys=(), flags=UNDECIDED):
    """Return the selection among these hosts. Without `keys`, the run cannot compare them."""
    return select_history(given(flags), hosts, Capabilities(compare=fake_comparison(*keys) if keys else None))


def asked(selection):
    """Return the flags that the selection advises; none if it needs no decision."""
    return selection.problems[0].decisions if selection.problems else UNDECIDED
