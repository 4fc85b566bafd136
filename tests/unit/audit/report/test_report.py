"""The report model and its conclusion are correct for interleaved and incomplete journals."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.journal.records import (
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
from requorum.audit.report.conclusion import conclude, rerun_command
from requorum.audit.report.model import ChangeReport, CommandReport, WaitReport
from requorum.audit.report.render import read_report
from requorum.audit.report.summary import summarize
from tests.unit.audit.journals import (
    HOSTS,
    OTHERS,
    SURVIVOR,
    ReportOf,
    Timed,
    change,
    hostile,
    interleaved,
    interrupted,
    opening,
    phase,
    planned,
    recovery,
    refused,
    step,
    step_id,
)


def test_a_complete_recovery_is_reported(report_of: ReportOf) -> None:
    report = report_of(recovery())
    assert len(report.steps) == 27
    assert {step.outcome for step in report.steps} == {"passed"}
    assert [step.number for step in report.steps] == sorted(step.number for step in report.steps)
    result = conclude(report)
    assert (result.tone, result.title, result.next_command) == ("good", "RECOVERED: 3 of 3 members healthy", "")
    assert result.last_finished is not None
    assert result.last_finished.number == 62
    assert report.unknown_changes == ()


def test_interleaved_records_go_to_their_own_step(report_of: ReportOf) -> None:
    report = report_of(opening(), [(0.1, planned())], interleaved(*(step(20, host) for host in HOSTS)))
    steps = [step for step in report.steps if step.number == 20]
    for one in steps:
        assert [phase.kind for phase in one.phases] == ["precondition", "action", "postcondition"]
        assert {c.host for c in one.all_events if isinstance(c, CommandReport)} == {one.host}
        (change,) = one.changes
        assert change.host == one.host
        assert [command.command for command in change.commands] == ["do 20"]
    assert steps[0].began < steps[1].ended
    assert steps[1].began < steps[0].ended


def test_polling_commands_do_not_end_a_wait(report_of: ReportOf) -> None:
    report = report_of(opening(), step(40, SURVIVOR))
    (wait,) = (event for event in report.steps[0].all_events if isinstance(event, WaitReport))
    assert wait.until == report.steps[0].phases[-1].ended


def test_commands_outside_of_steps_are_the_survey(report_of: ReportOf) -> None:
    assert [e.host for e in report_of(recovery()).survey if isinstance(e, CommandReport)] == list(HOSTS)


def test_a_refusal_changed_nothing(report_of: ReportOf) -> None:
    report = report_of(refused())
    result = conclude(report)
    assert result.title == "REFUSED: nothing was changed"
    assert [step.number for step in result.stopped_by] == [11]
    assert result.next_command == "pytest runbook/ --inventory 'prod site.yaml' -n 3"
    assert "lost: true" in result.advice[0]
    assert sum(step.outcome == "blocked" for step in report.steps) == 23


def test_a_kill_during_an_action_lists_the_unknown_change(report_of: ReportOf) -> None:
    report = report_of(interrupted())
    result = conclude(report)
    assert result.title == "INTERRUPTED: the result of 1 change is unknown"
    (killed,) = result.stopped_by
    assert (killed.id, killed.outcome, killed.failed_phase and killed.failed_phase.kind) == (
        step_id(30, OTHERS[0]),
        "interrupted",
        "action",
    )
    assert [(c.host, c.change) for c in report.unknown_changes] == [(OTHERS[0], "mask etcd")]
    outcomes = {step.id: step.outcome for step in report.steps}
    assert outcomes[step_id(30, OTHERS[1])] == "passed"
    assert outcomes[step_id(31, SURVIVOR)] == "not reached"


def test_a_kill_between_steps_is_interrupted_too(report_of: ReportOf) -> None:
    result = conclude(report_of(opening(), [(0, planned())], step(10, SURVIVOR)))
    assert result.title == "INTERRUPTED: nothing was changed"


def test_a_kill_before_any_intent_changed_nothing(report_of: ReportOf) -> None:
    name = step_id(30, OTHERS[0])
    began: list[Timed] = [(0, StepBegan(name, OTHERS[0])), (0, PhaseBegan(name, OTHERS[0], "action", "stop etcd"))]
    assert conclude(report_of(opening(), [(0, planned())], began)).title == "INTERRUPTED: nothing was changed"


def test_a_later_attempt_resolves_an_unknown_change(report_of: ReportOf) -> None:
    name, host = step_id(30, OTHERS[0]), OTHERS[0]
    lost: list[Timed] = [
        (0, ChangeIntended(name, host, "mask etcd", "systemctl mask etcd")),
        (0, ChangeEnded(name, host, "mask etcd", "systemctl mask etcd", "unknown", "the connection dropped")),
    ]
    resolved: list[Timed] = [(0, ChangeEnded(name, host, "mask etcd", "systemctl mask etcd", "held", "masked"))]
    report = report_of(opening(), lost)
    assert len(report.unknown_changes) == 1
    assert report_of(resolved).unknown_changes == ()
    assert len(report_of().effective_changes) == 1


@pytest.mark.parametrize(
    ("failing_phase", "state"),
    [("precondition", "2 changes made before the failure"), ("action", "an action failed partway"),
     ("postcondition", "changes were applied but failed verification")],
)  # fmt: skip
def test_the_failed_phase_determines_the_reported_state(report_of: ReportOf, failing_phase: Phase, state: str) -> None:
    name = step_id(40, SURVIVOR)
    failing: list[Timed] = [
        (after, replace(event, outcome="failed", found="x") if isinstance(event, PhaseEnded) else event)
        for after, event in phase(name, SURVIVOR, failing_phase, "what must be so")
    ]
    if failing_phase != "precondition":
        failing[1:1] = change(name, SURVIVOR, "run 40", "systemctl start etcd", "do 40")
    end: list[Timed] = [
        (0, StepEnded(name, SURVIVOR, "failed", "x")),
        (0, Ended("failed", 1, "lost", SURVIVOR, (), (), "", "")),
    ]
    report = report_of(opening(), [(0, planned())], step(20, HOSTS[0]), step(20, HOSTS[1]),
                 [(0, StepBegan(name, SURVIVOR))], failing, end)  # fmt: skip
    assert conclude(report).title == f"FAILED: {state}"


def test_missing_members_give_a_warning_and_the_next_command(report_of: ReportOf) -> None:
    awaits = "Run the same command again when etcd-1 and etcd-2 are back."
    ended = Ended("recovered", 0, "lost", SURVIVOR, (SURVIVOR,), tuple(OTHERS), "", f"1 of 3 members; {awaits}", awaits)
    result = conclude(report_of(opening(), [(0, planned())], step(40, SURVIVOR), [(0, ended)]))
    assert (result.tone, result.title) == ("warn", "RECOVERED: 1 of 3 members healthy")
    assert result.explanation == f"The cluster accepts writes. {awaits}"
    assert result.next_command.startswith("pytest runbook/")


def test_a_healthy_cluster_has_nothing_to_do(report_of: ReportOf) -> None:
    ended = Ended("healthy", 0, "healthy", "", HOSTS, (), "", "")
    result = conclude(report_of(opening(verdict="healthy"), [(0, planned()), (0, ended)]))
    assert (result.tone, result.headline, result.next_command) == ("good", "HEALTHY", "")


@pytest.mark.parametrize("mode", ["recovery", "preconditions", "plan", "checks"])
def test_a_healthy_cluster_that_was_never_written_to_may_have_lost_everything(report_of: ReportOf, mode: Mode) -> None:
    events: list[Timed] = [
        (0, VerdictGiven("healthy", (), (), "", "", HOSTS, never_written=True)),
        (0, planned()),
        (0, Ended("healthy", 0, "healthy", "", HOSTS, (), "", "")),
    ]
    result = conclude(report_of(opening(mode, verdict="healthy"), events))
    assert (result.tone, result.headline) == ("warn", "HEALTHY BUT EMPTY")
    assert "restore a snapshot" in result.explanation


def test_a_pending_client_host_gives_a_warning(report_of: ReportOf) -> None:
    awaits = "Run the same command again when master-0 is back."
    ended = Ended("recovered", 0, "lost", SURVIVOR, HOSTS, (), "", f"3 of 3 members; {awaits}", awaits)
    result = conclude(report_of(opening(), [(0, planned())], step(40, SURVIVOR), [(0, ended)]))
    assert (result.tone, result.title) == ("warn", "RECOVERED: 3 of 3 members healthy")
    assert result.explanation == f"The cluster accepts writes. {awaits}"


@pytest.mark.parametrize("mode", ["preconditions", "plan"])
def test_a_dry_run_on_a_healthy_cluster_suggests_no_recovery(report_of: ReportOf, mode: Mode) -> None:
    ended = Ended(mode, 0, "healthy", "", HOSTS, (), "", "there is nothing to do; nothing was changed")
    result = conclude(report_of(opening(mode, verdict="healthy"), [(0, planned()), (0, ended)]))
    assert (result.title, result.next_command) == ("NOTHING TO DO: nothing was changed", "")


@pytest.mark.parametrize(
    ("mode", "code", "message"),
    [
        ("checks", 5, "none of the selected steps applies to this cluster; nothing was changed"),
        ("recovery", 3, "a bug in Requorum stopped the run; please report it"),
        (
            "recovery",
            1,
            "every step passed, but the final verdict is restartable",
        ),
    ],
)
def test_without_a_failed_step_the_final_record_gives_the_reason(
    report_of: ReportOf, mode: Mode, code: int, message: str
) -> None:
    ended = Ended("x", code, "lost", SURVIVOR, (), HOSTS, "", message)
    result = conclude(report_of(opening(mode), step(40, SURVIVOR), [(0, ended)]))
    assert (result.headline, result.explanation) == ("STOPPED", f"{message[0].upper()}{message[1:]}.")


def test_a_clock_set_back_gives_no_duration_and_hides_no_step(report_of: ReportOf) -> None:
    """NTP may set the control node's clock while a step runs."""
    name = step_id(41, SURVIVOR)
    back: list[Timed] = [(0, StepBegan(name, SURVIVOR)), (-3600, StepEnded(name, SURVIVOR, "passed", ""))]
    report = report_of(opening(), [(0, planned())], step(40, SURVIVOR), back)
    last = conclude(report).last_finished
    assert last is not None
    assert (last.id, last.seconds) == (name, None)


