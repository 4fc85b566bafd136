"""Rehearse two fixed seeds of `python -m lab rehearse --random`."""

import os
from pathlib import Path

import pytest

from lab import Lab, Spec, state
from lab.drawn.run import rehearse_seeds


@pytest.mark.parametrize(("seed", "outcome"), [(43, "ended with two commands"), (39, "named the outside cause")])
def test_a_drawn_outage_ends(seed: int, outcome: str, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    others: dict[Spec, Lab] = request.getfixturevalue("_built")
    for lab in others.values():  # as `labs` does, to free their inotify instances and CPU time
        lab.power_off(*lab.machines)
    name, said = f"test-{os.getpid()}-{1000 + seed}", []
    assert rehearse_seeds([seed], name, tmp_path, said.append) == 0, "\n".join(said)
    assert said[-1].startswith(f"seed {seed}: {outcome}")
    assert name not in state.all_names()
