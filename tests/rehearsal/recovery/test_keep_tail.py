"""`keep_tail` decides whether the survivor's uncommitted WAL entries are kept. The result matches what the run reports."""

from pathlib import Path

import pytest

from lab import Lab, writer
from tests.rehearsal.helpers.hazards import edited, recovers
from tests.rehearsal.helpers.stale_members import LOST, SURVIVOR, with_uncommitted_writes


@pytest.mark.parametrize(("keep", "fate", "count"), [("true", "are kept", 12), ("false", "are discarded", 0)])
def test_keep_tail_decides_whether_uncommitted_writes_survive(
    lab3: Lab, tmp_path: Path, keep: str, fate: str, count: int
) -> None:
    writes, _ = with_uncommitted_writes(lab3, tmp_path)
    lab3.wait_peers_listen([SURVIVOR])
    lab3.boot(*LOST, wipe=True)
    inventory = edited(lab3, tmp_path / "tail.yaml", ("\netcd:\n", f"\netcd:\n  keep_tail: {keep}\n"))
    recovers(
        lab3,
        writes,
        [f"The uncommitted WAL entries of {SURVIVOR}.example.com {fate}", "alone/"],
        inventory=inventory,
    )
    assert sum(key.startswith(b"alone/") for key in writer.read_all(lab3, SURVIVOR)) == count
