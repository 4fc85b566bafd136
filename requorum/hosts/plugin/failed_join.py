"""Roll back a failed join: remove the joiner or, if it has cost the cluster its quorum, force the survivor again."""

from collections.abc import Callable

from requorum.etcd.alarms import find_full_members
from requorum.hosts import operations
from requorum.hosts.diagnosis.preflight.capacity import seconds_to_load
from requorum.hosts.plugin.waiting import wait_until_writable
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.hosts.recovery.joins.join import dropped_voter, require_no_other_voters
from requorum.plugin.steps.assertions import require
from requorum.plugin.steps.step import note
from requorum.plugin.steps.waiting import becomes_true, wait_for
from requorum.run.change import Change
from requorum.run.executor import Executor

ForceCopy = Callable[[], list[Change]]


def roll_back_join(etcd: EtcdMember, cluster: Cluster, executor: Executor, force_copy: ForceCopy | None = None) -> str:
    """Undo a failed join so that the cluster accepts writes, keeping the joiner's data. Return what was done.

    `force_copy` returns the changes that force a survivor whose settings cannot be edited.
    """
    survivor = cluster.survivor
    if becomes_true(survivor.is_healthy, timeout=30):
        removal = operations.membership.remove_joiner(survivor.read_facts("members"), survivor.surveyed, etcd.surveyed)
        # Retry once: the connection may have dropped.
        if not executor.attempt(removal) or not executor.attempt(removal):
            return _finish_removal(etcd, cluster, executor)
        # A voter in a crash loop makes the quorum come and go, and etcd then refuses the removal.
        executor.attempt(operations.fence.fence_host(etcd.surveyed))
        if becomes_true(survivor.is_healthy, timeout=15):
            executor.apply(removal)
            return _finish_removal(etcd, cluster, executor)
    return _force_again(etcd, cluster, executor, force_copy)


def _finish_removal(etcd: EtcdMember, cluster: Cluster, executor: Executor) -> str:
    """Verify writes and fence the removed joiner. A member that was a voter before this run stays one."""
    survivor = cluster.survivor
    _disarm_for_removed_member(survivor, executor)
    wait_until_writable(survivor)
    if cluster.is_member(etcd):
        return f"{etcd.name} stays a member, as it was before this run. {survivor.name} accepts writes."
    fence_error = executor.attempt(operations.fence.fence_host(etcd.surveyed))
    return f"{survivor.name} accepts writes. {_describe_removal(etcd, fence_error)}"


def _force_again(etcd: EtcdMember, cluster: Cluster, executor: Executor, force_copy: ForceCopy | None) -> str:
    """Force a new cluster once more, because one of two voters is down. A recovery does this at most once.

    Nothing is lost: with two voters, every acknowledged write is in the WAL of both.
    """
    survivor, backup = cluster.survivor, cluster.backup.before_join_rollback
    facts, (dropped, voter) = survivor.surveyed, dropped_voter(cluster)
    executor.apply(operations.marker.mark_join_rollback(facts, cluster.marker, dropped))
    fence_error = executor.attempt(operations.fence.fence_host(voter.surveyed))
    executor.attempt(operations.fence.fence_host(etcd.surveyed))
    executor.apply(operations.etcd.stop(facts))
    require_no_other_voters(survivor, survivor.data, dropped)  # Check again, now that the WAL cannot change.
    executor.apply(operations.backup.back_up_data(facts, backup))
    data = survivor.data
    expected = cluster.expected_state(data)
    executor.apply(operations.etcd.commit_wal(facts, data, backup, whole=cluster.keeps_tail, proof=expected))
    require(cluster.check_survivor_data())
    if force_copy and not facts.advisor.edits_settings:
        executor.apply(force_copy())
    else:
        executor.apply(operations.etcd.force_new_cluster(survivor.read_facts("unit", "conf"), seconds_to_load(facts)))
    wait_for(survivor.voter_names, [facts.conf.name], timeout=60)
    executor.apply(operations.membership.remove_all_but_itself(survivor.read_facts("api")))
    executor.apply(operations.etcd.restart_without_force(survivor.read_facts("process"), seconds_to_load(facts)))
    _disarm_for_removed_member(survivor, executor)
    wait_until_writable(survivor)
    note("The cluster accepts writes again.", topic="writable")
    return f"{survivor.name} was forced once more and accepts writes. {_describe_removal(voter, fence_error)}"


def _disarm_for_removed_member(survivor: EtcdMember, executor: Executor) -> None:
    """Disarm NOSPACE if only removed members have raised it. etcd keeps their alarms, and goes on refusing writes."""
    facts = survivor.read_facts("api")
    api = facts.api
    if api.status is None or api.members is None:
        return
    full_ids = find_full_members(api.status.errors)
    member_ids = {member.id for member in api.members.members}
    if full_ids and full_ids.isdisjoint(member_ids):
        executor.attempt(operations.etcd.disarm_nospace(facts))


def _describe_removal(etcd: EtcdMember, fence_error: str) -> str:
    state = f"It could not be fenced ({fence_error}). A rerun fences it first." if fence_error else "It is fenced."
    return f"{etcd.name} is no longer a member. {state} Its data is kept."
