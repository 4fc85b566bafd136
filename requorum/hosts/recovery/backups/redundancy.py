"""Decide which of a recovery's large backups need not be fetched, so that a history crosses the link once.

The backup that stands for the others is the final snapshot. If the survivor's data has to be fetched anyway, for its
inspection, that copy takes the snapshot's place, provided that a restore would get the same data from it.

Invariant: a copy is redundant only if this run has read the data in it, and has found that to be part of the kept history.
"""

from requorum.hosts.diagnosis.assessment.hosts import DataStatus
from requorum.hosts.recovery.discarded.rules import find_discarding_hosts
from requorum.hosts.recovery.roles import Role, uninspected_hosts
from requorum.hosts.recovery.run import Run
from requorum.run.verdict import Verdict

FINAL_SNAPSHOT = "snapshot-after"
"""The label of its copy."""
_WITH_FINAL_SNAPSHOT = (Verdict.LOST, Verdict.UNFINISHED, Verdict.DEGRADED, Verdict.RESTARTABLE)


def is_redundant(run: Run, host: str, label: str) -> bool:
    """Return whether a copy stays on its host. If a run may discard any write, all of its copies are fetched."""
    if run.inventory.backup.fetch is not True:
        return False
    diagnosis = run.current_diagnosis
    if label == FINAL_SNAPSHOT:
        return _is_copy_fetched_instead(run)
    if host == diagnosis.survivor and _is_copy_fetched_instead(run):
        return False
    has_final_snapshot = diagnosis.verdict in _WITH_FINAL_SNAPSHOT and bool(run.hosts(Role.SURVIVOR))
    if not has_final_snapshot or diagnosis.lacks_login:
        return False
    if run.inventory.consent.accepts_some_loss or find_discarding_hosts(diagnosis, run.inventory):
        return False
    if not run.inventory.etcd.keep_tail:
        return False
    return _has_known_data(run, host)


def _is_copy_fetched_instead(run: Run) -> bool:
    """Return whether the survivor's copy takes the place of the final snapshot."""
    diagnosis = run.current_diagnosis
    if diagnosis.verdict is not Verdict.LOST or diagnosis.survivor not in run.hosts(uninspected_hosts):
        return False  # No inspection fetches that copy.
    data = run.reached[diagnosis.survivor].data
    # A restore reads only the copy's database, and not its WAL.
    if data is None or data.unapplied_writes != 0 or data.may_switch_auth:
        return False
    return data.tail is not None and data.tail.is_read_only  # `unapplied_writes` does not count users or leases.


def _has_known_data(run: Run, host: str) -> bool:
    """Return whether the survey has shown all of a host's data to be that of its member of the kept cluster."""
    diagnosis = run.current_diagnosis
    if host in diagnosis.stale_members:
        return False
    # Even a host that had no data can have bootstrapped a cluster, and taken writes, before it was fenced.
    if host not in (assessment.host for assessment in diagnosis.having(DataStatus.OWN)):
        return False
    facts = run.reached[host]
    if facts.api.is_healthy:
        return True
    return facts.data is not None and facts.data.has_wal and not facts.data.is_damaged