@pytest.mark.parametrize("mode", ["preconditions", "plan"])
def test_a_dry_run_suggests_the_recovery_command(report_of: ReportOf, mode: Mode) -> None:
    ended = Ended("ok", 0, "lost", SURVIVOR, (), (), "", "")
    plan = ChangeEnded(step_id(30, OTHERS[0]), OTHERS[0], "mask", "systemctl mask etcd", "planned", "")
    result = conclude(report_of(opening(mode), [(0, planned()), (0, plan), (0, ended)]))
    assert result.next_command == "pytest runbook/ --inventory 'prod site.yaml' -n 3"
    assert result.state == "nothing was changed"


def test_a_gap_between_records_is_reported(report_of: ReportOf) -> None:
    report = report_of(opening(), [(61, Confirmed("typed", "anna", True))])
    (gap,) = report.gaps
    assert gap.after_record == report.chain.records - 1


def test_the_rerun_command_is_the_same_however_pytest_was_started(report_of: ReportOf) -> None:
    run = report_of(opening()).run
    assert run is not None
    variants: tuple[tuple[str, ...], ...] = (
        ("pytest", "runbook/"),
        ("/venv/lib/pytest/__main__.py", "runbook/"),
        ("runbook/",),
    )
    for argv in variants:
        assert rerun_command(replace(run, argv=argv)) == "pytest runbook/"


