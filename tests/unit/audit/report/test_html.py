"""The top of the HTML report says what was done and what remains to do."""

import jinja2
import pytest

from requorum.audit.journal.records import (
    ChangeEnded,
    Confirmed,
    Ended,
    Noted,
    PhaseBegan,
    PhaseEnded,
    StepBegan,
    StepEnded,
    VerdictGiven,
)
from requorum.audit.report.conclusion import conclude
from requorum.audit.report.html import _environment, render_page
from requorum.plugin.evidence import loading_renderers
from tests.unit.audit.journals import (
    HOSTS,
    OTHERS,
    SURVIVOR,
    ReportOf,
    Timed,
    change,
    opening,
    planned,
    refused,
    step,
    step_id,
)


def test_templates_are_compiled_during_the_final_survey(report_of: ReportOf, monkeypatch: pytest.MonkeyPatch) -> None:
    _environment.cache_clear()
    with loading_renderers():
        report = report_of(opening("checks"))
    monkeypatch.delattr(jinja2.Environment, "compile")
    assert "</html>" in render_page(report)


def test_a_failed_check_is_reported_as_changing_nothing(report_of: ReportOf) -> None:
    """A check fails in a postcondition, which in a recovery step would follow a change."""
    name, text = step_id(10, SURVIVOR), "no alarm"
    failed = PhaseEnded(name, SURVIVOR, "postcondition", text, "failed", text, "NOSPACE", "")
    ended = Ended("failed", 1, "healthy", "", HOSTS, (), "", "a check failed; nothing was changed")
    report = report_of(opening("checks"), [(0, planned()), (0, StepBegan(name, SURVIVOR)), (0, failed),
                                     (0, StepEnded(name, SURVIVOR, "failed", "x")), (0, ended)])  # fmt: skip
    assert "failed verification" not in render_page(report)
    assert "postcondition “no alarm” (this step changed nothing)" in render_page(report)


def test_a_rolled_back_join_is_not_reported_as_unknown(report_of: ReportOf) -> None:
    name, text = step_id(51, OTHERS[0]), "add the member, start etcd"
    rollback = "The member was removed again. The survivor accepts writes."
    failed = PhaseEnded(name, OTHERS[0], "action", text, "failed", text, "etcd's log " * 100 + f"\n{rollback}", "")
    began: list[Timed] = [
        (0, planned()),
        (0, StepBegan(name, OTHERS[0])),
        (0, PhaseBegan(name, OTHERS[0], "action", text)),
    ]
    end: list[Timed] = [
        (0, Noted(name, OTHERS[0], rollback, "rolled-back")),
        (0, failed),
        (0, StepEnded(name, OTHERS[0], "failed", "x")),
        (0, Ended("failed", 1, "lost", SURVIVOR, (), (), "", "")),
    ]
    report = report_of(opening(), began, change(name, SURVIVOR, "add", "etcdctl member add", "add"), end)
    assert conclude(report).title == "FAILED: the failed step was rolled back"
    assert f">Then: {rollback}</div>" in render_page(report)


def test_an_abort_does_not_claim_that_there_are_no_backups(report_of: ReportOf) -> None:
    confirmed = Confirmed("typed at the terminal", "anna", True)
    ended = Ended("aborted", 0, "lost", SURVIVOR, (), HOSTS, "", "undone: the backups stay on the hosts")
    report = report_of(opening("abort"), [(0, confirmed)], step(40, SURVIVOR), [(0, ended)])
    assert report.effective_changes
    assert "none recorded" not in render_page(report)


def test_a_late_abort_suggests_the_command_without_abort(report_of: ReportOf) -> None:
    name, text = step_id(90, SURVIVOR), "a recovery that can still be undone"
    failed = PhaseEnded(
        name,
        SURVIVOR,
        "precondition",
        text,
        "failed",
        text,
        "the point of no return has passed",
        "Finish it.",
        ("abort-too-late",),
    )
    late: list[Timed] = [(0, StepBegan(name, SURVIVOR)), (0, failed), (0, StepEnded(name, SURVIVOR, "failed", "x"))]
    ended = Ended("refused", 6, "unfinished", SURVIVOR, (), HOSTS, "", "stopped; nothing was changed")
    result = conclude(report_of(opening("abort"), late, [(0, ended)]))
    assert result.next_command == "pytest runbook/ --inventory 'prod site.yaml' -n 3"
    assert "run the same command again" not in result.explanation


def test_a_plan_lists_no_backups(report_of: ReportOf) -> None:
    name = step_id(20, SURVIVOR)
    copied = ChangeEnded(name, SURVIVOR, "copy", "cp -a /etc/etcd/. /backup/", "planned", "")
    events: list[Timed] = [(0, planned()), (0, StepBegan(name, SURVIVOR)), (0, copied),
                           (0, StepEnded(name, SURVIVOR, "passed", ""))]  # fmt: skip
    assert "<dt>Backups</dt>" not in render_page(report_of(opening("plan"), events))


def test_manual_tasks_are_listed_with_the_outcome(report_of: ReportOf) -> None:
    """A task that appeared only as a note inside a step would be overlooked."""
    task = "restart the node service on every node"
    ended = Ended("recovered", 0, "lost", SURVIVOR, HOSTS, (), "", "3 of 3 members", by_hand=(task,))
    report = report_of(opening(), [(0, planned())], step(40, SURVIVOR), [(0, ended)])
    assert "Nothing is left to do" not in conclude(report).explanation
    outcome = render_page(report).split('<dl class="facts">')[0]
    assert "Manual tasks that remain" in outcome
    assert task in outcome


def test_problem_codes_are_shown_with_the_outcome_the_verdict_and_the_phase(report_of: ReportOf) -> None:
    verdict = VerdictGiven("unproven", (), (), "", "", HOSTS, codes=("host-unreachable", "data-unreadable"))
    report = report_of(refused(), [(0, verdict)])
    assert conclude(report).codes == ("host-unreachable", "data-unreadable")
    page = render_page(report)
    assert (page.count(">host-unreachable</code>"), page.count(">data-unreadable</code>")) == (3, 2)
