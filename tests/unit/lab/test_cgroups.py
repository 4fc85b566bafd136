"""Removing a control group whose last process is still exiting."""

import errno
import os
from pathlib import Path

import pytest

from lab import LabError, cgroups, state

GROUP = f"{cgroups.TOP}/bench-1"


@pytest.fixture
def refusals(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Make a fake tree with one group. Each error number in the returned list fails one attempt to remove it."""
    numbers: list[int] = []
    rmdir = os.rmdir

    def fake_rmdir(path: str) -> None:
        if numbers:
            raise OSError(numbers.pop(), "refused")
        rmdir(path)

    monkeypatch.setattr(cgroups, "trees", lambda: (tmp_path,))
    monkeypatch.setattr(state, "MACHINE_LOCK", tmp_path / "lock")
    monkeypatch.setattr(os, "rmdir", fake_rmdir)
    cgroups.create(GROUP)
    return numbers


def test_removal_waits_for_a_busy_group(tmp_path: Path, refusals: list[int]) -> None:
    refusals += [errno.EBUSY] * 3
    cgroups.remove(GROUP)
    assert not (tmp_path / cgroups.TOP).exists()


def test_a_group_that_stays_busy_is_named(refusals: list[int]) -> None:
    refusals += [errno.EBUSY] * 100
    with pytest.raises(LabError, match="bench-1 is empty"):
        cgroups.remove(GROUP, within=0.05)
