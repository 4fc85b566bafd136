"""Carry out `--fence`: keep dangerous hosts stopped while the operator resolves a refusal.

A refused run has no steps, so this happens before them, under a confirmation of its own. It changes no data.
"""

from __future__ import annotations

import pytest

from requorum import invocation
from requorum.diagnosis.hazards.blockers import find_blockers
from requorum.diagnosis.keep_stopped import UNFENCED, is_fenceable
from requorum.diagnosis.preflight.runtime import runtime_conflicts
from requorum.diagnosis.verdict.diagnose import diagnose
from requorum.engine.run import Run
from requorum.operations.fence import fence_host
from requorum.plugin.early_changes import EarlyChangeError, apply_on_hosts, confirm_and_lock
from requorum.plugin.outcome import RERUN
from requorum.plugin.output.layout import labelled, wrap
from requorum.plugin.output.screen import Write
from requorum.problems import Problem
from requorum.procedures.registry import means_of


def find_unfenced(run: Run) -> dict[str, Problem]:
    """Return, by host, the problems that this run resolves with a fence. No approved plan covers that."""
    reached, inventory, found = list(run.reached.values()), run.inventory, run.current_diagnosis
    if not inventory.decisions.fence or run.approved_plan:
        return {}
    if runtime_conflicts(reached, inventory.etcd.runtime) or find_blockers(reached, inventory):
        return {}
    # A refusal also lists problems that assume decisions which the operator has not made yet.
    present = (found.rollback or diagnose(inventory, run.survey, means=means_of(run))).problems
    shown = (one for one in (found.rollback or found).problems if one in present)
    return {one.host: one for one in shown if one.code in UNFENCED and is_fenceable(run.reached[one.host])}


def fence_hosts(run: Run, config: pytest.Config, write: Write, breaking: str) -> None:
    """Confirm, lock the hosts and fence them. Raises NotConfirmedError, LockedError and EarlyChangeError."""
    confirm_and_lock(run, config, write, breaking, _describe)
    changes = {name: fence_host(run.reached[name]) for name in find_unfenced(run)}
    if errors := apply_on_hosts(run, "early_fence", 9.5, "Fence the emptied or removed member", changes):
        text = "\n".join(f"{name} could not be fenced: {error}" for name, error in errors.items())
        raise EarlyChangeError(text, f"Start no other member. Correct the cause. {RERUN}")
    write(labelled("fenced", ", ".join(changes)) + "\n", "")


def _describe(run: Run) -> str:
    hosts = (labelled("Fence:", f"{name}. {one.summary}") for name, one in find_unfenced(run).items())
    closing = (
        "etcd will be stopped there, and will stay stopped until a recovery brings the member back. "
        f"Its data is not changed. {invocation.name('abort')} does not undo this."
    )
    return "\n".join(
        [f"This run will first fence hosts of cluster {run.inventory.cluster}.", *hosts, wrap(closing, "")]
    )
