"""`keep_tail: false` discards the survivor's uncommitted WAL entries. test_large_data.py shows that they are kept otherwise."""

from pathlib import Path

from lab import Lab, writer
from tests.rehearsal.helpers.hazards import LOST, edited, recovers
from tests.rehearsal.helpers.stale_members import SURVIVOR, with_uncommitted_writes


def test_uncommitted_writes_are_discarded_on_request(lab3: Lab, tmp_path: Path) -> None:
    writes, _ = with_uncommitted_writes(lab3, tmp_path)
    lab3.wait_peers_listen([SURVIVOR])
    lab3.boot(*LOST, wipe=True)
    inventory = edited(lab3, tmp_path / "tail.yaml", ("\netcd:\n", "\netcd:\n  keep_tail: false\n"))
    recovers(lab3, writes, inventory=inventory)
    assert [key for key in writer.read_all(lab3, SURVIVOR) if key.startswith(b"alone/")] == []
