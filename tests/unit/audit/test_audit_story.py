"""The story is told right whoever writes in between, and whatever is missing at the end."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.conclusion import conclude, rerun_command
from requorum.audit.model import ChangeReport, CommandReport, WaitReport
from requorum.audit.records import (
    NEVER_WRITTEN,
    WRITABLE,
    ChangeEnded,
    ChangeIntended,
    Confirmed,
    Ended,
    Mode,
    Noted,
    Phase,
    PhaseBegan,
    PhaseEnded,
    StepBegan,
    StepEnded,
    VerdictGiven,
)
from requorum.audit.render import read_report
from requorum.audit.summary import summarize
from tests.unit.audit.audit_journals import (
    HOSTS,
    OTHERS,
    SURVIVOR,
    Timed,
    Told,
    change,
    hostile,
    interleaved,
    interrupted,
    opening,
    planned,
    recovery,
    refused,
    step,
    step_id,
    word,
)


def test_a_recovery_is_whole(told: Told) -> None:
    story = told(recovery())
    assert len(story.steps) == 27
    assert {step.outcome for step in story.steps} == {"passed"}
    assert [step.number for step in story.steps] == sorted(step.number for step in story.steps)
    result = conclude(story)
    assert (result.tone, result.title, result.next_command) == ("good", "RECOVERED: 3 of 3 members", "")
    assert result.last_finished is not None
    assert result.last_finished.number == 62
    assert story.unknown == ()


def test_interleaved_records_go_to_their_own_step(told: Told) -> None:
    story = told(opening(), [(0.1, planned())], interleaved(*(step(20, host) for host in HOSTS)))
    steps = [step for step in story.steps if step.number == 20]
    for one in steps:
        assert [word.word for word in one.words] == ["precondition", "action", "postcondition"]
        assert {c.host for c in one.all_events if isinstance(c, CommandReport)} == {one.host}
        (change,) = one.changes
        assert change.host == one.host
        assert [command.command for command in change.commands] == ["do 20"]
    assert steps[0].began < steps[1].ended
    assert steps[1].began < steps[0].ended


def test_a_wait_ends_with_what_follows_not_with_its_polls(told: Told) -> None:
    story = told(opening(), step(40, SURVIVOR))
    (wait,) = (event for event in story.steps[0].all_events if isinstance(event, WaitReport))
    assert wait.until == story.steps[0].words[-1].ended


def test_commands_outside_of_steps_are_the_survey(told: Told) -> None:
    assert [e.host for e in told(recovery()).survey if isinstance(e, CommandReport)] == list(HOSTS)


def test_a_refusal_changed_nothing(told: Told) -> None:
    story = told(refused())
    result = conclude(story)
    assert result.title == "STOPPED: nothing was changed"
    assert [step.number for step in result.stopped_by] == [11]
    assert result.next_command == "pytest runbook/ --inventory 'prod site.yaml' -n 3"
    assert "lost: true" in result.advice[0]
    assert sum(step.outcome == "blocked" for step in story.steps) == 23


def test_a_kill_in_an_action_names_what_is_unknown(told: Told) -> None:
    story = told(interrupted())
    result = conclude(story)
    assert result.title == "INTERRUPTED: the state of 1 change is unknown"
    (cut,) = result.stopped_by
    assert (cut.id, cut.outcome, cut.broken_word and cut.broken_word.word) == (
        step_id(30, OTHERS[0]),
        "interrupted",
        "action",
    )
    assert [(c.host, c.change) for c in result.unknown] == [(OTHERS[0], "mask etcd")]
    outcomes = {step.id: step.outcome for step in story.steps}
    assert outcomes[step_id(30, OTHERS[1])] == "passed"
    assert outcomes[step_id(31, SURVIVOR)] == "not reached"


def test_a_kill_between_steps_is_interrupted_too(told: Told) -> None:
    result = conclude(told(opening(), [(0, planned())], step(10, SURVIVOR)))
    assert result.title == "INTERRUPTED: nothing was changed"


def test_a_kill_before_any_intent_changed_nothing(told: Told) -> None:
    name = step_id(30, OTHERS[0])
    began: list[Timed] = [(0, StepBegan(name, OTHERS[0])), (0, PhaseBegan(name, OTHERS[0], "action", "stop etcd"))]
    assert conclude(told(opening(), [(0, planned())], began)).title == "INTERRUPTED: nothing was changed"


def test_an_unknown_change_that_was_looked_at_is_known(told: Told) -> None:
    name, host = step_id(30, OTHERS[0]), OTHERS[0]
    lost: list[Timed] = [
        (0, ChangeIntended(name, host, "mask etcd", "systemctl mask etcd")),
        (0, ChangeEnded(name, host, "mask etcd", "systemctl mask etcd", "unknown", "the connection dropped")),
    ]
    looked: list[Timed] = [(0, ChangeEnded(name, host, "mask etcd", "systemctl mask etcd", "held", "masked"))]
    story = told(opening(), lost)
    assert len(story.unknown) == 1
    assert told(looked).unknown == ()
    assert len(told().touched) == 1


@pytest.mark.parametrize(
    ("broken", "state"),
    [("precondition", "2 changes made before"), ("action", "state unknown"),
     ("postcondition", "changed, but not as required")],
)  # fmt: skip
def test_the_word_that_failed_names_the_class(told: Told, broken: Phase, state: str) -> None:
    name = step_id(40, SURVIVOR)
    failing: list[Timed] = [
        (after, replace(event, outcome="failed", found="x") if isinstance(event, PhaseEnded) else event)
        for after, event in word(name, SURVIVOR, broken, "what must be so")
    ]
    if broken != "precondition":
        failing[1:1] = change(name, SURVIVOR, "run 40", "systemctl start etcd", "do 40")
    end: list[Timed] = [
        (0, StepEnded(name, SURVIVOR, "failed", "x")),
        (0, Ended("failed", 1, "lost", SURVIVOR, (), (), "", "")),
    ]
    story = told(opening(), [(0, planned())], step(20, HOSTS[0]), step(20, HOSTS[1]),
                 [(0, StepBegan(name, SURVIVOR))], failing, end)  # fmt: skip
    assert conclude(story).title == f"STOPPED: {state}"


def test_members_still_missing_are_named_with_the_command(told: Told) -> None:
    awaits = "run the same command when etcd-1, etcd-2 are back"
    ended = Ended("recovered", 0, "lost", SURVIVOR, (SURVIVOR,), tuple(OTHERS), "", f"1 of 3 members; {awaits}", awaits)
    result = conclude(told(opening(), [(0, planned())], step(40, SURVIVOR), [(0, ended)]))
    assert (result.tone, result.title) == ("warn", "RECOVERED: 1 of 3 members")
    assert result.sentence == f"The cluster takes writes; {awaits}."
    assert result.next_command.startswith("pytest runbook/")


def test_a_healthy_cluster_has_nothing_to_do(told: Told) -> None:
    ended = Ended("healthy", 0, "healthy", "", HOSTS, (), "", "")
    result = conclude(told(opening(verdict="healthy"), [(0, planned()), (0, ended)]))
    assert (result.tone, result.headline, result.next_command) == ("good", "HEALTHY", "")


@pytest.mark.parametrize("mode", ["recovery", "preconditions", "plan", "checks"])
def test_a_healthy_cluster_that_was_never_written_to_may_have_lost_everything(told: Told, mode: Mode) -> None:
    events: list[Timed] = [
        (0, VerdictGiven("healthy", (NEVER_WRITTEN,), (), "", "", HOSTS)),
        (0, planned()),
        (0, Ended("healthy", 0, "healthy", "", HOSTS, (), "", "")),
    ]
    result = conclude(told(opening(mode, verdict="healthy"), events))
    assert (result.tone, result.headline) == ("warn", "HEALTHY, AND EMPTY")
    assert "restore a snapshot" in result.sentence


def test_all_is_done_only_where_nobody_is_waited_for(told: Told) -> None:
    awaits = "run the same command when master-0 is back"
    ended = Ended("recovered", 0, "lost", SURVIVOR, HOSTS, (), "", f"3 of 3 members; {awaits}", awaits)
    result = conclude(told(opening(), [(0, planned())], step(40, SURVIVOR), [(0, ended)]))
    assert (result.tone, result.title) == ("warn", "RECOVERED: 3 of 3 members")
    assert result.sentence == f"The cluster takes writes; {awaits}."


@pytest.mark.parametrize("mode", ["preconditions", "plan"])
def test_a_look_at_a_healthy_cluster_promises_no_recovery(told: Told, mode: Mode) -> None:
    ended = Ended(mode, 0, "healthy", "", HOSTS, (), "", "there is nothing to do; nothing was changed")
    result = conclude(told(opening(mode, verdict="healthy"), [(0, planned()), (0, ended)]))
    assert (result.title, result.next_command) == ("NOTHING TO DO: nothing was changed", "")


@pytest.mark.parametrize(
    ("mode", "code", "said"),
    [
        ("checks", 5, "none of the steps that are chosen is due on this cluster as it is; nothing was changed"),
        ("recovery", 3, "a bug of Requorum's stopped the run; please report it"),
        (
            "recovery",
            1,
            "every step passed, and the last look finds the cluster restartable: run the same command again",
        ),
    ],
)
def test_no_step_is_said_to_have_failed_where_none_did(told: Told, mode: Mode, code: int, said: str) -> None:
    ended = Ended("x", code, "lost", SURVIVOR, (), HOSTS, "", said)
    result = conclude(told(opening(mode), step(40, SURVIVOR), [(0, ended)]))
    assert (result.headline, result.sentence) == ("STOPPED", f"{said[0].upper()}{said[1:]}.")


def test_a_clock_that_was_set_back_tells_no_duration_and_hides_no_step(told: Told) -> None:
    """NTP sets the operator's clock while a step runs."""
    name = step_id(41, SURVIVOR)
    back: list[Timed] = [(0, StepBegan(name, SURVIVOR)), (-3600, StepEnded(name, SURVIVOR, "passed", ""))]
    story = told(opening(), [(0, planned())], step(40, SURVIVOR), back)
    last = conclude(story).last_finished
    assert last is not None
    assert (last.id, last.seconds) == (name, None)


