"""What an unfinished recovery has changed on the hosts, and the plan to roll it back. `procedures.abort` makes that plan."""

from dataclasses import dataclass

from requorum.common import invocation
from requorum.common.parsing.backup_names import ASIDE_PREFIX
from requorum.hosts.diagnosis.preflight.certificates import is_renewed
from requorum.hosts.diagnosis.unreachable import Survey, reached_hosts
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import PATH, REWRITE_ADVICE, Marker
from requorum.hosts.facts.restore import stage_of
from requorum.run.diagnosis import RollbackPlan


@dataclass(frozen=True)
class HostRollbackPlan(RollbackPlan):
    """The rollback of a recovery whose markers are files on the hosts."""

    @property
    def missing_marker_advice(self) -> str:
        """What to do if the survivor has no marker, and is not in its original state."""
        restore = f"Or restore {PATH} on {self.survivor} (recovery {self.recovery}), then abort again."
        return f"{finish_advice()}\n{restore}\n{REWRITE_ADVICE}"


def finish_advice() -> str:
    return f"Finish the recovery: run `{invocation.command('recovery')}`."


def restoring_actions(facts: HostFacts) -> list[str]:
    """Describe the rollback of a host, except for starting etcd."""
    if facts.marker is None or facts.marker.found is None:
        return []  # The marker with the host's original state is written before anything is changed.
    baseline = facts.marker.found
    actions = []
    if facts.enabled_since:
        actions.append(f"Disable {facts.unit.runtime.unit} again.")
    if facts.unit.forced:
        actions.append("Remove --force-new-cluster.")
    for path in baseline.changed_files(facts.conf):
        # A file without a checksum did not exist before the recovery.
        actions.append(f"{'Restore' if baseline.checksums[path] else 'Remove'} {path}.")
    if facts.unit.probe_removed:
        actions.append("Restore the liveness probe in the manifest.")
    actions += client_actions(facts)
    if is_renewed(facts):
        actions.append("Keep the renewed certificates, and remove their requests.")
    elif facts.issuing.untouched:
        actions.append("Remove the certificate requests.")
    elif facts.issuing.there:
        actions.append("Replace the newly issued certificates with the original ones. The CA keeps its record of them.")
    if stage_of(facts):
        actions.append("Remove the data that was restored from the snapshot.")
    if facts.moved_aside:
        actions.append("Move the data back." if baseline.data else "Move back what was moved aside.")
        # Data that has appeared in its place comes from a join, unless it is the restored data that is removed above.
        if facts.has_data and not facts.restore:
            actions.append(f"Keep the data from the unfinished join in {ASIDE_PREFIX}{facts.marker.recovery}-after.")
    if facts.fence_lifted:
        actions.append("Restore the fence that was there before the recovery.")
    if facts.unit.fenced and not baseline.fenced:  # A fence from before this recovery is part of the original state.
        actions.append("Lift the fence.")
    return actions


def client_actions(facts: AnyFacts) -> list[str]:
    return [f"Restore {client.path}." for client in facts.clients.values() if client.is_edited]


def left_to_undo(marker: Marker, survey: Survey) -> list[str]:
    """Return the hosts on which this recovery has made a change that has not been rolled back.

    A stopped etcd does not count: without quorum, a pod waits minutes between restarts, whatever the recovery did.
    """
    names = []
    for facts in reached_hosts(survey):
        is_marked = facts.marker is not None and facts.marker.recovery == marker.recovery
        if is_marked and restoring_actions(facts):
            names.append(facts.name)
    return names


def is_marker_lost(marker: Marker, survey: Survey) -> bool:
    """Return whether the stopped survivor has lost this recovery's marker, so that its original state is unknown."""
    survivor = survey.get(marker.survivor)
    if not isinstance(survivor, HostFacts) or survivor.marker is not None:
        return False
    if survivor.processes:
        # A host that was unreachable during an abort may come back later with its marker. The running survivor is in
        # its original state then, and that host's fence may be lifted.
        return False
    # Markers are written before any host is changed, and removed last in an abort. If nothing is left to undo, the run
    # was interrupted at one of those two points, and the missing marker is harmless.
    return bool(left_to_undo(marker, survey))
