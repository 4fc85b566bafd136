"""The survivor's plain start: it is told to elect at once, but only where every other host is fenced."""

from __future__ import annotations

from collections.abc import Callable
from itertools import pairwise
from pathlib import Path

import pytest
from hazards import LOST, empty
from runbook_runs import assert_told, assert_whole, broken, declared_lost, run
from test_recovery import recovered

from lab import Lab

Labs = Callable[..., Lab]

FULL = pytest.mark.full


def _times_told(lab: Lab) -> int:
    """How often the survivor was told to elect, and did so, by Raft's own words in its log."""
    lines = lab.run(
        "etcd-0", "journalctl -u etcd -o cat | grep -E 'MsgTimeoutNow|campaign|became ' || true"
    ).stdout.splitlines()
    return sum("received MsgTimeoutNow" in one and "became candidate" in then for one, then in pairwise(lines))


@pytest.mark.parametrize(
    "release", [pytest.param("bullseye", marks=FULL), "bookworm", pytest.param("trixie", marks=FULL)]
)
def test_it_is_told_where_every_other_host_is_fenced(labs: Labs, release: str) -> None:
    lab = labs(release=release)
    writes = broken(lab, LOST, "destroyed")
    before = _times_told(lab)
    assert_told(run(lab), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert _times_told(lab) == before + 1
    assert_whole(lab, writes)


@FULL
def test_it_waits_where_its_log_was_forced_before(lab3: Lab) -> None:
    """Read again, that log lists it alone before its end."""
    writes = recovered(lab3)
    lab3.wait_healthy()
    empty(lab3, LOST)
    before = _times_told(lab3)
    assert_told(run(lab3), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert _times_told(lab3) == before
    assert_whole(lab3, writes)


@FULL
def test_it_waits_where_a_host_is_silent(lab3: Lab, tmp_path: Path) -> None:
    writes = broken(lab3, LOST, "dead")
    before = _times_told(lab3)
    done = run(lab3, inventory=declared_lost(lab3, LOST, tmp_path / "inventory.yaml"))
    assert_told(done, exit=0, outcome="recovered", verdict="lost", says=["1 of 3 members"])
    assert _times_told(lab3) == before
    assert_whole(lab3, writes, ["etcd-0"])
