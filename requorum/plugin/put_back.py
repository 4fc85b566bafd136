"""Put deleted or misplaced member files back before the verdict, under a confirmation of its own.

The verdict selects the steps of the runbook, and it cannot be given while a member's data is not in its directories. So
this is not one of those steps. It deletes nothing, and the run then surveys the hosts again.
"""

from __future__ import annotations

import pytest

from requorum import invocation
from requorum.diagnosis.assessment.selection import select_history
from requorum.diagnosis.hazards.blockers import find_blockers
from requorum.diagnosis.hazards.deleted_data import processes_to_save
from requorum.diagnosis.hazards.misplaced_data import chosen_copy, undecided_hosts
from requorum.diagnosis.preflight.runtime import runtime_conflicts
from requorum.engine.run import Run
from requorum.facts.machine.process import Process
from requorum.operations.put_back import put_back
from requorum.plugin.early_changes import EarlyChangeError, apply_on_hosts, confirm_and_lock
from requorum.plugin.outcome import RERUN
from requorum.plugin.output.layout import labelled, wrap
from requorum.plugin.output.screen import Write
from requorum.procedures.registry import means_of
from requorum.procedures.restore.salvage.procedure import is_restoring


def find_sources(run: Run) -> dict[str, Process | str]:
    """Return, by host, the process or directory whose files this run puts back. No approved plan covers that."""
    reached, inventory = list(run.reached.values()), run.inventory
    if run.mode != "recovery" or run.approved_plan or is_restoring(run):
        return {}
    sources: dict[str, Process | str] = {**processes_to_save(reached, accepts_loss=inventory.decisions.accept_loss)}
    if sources and _has_undecided_clusters(run):  # One that serves may be unrelated, and in the inventory by mistake.
        sources = {name: source for name, source in sources.items() if not run.reached[name].api.is_healthy}
    if (path := chosen_copy(inventory, run.survey)) and not undecided_hosts(inventory, run.survey):
        sources.setdefault(inventory.decisions.survivor, path)
    is_blocked = sources and (runtime_conflicts(reached, inventory.etcd.runtime) or find_blockers(reached, inventory))
    return {} if is_blocked else sources


def _has_undecided_clusters(run: Run) -> bool:
    reached = list(run.reached.values())
    has_several = len({facts.cluster_id for facts in reached} - {None}) > 1
    return has_several and bool(select_history(run.inventory, reached, means_of(run)).problems)


def put_data_back(run: Run, config: pytest.Config, write: Write, breaking: str) -> None:
    """Confirm, lock the hosts and put the files back. Raises NotConfirmedError, LockedError and EarlyChangeError."""
    confirm_and_lock(run, config, write, breaking, _describe)
    changes = {name: put_back(run.reached[name], source, run.name) for name, source in find_sources(run).items()}
    if errors := apply_on_hosts(run, "put_back", 9, "Put the member's data back", changes):
        text = "\n".join(f"The data of {name} could not be put back: {error}" for name, error in errors.items())
        raise EarlyChangeError(text, f"Do not stop or restart etcd there. Correct the cause. {RERUN}")
    write("", "")


def _describe(run: Run) -> str:
    parts = [f"This run will first put data of cluster {run.inventory.cluster} back in place."]
    for name, source in find_sources(run).items():
        directory = run.reached[name].conf.data_dir
        if isinstance(source, Process):
            what = (
                f"etcd (process {source.pid}) is running on files that were deleted or moved, and may exit at any moment. "
                f"It will be frozen, its open files will be copied to {directory}, and it will then be killed. "
                "If the quorum needs this member, writes stop until the recovery has restored it. "
                "If no member can start from its files, the cluster has to be salvaged."
            )
            if run.reached[name].v2.has_keys and any(file.is_deleted for file in source.only_open):
                what += " These files may lack older v2 keys. Such keys are lost unless another member has them."
        else:
            what = (
                f"etcd will be stopped, and {source} will be copied to {directory}. "
                "If that is an old copy, later writes that no other member has are lost."
            )
        parts.append(labelled("Put back:", f"{name}. {what}"))
    closing = (
        f"Files that are in the way are moved aside. {invocation.name('abort')} does not undo this. "
        "The run then surveys the hosts again, and asks before it changes anything else."
    )
    return "\n".join([*parts, wrap(closing, "")])