@pytest.mark.parametrize("mode", ["preconditions", "plan"])
def test_a_rehearsal_names_the_command_that_acts(told: Told, mode: Mode) -> None:
    ended = Ended("ok", 0, "lost", SURVIVOR, (), (), "", "")
    plan = ChangeEnded(step_id(30, OTHERS[0]), OTHERS[0], "mask", "systemctl mask etcd", "planned", "")
    result = conclude(told(opening(mode), [(0, planned()), (0, plan), (0, ended)]))
    assert result.next_command == "pytest runbook/ --inventory 'prod site.yaml' -n 3"
    assert result.state == "nothing was changed"


def test_a_gap_in_time_is_told(told: Told) -> None:
    story = told(opening(), [(61, Confirmed("typed", "anna", True))])
    (gap,) = story.gaps
    assert gap.after_record == story.chain.records - 1


def test_again_knows_every_way_to_start_pytest(told: Told) -> None:
    run = told(opening()).run
    assert run is not None
    ways: tuple[tuple[str, ...], ...] = (
        ("pytest", "runbook/"),
        ("/venv/lib/pytest/__main__.py", "runbook/"),
        ("runbook/",),
    )
    for argv in ways:
        assert rerun_command(replace(run, argv=argv)) == "pytest runbook/"


def test_steps_that_no_plan_names_are_told(told: Told) -> None:
    story = told(opening(), step(99, SURVIVOR))
    assert [(s.id, s.outcome) for s in story.steps] == [(step_id(99, SURVIVOR), "passed")]


