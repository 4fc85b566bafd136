"""Tell work on a healthy cluster from an outage, in which a site's steps run."""

from requorum.hosts.procedures.registry import Procedures
from requorum.hosts.procedures.repair import is_alarmed
from requorum.hosts.recovery.run import Run
from requorum.run.verdict import Verdict


def is_maintenance(run: Run) -> bool:
    """Return whether the survey shows that nothing has failed, and that the run only does planned work."""
    diagnosis = run.current_diagnosis
    if diagnosis.verdict in (Verdict.HEALTHY, Verdict.UNDELETE):
        return True
    if diagnosis.verdict not in (Verdict.UNFINISHED, Verdict.DEGRADED):
        return False
    if diagnosis.down or diagnosis.to_start or is_alarmed(run):
        return False  # Clients cannot write, or a member has stopped.
    if any(facts.forced_by for facts in run.reached.values()) and diagnosis.joiners:
        return False  # Hosts rejoin after a forced start.
    repairs = [repair for repair in Procedures(run).repairs if repair.applies()]
    if run.own_markers and not any(repair.is_alone for repair in repairs):
        return False  # An earlier run has begun to recover from a failure.
    chosen = [name for name in run.inventory.decisions.replace if name in run.reached]
    if len(diagnosis.removals) > sum(run.reached[name].api.is_healthy for name in chosen):
        return False  # A member is removed that has failed, and not only because the operator wants it replaced.
    return all(repair.is_maintenance or set(repair.work.hosts) <= set(chosen) for repair in repairs)
