"""Access to the current run from pytest's configuration."""

from __future__ import annotations

import pytest

from requorum.engine.run import Run

RUN = pytest.StashKey[Run]()


def run_of(config: pytest.Config) -> Run:
    """Return the current run. Raises UsageError if Requorum is not active."""
    run = config.stash.get(RUN, None)
    if run is None:
        raise pytest.UsageError("Steps run only with `pytest runbook/` or `pytest checks/`, and need an inventory.")
    return run
