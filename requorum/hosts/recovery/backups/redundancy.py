"""Decide which of a recovery's large backups need not be fetched, because its final snapshot has the same history."""

from __future__ import annotations

from requorum.hosts.recovery.discarded.rules import find_discarding_hosts
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.run.verdict import Verdict

FINAL_SNAPSHOT = "snapshot-after"
"""The label of its copy."""
_WITH_FINAL_SNAPSHOT = (Verdict.LOST, Verdict.UNFINISHED, Verdict.DEGRADED, Verdict.RESTARTABLE)


def is_redundant(run: Run, host: str, label: str) -> bool:
    """Return whether a copy stays on its host. If a run may discard any write, all of its copies are fetched."""
    if run.inventory.backup.fetch is not True or label == FINAL_SNAPSHOT:
        return False
    if any(line.endswith(f"/{host}-{label}.tar.gz") for line in run.approved_changes):
        return False  # The plans of earlier releases fetch every copy.
    diagnosis = run.current_diagnosis
    has_final_snapshot = diagnosis.verdict in _WITH_FINAL_SNAPSHOT and bool(run.hosts(Role.SURVIVOR))
    if not has_final_snapshot or diagnosis.lacks_login:
        return False
    if run.inventory.consent.accepts_some_loss or find_discarding_hosts(diagnosis, run.inventory):
        return False
    if not run.inventory.etcd.keep_tail:
        return False
    return host not in (*diagnosis.other_cluster, *diagnosis.stale_members)
