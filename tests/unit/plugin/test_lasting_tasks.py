"""The journal records which tasks the later runs of a recovery have to list too."""

from requorum.etcd.bump import decide_bump
from requorum.hosts.recovery.run import Run
from requorum.plugin.steps.step import StepContext, note_each, set_current_step
from tests.unit.builders import inventory


def test_the_restart_of_clients_is_lasting_and_begins_with_its_action(tmp_path):
    run = Run("recovery", inventory(), tmp_path, "r1", "ada@desk", 1, ())
    set_current_step(StepContext(run, "test_tasks[a]", "a", is_read_only=True))
    try:
        note_each([decide_bump(False, 0, is_lossless=False).task, "Keep b off."], "manual-task")
    finally:
        set_current_step(None)
    restart, other = (entry.record for entry in run.journal.entries())
    assert restart.text.startswith("Restart every client")
    assert (restart.is_lasting, other.is_lasting) == (True, False)
    assert (restart.cause, other.cause) == ("reused-revisions", "")