def test_unplanned_steps_are_reported(report_of: ReportOf) -> None:
    report = report_of(opening(), step(99, SURVIVOR))
    assert [(s.id, s.outcome) for s in report.steps] == [(step_id(99, SURVIVOR), "passed")]


def test_an_empty_journal_is_reported(tmp_path: Path) -> None:
    (tmp_path / "journal.jsonl").touch()
    assert conclude(read_report(tmp_path)).headline == "NOTHING RECORDED"


def test_a_failed_change_counts_as_a_change(report_of: ReportOf) -> None:
    report = report_of(hostile())
    assert [c.result for c in report.effective_changes] == ["failed"]
    assert all(isinstance(change, ChangeReport) for change in report.changes)


@pytest.mark.parametrize("mode", ["recovery", "abort"])
def test_a_declined_confirmation_is_reported(report_of: ReportOf, mode: Mode) -> None:
    no = Confirmed("typed at the terminal", "anna", False)
    ended = Ended("refused", 1, "lost", SURVIVOR, (), (), "", "")
    result = conclude(report_of(opening(mode), [(0, planned()), (0, no), (0, ended)]))
    assert result.title == "NOT CONFIRMED: nothing was changed"
    assert result.explanation.startswith(f"The {mode} was not confirmed.")


def test_repeated_advice_is_shown_once(report_of: ReportOf) -> None:
    """The step that refuses a verdict repeats the verdict's advice as one text."""
    lines = ("etcd-1: systemctl start etcd", "etcd-2: systemctl start etcd")
    name, text = step_id(10, SURVIVOR), "the verdict allows a recovery"
    failed = PhaseEnded(name, SURVIVOR, "precondition", text, "failed", text, "x", "\n".join(lines))
    verdict = VerdictGiven("restartable", (), lines, "", "", HOSTS)
    ended = Ended("refused", 6, "restartable", "", (), HOSTS, "", "")
    report = report_of(opening(), [(0, verdict), (0, StepBegan(name, SURVIVOR)), (0, failed),
                             (0, StepEnded(name, SURVIVOR, "failed", "x")), (0, ended)])  # fmt: skip
    assert conclude(report).advice == ("\n".join(lines),)
    assert conclude(report).title == "REFUSED: nothing was changed"  # although no later step is blocked


