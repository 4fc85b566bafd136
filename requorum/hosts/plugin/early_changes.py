"""The changes that come before the steps, each under a confirmation of its own. Neither deletes any data.

The verdict selects the steps, and it cannot be given while a member's data is not in its directories. So deleted or
misplaced files are put back first, and the hosts are then surveyed again.

A refused run has no steps either. With `--fence`, it keeps dangerous hosts stopped while the operator resolves the refusal.
"""

import time
from collections.abc import Callable, Mapping

import pytest

from requorum.audit.journal.records import Planned, PlannedStep, StepBegan, StepEnded
from requorum.common import invocation
from requorum.common.consent import LossKind
from requorum.common.problems import Problem
from requorum.hosts.diagnosis.assessment.selection import select_history
from requorum.hosts.diagnosis.hazards.blockers import find_blockers
from requorum.hosts.diagnosis.hazards.deleted_data import check_can_be_ended, processes_to_save
from requorum.hosts.diagnosis.hazards.misplaced_data import chosen_copy, undecided_hosts
from requorum.hosts.diagnosis.keep_stopped import UNFENCED, is_fenceable
from requorum.hosts.diagnosis.preflight.runtime import runtime_conflicts
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.launchers.facts.process import Process
from requorum.hosts.operations.etcd import put_back
from requorum.hosts.operations.fence import fence_host
from requorum.hosts.procedures import inspection
from requorum.hosts.procedures.registry import capabilities_of
from requorum.hosts.recovery import locks
from requorum.hosts.recovery.run import Run
from requorum.plugin.cluster import EarlyChangeError
from requorum.plugin.outcome import RERUN
from requorum.plugin.output.confirm import FRESH_SECONDS, NotConfirmedError, ask
from requorum.plugin.output.layout import labelled, wrap
from requorum.plugin.output.screen import Write
from requorum.run.change import Change

EarlyChange = Callable[[Run, pytest.Config, Write], None]


def _confirm_and_lock(run: Run, config: pytest.Config, write: Write, describe: Callable[[Run], str]) -> None:
    """Have a description confirmed, lock the hosts, and verify that it still holds."""
    text = describe(run)
    write(f"\n{text}", "")
    ask(run, config, write, text)
    locks.lock_all_hosts(run)
    if time.monotonic() - run.surveyed_at > FRESH_SECONDS:
        inspection.examine(run)
        if describe(run) != text:
            raise NotConfirmedError("The cluster has changed since you confirmed.", RERUN)


def apply_on_hosts(
    run: Run, name: str, number: float, title: str, changes: Mapping[str, list[Change]]
) -> dict[str, str]:
    """Apply each host's changes as a journaled step, even if another host's have failed. Return the errors by host."""
    steps = tuple(PlannedStep(f"{name}[{host}]", number, title, host, "1 survey", "") for host in changes)
    run.journal.add(Planned(steps))
    errors = {}
    for planned in steps:
        run.journal.add(StepBegan(planned.step, planned.host))
        with run.running(planned.step, planned.host):
            error = run.executor(planned.step).attempt(changes[planned.host])
        run.journal.add(StepEnded(planned.step, planned.host, "failed" if error else "passed", error))
        if error:
            errors[planned.host] = error
    return errors


def find_sources(run: Run) -> dict[str, Process | str]:
    """Return, by host, the process or directory whose files this run puts back. No approved plan covers that."""
    reached, inventory = list(run.reached.values()), run.inventory
    if run.mode != "recovery" or run.approved_plan or run.is_restoring:
        return {}
    accepts_loss = inventory.consent.allows(LossKind.OPEN_FILES)
    sources: dict[str, Process | str] = {**processes_to_save(reached, accepts_loss=accepts_loss)}
    if sources and _has_undecided_clusters(run):  # One that serves may be unrelated, and in the inventory by mistake.
        sources = {name: source for name, source in sources.items() if not run.reached[name].api.is_healthy}
    if (path := chosen_copy(inventory, run.survey)) and not undecided_hosts(inventory, run.survey):
        sources.setdefault(inventory.consent.survivor_for(LossKind.ORIGINAL_DATA), path)
    if refused := {name for name in sources if check_can_be_ended(run.reached[name])}:
        # The run will be refused, so it could not bring back a member that serves.
        spared = refused | {facts.name for facts in reached if facts.api.is_healthy}
        sources = {name: source for name, source in sources.items() if name not in spared}
    is_blocked = sources and (runtime_conflicts(reached, inventory.etcd.runtime) or find_blockers(reached, inventory))
    return {} if is_blocked else sources


def _has_undecided_clusters(run: Run) -> bool:
    reached = list(run.reached.values())
    has_several = len({facts.cluster_id for facts in reached} - {None}) > 1
    return has_several and bool(select_history(run.inventory, reached, capabilities_of(run)).problems)


def put_data_back(run: Run, config: pytest.Config, write: Write) -> None:
    """Confirm, lock the hosts and put the files back. Raises NotConfirmedError, LockedError and EarlyChangeError."""
    _confirm_and_lock(run, config, write, _describe_put_back)
    changes = {name: put_back(run.reached[name], source, run.name) for name, source in find_sources(run).items()}
    if errors := apply_on_hosts(run, "put_back", 9, "Put the member's data back", changes):
        text = "\n".join(f"The data of {name} could not be put back: {error}" for name, error in errors.items())
        raise EarlyChangeError(text, f"Do not stop or restart etcd there. Correct the cause. {RERUN}")
    write("", "")


def _describe_put_back(run: Run) -> str:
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


def find_unfenced(run: Run) -> dict[str, Problem]:
    """Return, by host, the problems that this run resolves with a fence. No approved plan covers that."""
    reached, inventory, diagnosis = list(run.reached.values()), run.inventory, run.current_diagnosis
    if not inventory.decisions.fence or run.approved_plan:
        return {}
    if runtime_conflicts(reached, inventory.etcd.runtime) or find_blockers(reached, inventory):
        return {}
    # A refusal also lists problems that assume decisions which the operator has not made yet.
    present = (diagnosis.rollback or diagnose(inventory, run.survey, capabilities=capabilities_of(run))).problems
    shown = (problem for problem in (diagnosis.rollback or diagnosis).problems if problem in present)
    return {
        problem.host: problem
        for problem in shown
        if problem.code in UNFENCED and is_fenceable(run.reached[problem.host])
    }


def fence_hosts(run: Run, config: pytest.Config, write: Write) -> None:
    """Confirm, lock the hosts and fence them. Raises NotConfirmedError, LockedError and EarlyChangeError."""
    _confirm_and_lock(run, config, write, _describe_fence)
    changes = {name: fence_host(run.reached[name]) for name in find_unfenced(run)}
    if errors := apply_on_hosts(run, "early_fence", 9.5, "Fence the emptied or removed member", changes):
        text = "\n".join(f"{name} could not be fenced: {error}" for name, error in errors.items())
        raise EarlyChangeError(text, f"Start no other member. Correct the cause. {RERUN}")
    write(labelled("fenced", ", ".join(changes)) + "\n", "")


def _describe_fence(run: Run) -> str:
    hosts = (labelled("Fence:", f"{name}. {problem.summary}") for name, problem in find_unfenced(run).items())
    closing = (
        "etcd will be stopped there, and will stay stopped until a recovery brings the member back. "
        f"Its data is not changed. {invocation.name('abort')} does not undo this."
    )
    return "\n".join(
        [f"This run will first fence hosts of cluster {run.inventory.cluster}.", *hosts, wrap(closing, "")]
    )
