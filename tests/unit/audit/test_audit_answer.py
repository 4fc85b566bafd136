"""What the top of the page says is what was done, and what is left to do."""

from __future__ import annotations

from requorum.audit.conclusion import conclude
from requorum.audit.html import page
from requorum.audit.records import (
    FINISH,
    TAKEN_BACK,
    ChangeEnded,
    Confirmed,
    Ended,
    Noted,
    PhaseBegan,
    PhaseEnded,
    StepBegan,
    StepEnded,
)
from tests.unit.audit.audit_journals import (
    HOSTS,
    OTHERS,
    SURVIVOR,
    Timed,
    Told,
    change,
    opening,
    planned,
    step,
    step_id,
)


def test_a_check_that_fails_has_changed_nothing(told: Told) -> None:
    """Its word is a postcondition, and of those the page said "changed, but not as required"."""
    name, text = step_id(10, SURVIVOR), "no alarm"
    failed = PhaseEnded(name, SURVIVOR, "postcondition", text, "failed", text, "NOSPACE", "")
    ended = Ended("failed", 1, "healthy", "", HOSTS, (), "", "a check failed; nothing was changed")
    story = told(opening("checks"), [(0, planned()), (0, StepBegan(name, SURVIVOR)), (0, failed),
                                     (0, StepEnded(name, SURVIVOR, "failed", "x")), (0, ended)])  # fmt: skip
    assert "changed, but" not in page(story)
    assert "postcondition “no alarm” (this step changed nothing)" in page(story)


def test_a_join_that_was_taken_back_is_of_no_unknown_state(told: Told) -> None:
    name, text = step_id(51, OTHERS[0]), "add the member, start etcd"
    back = f"{TAKEN_BACK}it is out again, and the survivor takes writes"
    failed = PhaseEnded(name, OTHERS[0], "action", text, "failed", text, "etcd's log " * 50 + f"\n{back}", "")
    began: list[Timed] = [
        (0, planned()),
        (0, StepBegan(name, OTHERS[0])),
        (0, PhaseBegan(name, OTHERS[0], "action", text)),
    ]
    end: list[Timed] = [
        (0, Noted(name, OTHERS[0], back)),
        (0, failed),
        (0, StepEnded(name, OTHERS[0], "failed", "x")),
        (0, Ended("failed", 1, "lost", SURVIVOR, (), (), "", "")),
    ]
    story = told(opening(), began, change(name, SURVIVOR, "add", "etcdctl member add", "add"), end)
    assert conclude(story).title == "STOPPED: the failed step was taken back"
    assert f"<div>Then: {back}</div>" in page(story)


def test_an_abort_does_not_deny_the_backups_that_it_keeps(told: Told) -> None:
    agreed = Confirmed("typed at the terminal", "anna", True)
    ended = Ended("aborted", 0, "lost", SURVIVOR, (), HOSTS, "", "undone: the backups stay on the hosts")
    story = told(opening("abort"), [(0, agreed)], step(40, SURVIVOR), [(0, ended)])
    assert story.touched
    assert "none recorded" not in page(story)


def test_an_abort_that_comes_too_late_names_the_command_that_finishes(told: Told) -> None:
    """It named the same abort again, right below the advice to leave --abort out."""
    name, text = step_id(90, SURVIVOR), "a recovery that can still be undone"
    failed = PhaseEnded(
        name, SURVIVOR, "precondition", text, "failed", text, "the point of no return has passed", FINISH
    )
    late: list[Timed] = [(0, StepBegan(name, SURVIVOR)), (0, failed), (0, StepEnded(name, SURVIVOR, "failed", "x"))]
    ended = Ended("refused", 6, "unfinished", SURVIVOR, (), HOSTS, "", "stopped; nothing was changed")
    result = conclude(told(opening("abort"), late, [(0, ended)]))
    assert result.next_command == "pytest runbook/ --inventory 'prod site.yaml' -n 3"
    assert "same command again" not in result.sentence


def test_a_plan_shows_no_backup_that_nobody_made(told: Told) -> None:
    name = step_id(20, SURVIVOR)
    copied = ChangeEnded(name, SURVIVOR, "copy", "cp -a /etc/etcd/. /backup/", "planned", "")
    events: list[Timed] = [(0, planned()), (0, StepBegan(name, SURVIVOR)), (0, copied),
                           (0, StepEnded(name, SURVIVOR, "passed", ""))]  # fmt: skip
    assert "<dt>Backup</dt>" not in page(told(opening("plan"), events))


def test_all_is_done_only_where_nothing_is_left_to_be_done_by_hand(told: Told) -> None:
    """After a force with masters the node service is to be restarted on every node: it stood in a note of step 73 alone."""
    left = "restart the node service on every node"
    ended = Ended("recovered", 0, "lost", SURVIVOR, HOSTS, (), "", "3 of 3 members", by_hand=(left,))
    story = told(opening(), [(0, planned())], step(40, SURVIVOR), [(0, ended)])
    assert "all is done" not in conclude(story).sentence
    assert f"<h2>Left to be done by hand</h2><ul><li>{left}</li></ul>" in page(story)
