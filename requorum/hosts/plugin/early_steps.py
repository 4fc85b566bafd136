"""Run the steps that only read before the confirmation, so that the operator never confirms a run that they refuse.

Invariant: a step runs early only if no step before it can change anything. Such a step might remove the obstacle, or be
urgent enough to run in spite of it.

A step that ran early is not run again. In its turn, its records go to the journal and its failure blocks the later steps.
If the hosts are surveyed again after the confirmation, the results are dropped.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from types import ModuleType
from typing import get_type_hints

import pytest
from _pytest.python import importtestmodule

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import Record
from requorum.common.threads import start_daemon
from requorum.hosts.plugin.postponing import find_subject
from requorum.hosts.plugin.targets import targets
from requorum.hosts.recovery.run import Run
from requorum.plugin import options
from requorum.plugin.output.confirm import EarlyResults, SiteSteps
from requorum.plugin.scheduling.concurrent import bind
from requorum.plugin.scheduling.ordering import list_step_files
from requorum.plugin.steps.definition import ATTRIBUTE, Step
from requorum.plugin.steps.failure import Failure, StepFailedError
from requorum.plugin.steps.printing import copying_prints, record_prints
from requorum.plugin.steps.step import StepContext, set_current_step
from requorum.remote.step_local import own_step


class _BufferedJournal(Journal):
    """Keeps a step's records until its turn."""

    def __init__(self) -> None:
        self.records: list[Record] = []

    def add(self, record: Record) -> None:
        self.records.append(record)


def run_early_steps(config: pytest.Config, run: Run) -> bool:
    """Run the leading read-only steps until one refuses the run, and return whether none did."""
    results, began = run.local_state.put(EarlyResults()), time.monotonic()
    # A step that raises anything else has no result, so pytest runs it and reports why.
    with suppress(Exception, pytest.skip.Exception), copying_prints():
        for function, hosts in _leading_steps(config, run):
            pending = {host: start_daemon(_run_step, run, function, host) for host in hosts}
            results.update({f"{function.__name__}[{host}]": future.result() for host, future in pending.items()})
            for host, result in pending.items():
                _, failure = result.result()
                if failure and not find_subject(run, getattr(function, ATTRIBUTE), host, failure):
                    return False
    run.surveyed_at += time.monotonic() - began  # These steps have never counted towards the age of the survey.
    return True


def import_runbook(config: pytest.Config) -> list[ModuleType]:
    """Import the runbook's files as pytest does, which then finds them imported. Raises what their import raises."""
    return [importtestmodule(path, config) for path in list_step_files(options.RUNBOOK)]


def _leading_steps(config: pytest.Config, run: Run) -> Iterator[tuple[Callable[..., None], list[str]]]:
    functions = [
        function for file in import_runbook(config) for name, function in vars(file).items() if name.startswith("test_")
    ]
    site_steps = run.local_state.get(SiteSteps) or ()
    for function in sorted(functions, key=lambda function: getattr(function, ATTRIBUTE).position):
        step: Step = getattr(function, ATTRIBUTE)
        if hosts := [str(host) for host in targets(run, step)]:
            follows_site_step = any(site.position < step.position for site in site_steps)
            if not (step.read_only and step.blocks) or follows_site_step:
                return
            yield function, hosts


def _run_step(run: Run, function: Callable[..., None], host: str) -> tuple[list[Record], Failure | None]:
    view, notebook = run.with_diagnosis(run.diagnosis), _BufferedJournal()
    view.journal = notebook
    context = StepContext(view, f"{function.__name__}[{host}]", host, is_read_only=True)
    with own_step(), run.running(context.id, host):
        set_current_step(context)
        try:
            bind(function, get_type_hints(function), run, host)()
        except StepFailedError as error:
            return notebook.records, error.failure
        finally:
            record_prints(context)
    return notebook.records, None
