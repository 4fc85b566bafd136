"""Confirm and journal the changes that a run makes before its verdict has selected any step."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping

import pytest

from requorum.audit.journal.records import Planned, PlannedStep, StepBegan, StepEnded
from requorum.changes.base import Change
from requorum.engine.run import Run
from requorum.plugin.outcome import RERUN
from requorum.plugin.output.confirm import FRESH_SECONDS, NotConfirmedError, ask
from requorum.plugin.output.screen import Write
from requorum.procedures import inspection

EarlyChange = Callable[[Run, pytest.Config, Write, str], None]


class EarlyChangeError(Exception):
    """The change has failed on some host."""

    def __init__(self, text: str, advice: str) -> None:
        super().__init__(text)
        self.advice = advice


def confirm_and_lock(
    run: Run, config: pytest.Config, write: Write, breaking: str, describe: Callable[[Run], str]
) -> None:
    """Have a description confirmed, lock the hosts, and verify that it still holds."""
    text = describe(run)
    write(f"\n{text}", "")
    ask(run, config, write, text)
    run.lock_all_hosts()
    if time.monotonic() - run.surveyed_at > FRESH_SECONDS:
        inspection.examine(run, breaking)
        if describe(run) != text:
            raise NotConfirmedError("The cluster has changed since you confirmed.", RERUN)


def apply_on_hosts(
    run: Run, name: str, number: float, title: str, changes: Mapping[str, list[Change]]
) -> dict[str, str]:
    """Apply each host's changes as a journaled step, even if another host's have failed. Return the errors by host."""
    steps = tuple(PlannedStep(f"{name}[{host}]", number, title, host, "1 survey", "") for host in changes)
    run.journal.add(Planned(steps))
    errors = {}
    for one in steps:
        run.journal.add(StepBegan(one.step, one.host))
        with run.running(one.step, one.host):
            error = run.executor(one.step).attempt(changes[one.host])
        run.journal.add(StepEnded(one.step, one.host, "failed" if error else "passed", error))
        if error:
            errors[one.host] = error
    return errors
