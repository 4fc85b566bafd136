"""Access to the current run from pytest's configuration."""

import pytest

from requorum.run.base_run import BaseRun

RUN = pytest.StashKey[BaseRun]()


def current_run(config: pytest.Config) -> BaseRun:
    """Return the current run. Raises UsageError if Requorum is not active."""
    run = config.stash.get(RUN, None)
    if run is None:
        raise pytest.UsageError("Steps run only with `pytest runbook/` or `pytest checks/`, and need an inventory.")
    return run