def test_an_empty_journal_is_told(tmp_path: Path) -> None:
    (tmp_path / "journal.jsonl").touch()
    assert conclude(read_report(tmp_path)).headline == "NOTHING RECORDED"


def test_a_failed_change_counts_as_a_change(told: Told) -> None:
    story = told(hostile())
    assert [c.result for c in story.touched] == ["failed"]
    assert all(isinstance(change, ChangeReport) for change in story.changes)


@pytest.mark.parametrize("mode", ["recovery", "abort"])
def test_a_refused_confirmation_is_told(told: Told, mode: Mode) -> None:
    no = Confirmed("typed at the terminal", "anna", False)
    ended = Ended("refused", 1, "lost", SURVIVOR, (), (), "", "")
    result = conclude(told(opening(mode), [(0, planned()), (0, no), (0, ended)]))
    assert result.title == "STOPPED: nothing was changed"
    assert result.sentence.startswith(f"The {mode} was not agreed to.")


def test_advice_of_several_lines_is_told_once(told: Told) -> None:
    """The step that refuses a verdict repeats the verdict's advice, in one text."""
    lines = ("etcd-1: systemctl start etcd", "etcd-2: systemctl start etcd")
    name, text = step_id(10, SURVIVOR), "a verdict that allows to go on"
    failed = PhaseEnded(name, SURVIVOR, "precondition", text, "failed", text, "x", "\n".join(lines))
    verdict = VerdictGiven("restartable", (), lines, "", "", HOSTS)
    ended = Ended("refused", 6, "restartable", "", (), HOSTS, "", "")
    story = told(opening(), [(0, verdict), (0, StepBegan(name, SURVIVOR)), (0, failed),
                             (0, StepEnded(name, SURVIVOR, "failed", "x")), (0, ended)])  # fmt: skip
    assert conclude(story).advice == lines
    assert conclude(story).title == "STOPPED: nothing was changed"  # no step is planned behind it, so none is blocked


