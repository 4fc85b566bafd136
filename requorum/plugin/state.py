"""Access to the current run from pytest's configuration."""

from __future__ import annotations

from typing import cast

import pytest

from requorum.hosts.recovery.run import Run
from requorum.run.base_run import BaseRun

RUN = pytest.StashKey[BaseRun]()


def current_run(config: pytest.Config) -> BaseRun:
    """Return the current run. Raises UsageError if Requorum is not active."""
    run = config.stash.get(RUN, None)
    if run is None:
        raise pytest.UsageError("Steps run only with `pytest runbook/` or `pytest checks/`, and need an inventory.")
    return run


def on_hosts(run: BaseRun) -> Run:
    """Return a run for code that only a run on hosts can reach, such as their steps."""
    return cast(Run, run)


def run_of(config: pytest.Config) -> Run:
    """Return the current run on hosts. Raises UsageError if Requorum is not active."""
    return on_hosts(current_run(config))