def test_a_refusal_before_the_first_step_says_why(report_of: ReportOf) -> None:
    """No step reports an unreadable host or a concurrent run, so the final record must."""
    ended = Ended("refused", 6, "", "", (), (), "", "another run is under way: bob, process 7")
    result = conclude(report_of(opening(), [(0, ended)]))
    assert result.title == "REFUSED: nothing was changed"
    assert result.explanation == "Another run is under way: bob, process 7."


def test_unchecked_members_are_not_counted(report_of: ReportOf) -> None:
    ended = Ended("recovered", 0, "lost", SURVIVOR, (), (), "", "")
    result = conclude(report_of(opening(), [(0, planned())], step(40, SURVIVOR), [(0, ended)]))
    assert (result.tone, result.title) == ("warn", "RECOVERED: member health not checked")
    assert "the final health check could not be completed" in result.explanation


def test_an_interruption_mentions_unknown_changes_only_if_there_are_any(report_of: ReportOf) -> None:
    ended = Ended("interrupted", 2, "lost", SURVIVOR, (), (), "", "")
    known = conclude(report_of(opening(), [(0, planned())], step(40, SURVIVOR), [(0, ended)]))
    assert known.explanation == "Run the same command again. Requorum inspects the hosts again and resumes."
    assert "checks each unknown change" in conclude(report_of(interrupted())).explanation


def test_a_killed_run_still_reports_when_the_cluster_became_writable(report_of: ReportOf) -> None:
    name = step_id(40, SURVIVOR)
    killed: list[Timed] = [(0.1, StepBegan(name, SURVIVOR)), (0.1, Noted(name, SURVIVOR, "any text", "writable"))]
    report = report_of(interrupted(), killed)
    assert report.ended is None
    assert report.writable_at == report.last
    assert summarize(report)["writable_at"] == report.last
