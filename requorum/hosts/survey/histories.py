"""Read what tells a cluster that emptied hosts have bootstrapped from the original one. Changes nothing.

The survey does not read the disks of healthy members. Here they are read if the responses leave a doubt, and if the
hosts have separate histories, a member's data is damaged, or a WAL is still short enough to begin with a bootstrap.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import combinations

from requorum.common.shell import sh
from requorum.common.threads import map_concurrently
from requorum.etcd.storage.backend import Db, DbMember, read_record
from requorum.etcd.storage.data_dir import DataDir, unreadable
from requorum.etcd.storage.errors import ConcurrentWriteError, DataError
from requorum.etcd.storage.keyless import Keyless, read_keyless
from requorum.hosts.diagnosis.assessment.excess import has_unusable_data, stored_revision
from requorum.hosts.diagnosis.assessment.histories import find_hosts_to_compare, group_by_history
from requorum.hosts.diagnosis.assessment.origins import is_initial_member, is_restored, revision_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.storage.member_data import SEGMENTS, read_data, read_settled
from requorum.hosts.survey.answers import read_if_possible
from requorum.hosts.survey.forks import with_forks
from requorum.remote import Remote, RemoteError, harmless
from requorum.remote.probes.database import read_database

_ATTEMPTS = 5
"""How often a database is read while etcd keeps writing to it."""


def read_histories(
    remotes: Mapping[str, Remote], reached: Mapping[str, HostFacts], read: Callable[[HostFacts], DataDir]
) -> dict[str, HostFacts]:
    """Return the facts with `live_data`, `unrelated_to`, `forks` and `keyless` filled in where needed.

    `read` reads a data directory.
    """
    compared = {name: _with_last_record_compared(remotes, facts, reached.values()) for name, facts in reached.items()}
    return _with_keyless(remotes, with_forks(remotes, _with_live_data(remotes, compared, read)))


def _with_keyless(remotes: Mapping[str, Remote], reached: Mapping[str, HostFacts]) -> dict[str, HostFacts]:
    """Read the users, roles and leases, if a member that cannot start has a database to compare."""
    is_needed = any(has_unusable_data(facts) and stored_revision(facts) > 0 for facts in reached.values())
    if not is_needed:
        return dict(reached)

    def with_keyless(facts: HostFacts) -> HostFacts:
        has_database = facts.api.is_healthy or stored_revision(facts) > 0
        keyless = find_keyless(remotes[facts.name], facts.conf.snap_dir) if has_database else None
        return replace(facts, keyless=keyless)

    return {facts.name: facts for facts in map_concurrently(with_keyless, list(reached.values()))}


def find_keyless(remote: Remote, snap: str) -> Keyless | None:
    """Return the users, roles and leases of the database in a directory; None if they cannot be read."""
    with suppress(DataError, RemoteError):
        for _ in range(_ATTEMPTS):
            with suppress(ConcurrentWriteError):
                return read_database(remote, snap, read_keyless())
    return None


def _with_last_record_compared(
    remotes: Mapping[str, Remote], facts: HostFacts, hosts: Iterable[HostFacts]
) -> HostFacts:
    """Note which members have reached the revision of a member that does not serve, but with other writes.

    `find_unrelated` compares the intact members that are stopped.
    """
    revision = stored_revision(facts)
    unrelated = set(facts.unrelated_to)
    for other in hosts:
        is_intact = other.data is not None and not other.data.is_damaged
        is_compared = other.api.is_healthy or (is_intact and has_unusable_data(facts))
        if is_compared and 1 < revision <= revision_of(other):
            own, theirs = ((remotes[host.name], host.conf.snap_dir) for host in (facts, other))
            if have_common_record(own, revision, theirs) is False:
                unrelated.add(other.name)
    return replace(facts, unrelated_to=frozenset(unrelated))


def _with_live_data(
    remotes: Mapping[str, Remote], reached: Mapping[str, HostFacts], read: Callable[[HostFacts], DataDir]
) -> dict[str, HostFacts]:
    updated = {name: replace(facts, live_data=None) for name, facts in reached.items()}
    healthy = [facts for facts in updated.values() if facts.api.is_healthy]
    hosts = list(updated.values())
    if not healthy or not _is_in_doubt(hosts):
        return updated
    has_new_cluster = any(f.data is not None and (is_initial_member(f.data) or is_restored(f)) for f in hosts)
    # A member with data has run, so a quorum that has never heard from it is another cluster.
    unheard = {member.id for facts in healthy for member in facts.members if not member.client_urls}
    has_new_cluster |= any(f.data and f.data.node_id in unheard and not f.data.unwritten for f in hosts)
    is_split = len(group_by_history(find_hosts_to_compare(hosts))) > 1
    is_needed = is_split or has_new_cluster or any(map(has_unusable_data, hosts))
    if not (is_needed or any(map_concurrently(lambda f: _has_short_wal(remotes[f.name], f), healthy))):
        return updated

    def with_live_data(facts: HostFacts) -> HostFacts:
        data = read_busy_member(remotes[facts.name], facts) if facts.advisor.implies_control_plane else read(facts)
        return replace(facts, live_data=data)

    updated |= {facts.name: facts for facts in map_concurrently(with_live_data, healthy)}
    unrelated = find_unrelated(remotes, [replace(f, data=f.on_disk) for f in updated.values()])
    return updated | {name: replace(updated[name], unrelated_to=f.unrelated_to) for name, f in unrelated.items()}


def read_busy_member(remote: Remote, facts: HostFacts) -> DataDir:
    """Return a healthy member's WAL, with its own responses in place of its database.

    Kubernetes writes all the time, and a database that changes cannot be read in several round trips.
    """
    status = facts.api.status
    if status is None or facts.api.members is None:
        return unreadable("the member did not report its status", unread=True)
    listed = tuple(DbMember(m.id, m.name, m.peer_urls, m.client_urls, m.is_learner) for m in facts.members)
    db = Db(
        page_size=0,
        txid=0,
        consistent_index=status.raft_index,
        term=status.raft_term,
        revision=status.revision,
        compact_revision=0,
        members=listed,
        removed=(),
        learners=None,
        auth_enabled=False,
        alarms=(),
        size=status.db_bytes,
    )
    return read_settled(
        lambda: read_data(remote, facts.conf.wal_dir, facts.conf.snap_dir, db, facts.machine.etcd_version)
    )


def _is_in_doubt(reached: Sequence[HostFacts]) -> bool:
    """Return whether a member with data is outside the quorum, or the healthy members' responses do not fit together.

    Within one cluster an entry adds at most one revision. A member that is applying entries may also raise a doubt.
    So does a failed voter, or any kubeadm node, because emptied members may have made the quorum.
    """
    healthy = [facts.api for facts in reached if facts.api.is_healthy]
    lists = {frozenset(m.id for m in api.members.members) for api in healthy if api.members is not None}
    voters = {facts.name: len(facts.api.members.voters) for facts in reached if facts.api.members is not None}
    pairs = combinations([api.status for api in healthy if api.status is not None], 2)
    return (
        any(facts.data is not None and not facts.data.empty for facts in reached)
        or len(lists) > 1
        or len({api.status.member_id for api in healthy if api.status}) < len(healthy)
        or any(count > len(healthy) for count in voters.values())
        or any(facts.advisor.implies_control_plane for facts in reached)
        or any(abs(a.revision - b.revision) > abs(a.raft_index - b.raft_index) for a, b in pairs)
    )


def _has_short_wal(remote: Remote, facts: HostFacts) -> bool:
    """Return whether the segments that a survey reads are the whole WAL."""
    listed = read_if_possible(remote, harmless(sh(t"ls {facts.conf.wal_dir}")), 15).split()
    sequence = [name.partition("-")[0] for name in listed if name.endswith(".wal")]
    return "0" * 16 in sequence and len(sequence) <= SEGMENTS


def have_common_record(copy: tuple[Remote, str], revision: int, other: tuple[Remote, str]) -> bool | None:
    """Return whether the newest record of `other` up to `revision` is also in `copy`, which is at that revision.

    Each database is given as a host and its `snap` directory. Return None if `other` has no such record, or if either
    database cannot be read.
    """
    try:
        record = read_database(*other, read_record((revision + 1).to_bytes(8, "big")))
        return None if record is None else record == read_database(*copy, read_record(record[1]))
    except DataError, RemoteError:
        return None


def find_unrelated(remotes: Mapping[str, Remote], hosts: Sequence[HostFacts]) -> dict[str, HostFacts]:
    """Return the hosts whose data does not share a history with another host's, with `unrelated_to` filled in.

    Databases are compared only if the two WALs have no sampled index in common. That happens because only the end of a long
    WAL is read, and a snapshot may have truncated it.
    """
    readable = [
        (f, f.data, f.data.db) for f in hosts if f.data and f.data.db and not f.data.error and not f.data.unwritten
    ]
    readable.sort(key=lambda entry: entry[2].revision)
    updated: dict[str, HostFacts] = {}
    for (older, older_data, older_db), (newer, newer_data, _) in combinations(readable, 2):
        if older_data.cluster_id != newer_data.cluster_id or older_data.samples.keys() & newer_data.samples.keys():
            continue
        first, second = ((remotes[f.name], f.conf.snap_dir) for f in (older, newer))
        if have_common_record(first, older_db.revision, second) is False:
            for facts, other in ((older, newer), (newer, older)):
                current = updated.get(facts.name, facts)
                updated[current.name] = replace(current, unrelated_to=current.unrelated_to | {other.name})
    return updated
