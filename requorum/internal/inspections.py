"""What the steps do about the inspection of the survivor's data, which runs beside the joins. They call `inspections.NAME`."""

from collections.abc import Callable

from requorum.hosts.diagnosis.preflight.capacity import seconds_to_load
from requorum.hosts.plugin.waiting import wait_until_healthy
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.roles import Role, Roles, role, uninspected_hosts
from requorum.hosts.recovery.survivor_damage import inspection_of
from requorum.internal import operations
from requorum.plugin.steps.assertions import require
from requorum.plugin.steps.waiting import poll, require_result
from requorum.run.executor import Executor


@role
def unchecked_survivor(roles: Roles) -> set[str]:
    """Select the survivor if the cluster continues from one member's data, unless the survey has inspected that."""
    return set(roles.hosts(Role.SURVIVOR)) if roles.hosts(uninspected_hosts) else set()


def wait_for_same_data(cluster: Cluster, differing: Callable[[], list[str]], timeout: float) -> None:
    """Wait until `differing` finds no member whose data differs. Otherwise fail the current phase.

    A new member that gets the survivor's whole WAL has the true values, and so differs from a damaged database. The
    failure then names that damage, because no repeated join would succeed.
    """
    last, waited = poll(differing, [], timeout)
    if isinstance(last, list) and last:
        inspection = inspection_of(cluster)
        inspection.finish()
        require(inspection.problems)
    require_result([], last, waited)


def prepare_for_rescue(cluster: Cluster, executor: Executor) -> None:
    """Record any damage that the inspection has found, and restart a forced survivor, which a rescue would refuse."""
    inspection = inspection_of(cluster)
    if not inspection.problems:
        return
    survivor = cluster.survivor
    facts = survivor.read_facts("mark", "process")
    executor.apply(operations.marker.mark_damage(facts, inspection.damage))
    if facts.forced:
        executor.apply(operations.etcd.restart_if_forced(facts, seconds_to_load(survivor.surveyed)))
        wait_until_healthy(survivor)
