"""Put a host under the recovery's control and release it. Steps call `host_state.NAME`."""

from collections.abc import Iterator

from requorum.common.problems import Problem
from requorum.hosts.diagnosis.health import boot_state_note, inventory_cleanup_notes
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.plugin.image_tools import check_extracted_version, needs_version_check, provide_tools
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.host import Host
from requorum.hosts.recovery.roles import Role
from requorum.hosts.runtimes.static_pod import probe as liveness_probe
from requorum.internal import operations
from requorum.plugin.steps.step import note
from requorum.remote.probes.volatile import describe_volatile
from requorum.run.change import Change
from requorum.run.executor import Executor
lazy from requorum.hosts.procedures.members.tasks import list_key_tasks, list_retirement_tasks


def marker_history(host: Host, cluster: Cluster) -> dict[str, bool]:
    """Return what the marker records about the host's past. An abort must leave a removed member fenced, for example."""
    return {
        "removed": host.name in cluster.diagnosis.stale_members,
        "lost": cluster.run.has_lost_marker(host.name),
        "foreign": host.name in cluster.diagnosis.stopped_after_abort,
    }


def fence_changes(host: Host, cluster: Cluster) -> Iterator[Change]:
    """Yield the changes that fence the host, and that keep a liveness probe from killing etcd when it joins later.

    In a restore, the first host's step fences all hosts at once, because each can take a minute to stop.
    """
    diagnosis, hosts = cluster.diagnosis, [host.facts]
    if diagnosis.restore is not None and diagnosis.survivor in diagnosis.others:
        hosts = [
            facts for facts in cluster.reached if facts.name in diagnosis.others and host.name == diagnosis.survivor
        ]
    for facts in hosts:
        yield from (*operations.fence.fence_host(facts), *liveness_probe.remove_probe(facts))


def remove_partial_copies(executor: Executor, facts: HostFacts) -> None:
    """Remove the incomplete backups of interrupted runs. A failure is noted and does not stop the run."""
    if error := executor.attempt(operations.backup.remove_partial_copies(facts)):
        note(f"Incomplete copies remain in the backup directory: {error}")
    if error := executor.attempt(operations.bump.discard_unused(facts)):
        note(f"An unused copy remains in the data directory: {error}")


def finish_any_restore(executor: Executor, facts: HostFacts, cluster: Cluster) -> None:
    """Record a finished restore on its members, and remove its files. After an ordinary recovery there are none."""
    if facts.name in cluster.run.hosts(Role.FINAL_MEMBERS):
        executor.apply(operations.marker.record_restore(facts, cluster.marker, cluster.reached))
    # Only now: until that record exists, the staging directory is what shows that the cluster has started.
    executor.apply(operations.restore.remove_staging(facts))
    executor.apply(operations.restore.remove_upload(facts, cluster.backup.directory))


def retirement_tasks(cluster: Cluster) -> Iterator[str]:
    """Yield what is left to the operator once members are retired."""
    return list_retirement_tasks(cluster.run)


def manual_tasks(cluster: Cluster) -> Iterator[str | Problem]:
    """Yield what is left to the operator: etcd's clients, the inventory, and settings that Requorum did not edit."""
    run = cluster.run
    yield from run.client_manual_tasks()
    yield from cluster.tasks_after_bump()
    if lost := list(filter(run.inventory.consent.keeps_stopped, run.reached)):
        yield from list_key_tasks(run, lost)
    yield from inventory_cleanup_notes(run.inventory, run.hosts(Role.FINAL_MEMBERS))
    yield from cluster.unchanged_settings_tasks()
