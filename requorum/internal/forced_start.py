"""What the steps of the forced start need, which they call as `forced_start.NAME`."""

from functools import partial

from requorum.common.problems import Problem
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.replayed import ExpectedState
from requorum.hosts.diagnosis.lineage import check_wal_unchanged
from requorum.hosts.diagnosis.preflight.capacity import seconds_to_load
from requorum.hosts.diagnosis.preflight.hosts import check_not_forced
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.plugin.image_tools import note_if_tested_without_image
from requorum.hosts.procedures.bump.fixture import BumpCheck
from requorum.hosts.procedures.drill.procedure import find_hosts_to_notify
from requorum.hosts.procedures.manual_force import ManualForceRepair
from requorum.hosts.procedures.quota.procedure import FreeSpace
from requorum.hosts.recovery.fixtures.cluster import Cluster, commit_wal_advice
from requorum.hosts.recovery.host import Host
from requorum.hosts.recovery.joins.join import is_restarted_later
from requorum.hosts.recovery.joins.stale_members import (
    begin_probe,
    check_no_data_returned,
    check_none_returned,
    is_still_empty,
)
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.survivor_comparison import compare_with_backup, not_compared_note
from requorum.internal import operations
from requorum.plugin.steps.reads import declarable
from requorum.plugin.steps.step import note
from requorum.run.change import Change


def begin_bumped_copy(host: Host, cluster: Cluster) -> None:
    """Begin to force and bump a copy of the data in the background, if the host needs one and its database is large."""
    if host.name in cluster.run.hosts(Role.FORCED_ON_COPY) and BumpCheck(cluster).begin_forced_copy():
        note("A second copy is forced and bumped in the background.")


@declarable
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


@declarable
def read_data(host: Host) -> DataDir:
    """Read the host's WAL and database as they are now."""
    return host.etcd.data


@declarable
def find_unfenced(cluster: Cluster) -> list[str]:
    """Return the other reachable hosts that are not fenced now."""
    return cluster.unfenced()


@declarable
def check_survivor_data(cluster: Cluster) -> list[Problem]:
    """Return a problem if a forced start would lose anything that is in the survivor's database."""
    return cluster.check_survivor_data()


def predict_keys(cluster: Cluster, data: DataDir) -> ExpectedState | None:
    """Return `Cluster.expected_state`. Unreachable hosts are probed meanwhile, and while the WAL is committed."""
    begin_probe(cluster)
    return cluster.expected_state(data)


def announce_in_drill(cluster: Cluster) -> list[Change]:
    """Return the changes that tell the members which a drill has stopped that its forced start begins."""
    changes = []
    for name in find_hosts_to_notify(cluster.run):
        changes += operations.marker.write_marker(cluster.run.reached[name], cluster.marker)
    return changes


def flag_changes(host: Host, cluster: Cluster) -> list[Change]:
    """Return the changes that fence the host, allow one start with --force-new-cluster, and start etcd."""
    facts = host.etcd.read_facts("unit", "conf")  # A forced start may copy a file that was edited since the survey.
    leads_joins = host.name in cluster.run.hosts(Role.RESTARTED_LAST)
    return operations.etcd.force_new_cluster(facts, seconds_to_load(host.facts), leads_joins=leads_joins)


def has_forced_copy(host: Host, cluster: Cluster) -> bool:
    """Return whether an earlier step has forced a copy of the survivor's data, so that etcd needs no flag."""
    return bool(cluster.run.hosts(Role.FORCED_ON_COPY)) or not host.facts.advisor.edits_settings


def force_copy_again(cluster: Cluster) -> list[Change]:
    """Return the changes that force the survivor once more, without a flag."""
    facts = cluster.survivor.read_facts("machine")
    staging = operations.bump.stage_forced(facts, cluster.recovery, needs_login=cluster.run.auth_enabled)
    return [*staging, *operations.bump.start_on_forced(facts, cluster.recovery)]


def is_flag_removed_later(host: Host, cluster: Cluster) -> bool:
    """Return whether the operator has forced this member, and the quorum needs it as it is until hosts have joined."""
    return host.name in ManualForceRepair.restarted_after_joins(cluster.run)


def is_full(cluster: Cluster) -> bool:
    """Return whether the database refuses writes until a later step has freed space and disarmed the alarm."""
    return bool(FreeSpace(cluster.run).members)
