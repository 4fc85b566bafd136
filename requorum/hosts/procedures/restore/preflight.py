"""Check that a host can become an initial member of a restored cluster, and decide on the revision bump."""

from collections.abc import Collection, Iterable, Sequence
from datetime import datetime

from requorum.common.parsing.urls import host_of
from requorum.common.problems import Problem
from requorum.etcd.bump import Bump, Reason, choose_amount, decide_bump
from requorum.etcd.restore import Restore
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.versions import release_of
from requorum.hosts.diagnosis.bump import has_bump_flags
from requorum.hosts.diagnosis.preflight.capacity import check_room_for_snapshot
from requorum.hosts.diagnosis.preflight.hosts import check_joinable, check_name_differs
from requorum.hosts.diagnosis.preflight.identity import advertises_loopback, advise_own_peer_url
from requorum.hosts.diagnosis.preflight.requirements import check_etcdutl, check_user_access, restore_tool_version
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.restore import Stage, stage_of
from requorum.hosts.procedures.restore.rules import describe_losses
from requorum.remote.probes.volatile import check_lasting


def check_restorable(
    facts: HostFacts,
    members: Sequence[HostFacts],
    coordinator: HostFacts,
    snapshot: Snapshot,
    certificate_problems: Sequence[Problem],
    *,
    made: Collection[str] = (),
) -> list[Problem]:
    """Return why a host cannot start from the snapshot together with the other members.

    Args:
        facts: The host.
        members: All restored hosts, including this one.
        coordinator: The member whose version, clock and CA the others must match.
        snapshot: The snapshot.
        certificate_problems: As for `check_joinable`.
        made: As for `check_joinable`.
    """
    is_staged = facts.has_restored_data or stage_of(facts) not in (None, Stage.PARTIAL)
    return [
        *check_joinable(facts, coordinator, certificate_problems, made=made, is_alone=len(members) == 1),
        *_check_distinct(facts, members, coordinator),
        *_check_unchanged(facts),
        *check_user_access(facts, creates_wal=False),
        *check_room_for_snapshot(facts, snapshot.size, is_staged=is_staged),
        *([] if is_staged else check_lasting(facts.name, facts.machine.provisions.volatile)),
    ]


def _check_distinct(facts: HostFacts, members: Sequence[HostFacts], coordinator: HostFacts) -> list[Problem]:
    """Find settings that were copied from another host. `check_joinable` compares the name with the coordinator's."""
    conf = facts.conf
    problems = []
    for other in (member for member in members if member.name != facts.name):
        if coordinator.name not in (facts.name, other.name):
            problems += check_name_differs(facts, other)
        if shared := sorted(set(conf.peer_urls) & set(other.conf.peer_urls)):
            summary = f"It advertises the peer URL {shared[0]}, as does {other.name}."
            is_own = host_of(shared[0]) in facts.machine.addresses and not advertises_loopback(facts)
            remedy = f"Correct it on {other.name}." if is_own else advise_own_peer_url(facts)
            problems.append(Problem("peer-url-duplicate", facts.name, summary, remedy))
    return problems


def _check_unchanged(facts: HostFacts) -> list[Problem]:
    """Find a host whose name or peer URLs are no longer those in the member list of the unfinished restore."""
    if facts.restore is None or facts.name not in facts.restore.hosts:
        return []
    fixed, conf = facts.restore.member_on(facts.name), facts.conf
    if (fixed.name, set(fixed.peer_urls)) == (conf.name, set(conf.peer_urls)):
        return []
    summary = (
        f"The restore was begun with member {fixed.name} at {', '.join(fixed.peer_urls)}, "
        f"but the settings now have {conf.name} at {', '.join(conf.peer_urls)}."
    )
    remedy = "Change the settings back. If the restored cluster has not started, you can also abort and restore again."
    return [Problem("restore-member-changed", facts.name, summary, remedy)]


def amount_for_restore(reached: Sequence[HostFacts], snapshot: Snapshot, now: datetime) -> int:
    """Return how far a new restore has to raise the revision."""
    highest = max(snapshot.highest_revision, *map(_highest_revision, reached))
    return choose_amount(snapshot.revision, highest, now)


def recall_bump(reached: Sequence[HostFacts], restore: Restore, snapshot: Snapshot) -> Bump:
    """Return the bump of a restore that has begun. It keeps its amount, whatever the inventory says now."""
    if restore.bump:
        return Bump(restore.bump)
    # The old members may have accepted writes since the restore began.
    old_members = [facts for facts in reached if facts.cluster_id != restore.cluster_id]
    has_later_writes = any(describe_losses(facts, snapshot, is_declared_lost=False) for facts in old_members)
    if not has_later_writes and all(facts.marker.lossless for facts in reached if facts.marker):
        return decide_bump(None, 0, is_lossless=True)
    return Bump(0, Reason.EARLIER_RUN, "The restore was begun without a bump.")


def _highest_revision(facts: HostFacts) -> int:
    """Return the highest revision that a host shows its cluster to have had. The record of a bump outlasts the data."""
    earlier = (facts.restored_by.restore, facts.restored_by.database_bump) if facts.restored_by else ()
    return max(
        facts.api.status.revision if facts.api.status else 0,
        (facts.data.revision or 0) if facts.data else 0,
        facts.db_only_revision,
        *(record.revision + record.bump for record in earlier if record),
    )


def check_versions(snapshot: Snapshot, hosts: Sequence[HostFacts]) -> list[Problem]:
    return [*check_not_newer(snapshot, hosts), *(problem for facts in hosts for problem in check_etcdutl(facts))]


def check_not_newer(snapshot: Snapshot, hosts: Iterable[HostFacts]) -> list[Problem]:
    """Return a problem for each host whose etcd is an older release than the one that wrote the snapshot.

    Such an etcd may start, and silently ignore or misread what it does not know.
    """
    wrote = snapshot.etcd_version
    return [
        Problem(
            "snapshot-too-new",
            facts.name,
            f"The snapshot {snapshot.label} was written by etcd {wrote}, but this host has etcd {own}.",
            f"Install etcd {wrote} on every host, or restore a snapshot that this version wrote.",
        )
        for facts in hosts
        if not facts.version_unconfirmed
        and (own := facts.machine.etcd_version)
        and () < release_of(own) < release_of(wrote)
    ]


def check_restore_tool(facts: HostFacts, *, bumps: bool) -> list[Problem]:
    """Return why the programs that were extracted from an image cannot make the restore that was planned."""
    version = restore_tool_version(facts)
    if (problems := check_etcdutl(facts)) or not bumps or has_bump_flags(facts):
        return problems
    summary = f"The restore was planned with a revision bump, which this host's restore tool ({version}) cannot make."
    remedy = (
        f"Install the etcdctl or etcdutl of etcd {facts.machine.etcd_version} on the host, "
        "or set `etcd.bump_revision: false` in the inventory."
    )
    return [Problem("version-found-late", facts.name, summary, remedy)]
