"""Rehearse a fixed seed of `python -m lab rehearse --random`."""

import os
from pathlib import Path

import pytest

from lab import Lab, Spec, state
from lab.drawn.run import rehearse_seeds

SEED = 43
"""Its outage ends only with the command that the first run prints."""


def test_a_drawn_outage_ends(tmp_path: Path, request: pytest.FixtureRequest) -> None:
    others: dict[Spec, Lab] = request.getfixturevalue("_built")
    for lab in others.values():  # as `labs` does, to free their inotify instances and CPU time
        lab.power_off(*lab.machines)
    name = f"test-{os.getpid()}-{1000 + SEED}"
    printed: list[str] = []
    assert rehearse_seeds([SEED], name, tmp_path, printed.append) == 0, "\n".join(printed)
    assert name not in state.all_names()
