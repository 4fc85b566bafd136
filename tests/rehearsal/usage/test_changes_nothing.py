"""The read-only modes change no file, process or member, even in the middle of a recovery."""

from lab import Lab, checksums
from tests.rehearsal.helpers.hazards import LOST
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.runbook_runs import assert_outcome, broken, run


def assert_read_only_modes_change_nothing(lab: Lab, verdict: str) -> None:
    before = lab.checksums()
    for mode, exit, outcome in (
        ("--preconditions", 0, "preconditions"),
        ("--plan", 0, "plan"),
        ("checks/", 1, "failed"),
    ):
        done = run(lab, mode)
        assert checksums.changes(before, lab.checksums()) == [], mode
        assert_outcome(done, exit=exit, outcome=outcome, verdict=verdict)
        assert done.summary["changes_made"] == 0


def test_read_only_modes_change_nothing_before_and_during_a_recovery(lab3: Lab) -> None:
    broken(lab3, LOST, "destroyed", reboot_survivor=True)
    assert_read_only_modes_change_nothing(lab3, "lost")
    kill(lab3, before=At("join", "StartEtcd"))
    assert_read_only_modes_change_nothing(lab3, "unfinished")
