"""A manual task disappears once a later run has ruled out its cause."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.journal.legacy import derive_fields
from requorum.audit.journal.records import Ended, KeysDiscarded, Noted
from requorum.audit.report.summary import summarize
from requorum.plugin.outcome import tally, without_obsolete
from requorum.run.loss import SINCE_FORCED
from tests.unit.audit import recoveries
from tests.unit.audit.report.accounts import FORCED, answers_of, stating


def noting(*causes):
    return [(0, Noted("", "", cause or "always", "manual-task", is_lasting=True, cause=cause)) for cause in causes]


def ending(bump=None):
    return [(1, Ended("recovered", 0, "lost", "", (), (), "", "", bump=bump))]


def open_tasks(tmp_path: Path, name: str, *events) -> tuple[str, ...]:
    """Return the tasks of a later run. They are the same whether it is killed or writes its last record."""
    report = recoveries.write_run(tmp_path, name, stating(SINCE_FORCED, "unfinished"), *events)
    journal = Journal(tmp_path / name / "journal.jsonl")
    total = tally(journal)
    tasks = without_obsolete([*total.inherited_tasks, *total.manual_tasks], journal, 0)
    assert summarize(report)["tasks"] == tuple(dict.fromkeys(tasks))
    return tasks


CAUSES = ("reused-revisions", "lost-writes", "")


@pytest.mark.parametrize(
    ("listed", "tasks"),
    [
        ({"voters": (2, 3)}, ("always",)),
        ({"voters": (2, 3), "has_later_revisions": True}, ("reused-revisions", "always")),
        ({"voters": (2, 3), "only_count": 1}, ("reused-revisions", "lost-writes", "always")),
        ({"voters": (2,)}, ("reused-revisions", "lost-writes", "always")),
    ],
)
def test_a_task_disappears_once_its_cause_is_ruled_out(tmp_path: Path, listed, tasks) -> None:
    answers_of(tmp_path, stating(FORCED), recoveries.forced(), noting(*CAUSES))
    assert open_tasks(tmp_path, recoveries.SECOND, [(0, KeysDiscarded(("b",), **listed))]) == tasks
    assert open_tasks(tmp_path, recoveries.THIRD) == tasks


def test_a_later_bump_spares_the_restart_of_clients(tmp_path: Path) -> None:
    answers_of(tmp_path, stating(FORCED), recoveries.forced(), noting(*CAUSES))
    assert without_obsolete(CAUSES[:2], Journal(tmp_path / recoveries.FIRST / "journal.jsonl"), 10**9) == CAUSES[:2]
    recoveries.write_run(tmp_path, recoveries.SECOND, stating(SINCE_FORCED, "unfinished"), ending(bump=10**9))
    assert open_tasks(tmp_path, recoveries.THIRD) == ("lost-writes", "always")


def test_the_task_of_an_earlier_release_gets_its_cause() -> None:
    text = "Restart the API servers. Clients that saw a higher revision miss events silently."
    note = Noted("", "", text, "manual-task", is_lasting=True)
    assert derive_fields(note, stored=("topic",)) == {"cause": "reused-revisions"}
    assert derive_fields(replace(note, text="Keep b off."), stored=("topic",)) == {"cause": ""}
    assert derive_fields(note, stored=("topic", "cause")) == {}
