"""The special cases and the optimizations of the forced start, which its steps call as `forced_start.NAME`."""

from dataclasses import replace
from functools import partial

from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.replayed import ExpectedState
from requorum.hosts.diagnosis.preflight.capacity import seconds_to_load
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.plugin.backups import save_log
from requorum.hosts.procedures.bump.fixture import BumpCheck
from requorum.hosts.procedures.manual_force import ManualForceRepair
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.host import Host
from requorum.hosts.recovery.joins.join import is_restarted_later
from requorum.hosts.recovery.joins.stale_members import begin_probe, is_still_empty
from requorum.hosts.recovery.roles import Role
from requorum.internal import operations
from requorum.plugin.steps.step import action, note, note_each, postcondition
from requorum.plugin.steps.waiting import require_result
from requorum.run.change import Change
from requorum.run.executor import Executor


def begin_bumped_copy(host: Host, cluster: Cluster) -> None:
    """Begin to force and bump a copy of the data in the background, if the host needs one and its database is large."""
    if host.name in cluster.run.hosts(Role.FORCED_ON_COPY) and BumpCheck(cluster).begin_forced_copy():
        note("A second copy is forced and bumped in the background.")


def diagnose_again(cluster: Cluster) -> HostDiagnosis:
    """Survey and diagnose again after the fences.

    Unreachable hosts are probed meanwhile, and during the stop of etcd that follows.
    """
    begin_probe(cluster)
    if cluster.run.changes:
        diagnosis = cluster.diagnose_again(is_unchanged=partial(is_still_empty, cluster))
    else:  # No host has been fenced.
        diagnosis = cluster.diagnose_again()
    begin_probe(cluster)
    return diagnosis


def predict_keys(cluster: Cluster, data: DataDir) -> ExpectedState | None:
    """Return `Cluster.expected_state`. Unreachable hosts are probed meanwhile, and while the WAL is committed."""
    begin_probe(cluster)
    return cluster.expected_state(data)


def start_with_flag(executor: Executor, host: Host, cluster: Cluster) -> None:
    """Start etcd with --force-new-cluster, and save a pod's log of that start."""
    note_each([host.facts.advisor.forced_start_note])
    facts = host.etcd.read_facts("unit", "conf")  # A forced start may copy a file that was edited since the survey.
    leads_joins = host.name in cluster.run.hosts(Role.RESTARTED_LAST)
    changes = operations.etcd.force_new_cluster(facts, seconds_to_load(host.facts), leads_joins=leads_joins)
    executor.apply_together(changes)
    save_log(executor, facts, cluster, "forced-start")


def has_forced_copy(host: Host, cluster: Cluster) -> bool:
    """Return whether an earlier step has forced a copy of the survivor's data, so that etcd needs no flag."""
    return bool(cluster.run.hosts(Role.FORCED_ON_COPY)) or not host.facts.advisor.edits_settings


def start_on_forced_copy(host: Host, cluster: Cluster) -> None:
    """Move the data aside, and start etcd on the copy that was forced. This is the calling step's action."""
    if cluster.run.hosts(Role.FORCED_ON_COPY):
        _start_on_bumped_copy(host, cluster)
        return
    with action("replace the data with the forced copy, and start etcd") as executor:
        executor.apply(operations.marker.write_force_marker(host.facts, cluster.marker))
        executor.apply(operations.bump.start_on_forced(host.facts, cluster.recovery))


def _start_on_bumped_copy(host: Host, cluster: Cluster) -> None:
    """Move the data aside, and start etcd on the copy that was forced and bumped."""
    bump = BumpCheck(cluster)
    with action("replace the data with the forced and bumped copy, and start etcd") as executor:
        marker = operations.marker.write_force_marker(host.facts, cluster.marker)
        swap = operations.bump.swap(host.facts, cluster.recovery)
        executor.apply_together([*marker, *swap, *operations.bump.start(host.facts)])
    with postcondition("the survivor has its cluster ID, and a revision that is higher by the bump"):
        status = host.etcd.status
        require_result(bump.record.cluster_id, status.cluster_id, 0)
        lowest = bump.record.revision + bump.record.bump
        if status.revision < lowest:
            raise AssertionError(f"revision {status.revision}; expected at least {lowest}")
        note(f"The revision is now {status.revision}. The data from before the bump is in {bump.old_data}.")


def force_copy_again(cluster: Cluster) -> list[Change]:
    """Return the changes that force the survivor once more, without a flag."""
    facts = cluster.survivor.read_facts("machine")
    staging = operations.bump.stage_forced(facts, cluster.recovery, needs_login=cluster.run.auth_enabled)
    return [*staging, *operations.bump.start_on_forced(facts, cluster.recovery)]


def remove_flag(executor: Executor, host: Host, cluster: Cluster) -> HostFacts | None:
    """Make the next start a normal one, and restart etcd. If a later step does that, return the facts without the process."""
    settling = operations.bump.settle(host.facts)  # A revision bump may have been interrupted.
    executor.apply_together([*settling, *operations.etcd.leave_running_without_force(host.facts)])
    current = host.etcd.read_facts("unit", "process")
    if is_restarted_later(cluster, current):
        return replace(current, processes=())
    executor.apply(operations.etcd.restart_if_forced(current, seconds_to_load(host.facts)))
    return None


def is_flag_removed_later(host: Host, cluster: Cluster) -> bool:
    """Return whether the operator has forced this member, and the quorum needs it as it is until hosts have joined."""
    return host.name in ManualForceRepair.restarted_after_joins(cluster.run)