def test_a_refusal_before_the_first_step_says_why(told: Told) -> None:
    """A host that cannot be read, another run under way: there is no step that would say it."""
    ended = Ended("refused", 6, "", "", (), (), "", "another run is under way: bob, process 7")
    result = conclude(told(opening(), [(0, ended)]))
    assert result.title == "STOPPED: nothing was changed"
    assert result.sentence == "Refused: another run is under way: bob, process 7"


def test_members_that_nobody_looked_at_are_not_counted(told: Told) -> None:
    ended = Ended("recovered", 0, "lost", SURVIVOR, (), (), "", "")
    result = conclude(told(opening(), [(0, planned())], step(40, SURVIVOR), [(0, ended)]))
    assert (result.tone, result.title) == ("warn", "RECOVERED: members not looked at")
    assert "the last look at the members failed" in result.sentence


def test_an_interruption_names_the_unknown_only_where_there_is_any(told: Told) -> None:
    ended = Ended("interrupted", 2, "lost", SURVIVOR, (), (), "", "")
    known = conclude(told(opening(), [(0, planned())], step(40, SURVIVOR), [(0, ended)]))
    assert known.sentence == "Run the same command again: it looks, and carries on."
    assert "looks at what is unknown" in conclude(told(interrupted())).sentence


def test_a_run_that_was_killed_has_told_when_writes_were_possible(told: Told) -> None:
    name = step_id(40, SURVIVOR)
    cut: list[Timed] = [(0.1, StepBegan(name, SURVIVOR)), (0.1, Noted(name, SURVIVOR, WRITABLE))]
    story = told(interrupted(), cut)
    assert story.ended is None
    assert story.writable_at == story.last
    assert (conclude(story).writable_at, summarize(story).writable_at) == (story.last, story.last)
