"""The parts of the forced start that differ with a revision bump, a manual force, or settings that cannot be edited."""

from __future__ import annotations

from requorum.api import operations
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.bump.fixture import BumpCheck
from requorum.hosts.procedures.manual_force import ManualForceRepair
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.host import Host
from requorum.hosts.recovery.roles import Role
from requorum.plugin.steps.step import action, note, postcondition
from requorum.plugin.steps.waiting import require_result
from requorum.run.change import Change


def begin_bumped_copy(host: Host, cluster: Cluster) -> None:
    """Begin to force and bump a copy of the data in the background, if the host needs one and its database is large."""
    if host.name in cluster.run.hosts(Role.FORCED_ON_COPY) and BumpCheck(cluster).begin_forced_copy():
        note("A second copy is forced and bumped in the background.")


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
        executor.apply(operations.marker.write_force_marker(host.facts, cluster.marker))
        executor.apply(operations.bump.swap(host.facts, cluster.recovery))
        executor.apply(operations.bump.start(host.facts))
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


def remove_force_flag(facts: HostFacts) -> list[Change]:
    """Make the next start a normal one. If a revision bump was interrupted, the data is put in order first."""
    return [*operations.bump.settle(facts), *operations.etcd.leave_running_without_force(facts)]


def is_flag_removed_later(host: Host, cluster: Cluster) -> bool:
    """Return whether the operator has forced this member, and the quorum needs it as it is until hosts have joined."""
    return host.name in ManualForceRepair.restarted_after_joins(cluster.run)
