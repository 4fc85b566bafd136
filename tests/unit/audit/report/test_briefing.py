"""A report begins with the state, the cause and the next step that its terminal has shown."""

from dataclasses import replace

import pytest

from requorum.audit.journal.records import Ended
from requorum.audit.report.html import render_page
from requorum.audit.report.summary import summarize
from tests.unit.audit.journals import HOSTS, SURVIVOR, ReportOf, opening, planned, refused, step
from tests.unit.audit.report.pages import Page

BRIEFING = {
    "state": "Cluster prod has no quorum.",
    "causes": ("[host-not-declared-lost] etcd-1: It is <b>unreachable.",),
    "also": "There is also clock-skew.",
    "next_step": "To see what a recovery would do, run:",
    "next_command": "requorum plan -i <prod>.yaml",
}


@pytest.fixture
def failed_check(report_of: ReportOf):
    report = report_of(refused())
    report.run = replace(report.run, mode="checks")
    report.ended = replace(report.ended, result="failed", exit=1, **BRIEFING)
    return report


def read_top(report) -> str:
    """Return the text that comes before the table of contents."""
    return Page(render_page(report)).text.partition("etcd cluster prod")[2].partition("Contents")[0]


def test_a_failed_check_begins_with_the_state_the_cause_and_one_next_step(failed_check) -> None:
    top = read_top(failed_check)
    expected = [
        BRIEFING["state"],
        "etcd-1: It is <b>unreachable. host-not-declared-lost",
        BRIEFING["also"],
        BRIEFING["next_step"],
        BRIEFING["next_command"],
        "What broke",
    ]
    positions = [top.index(text) for text in expected]
    assert positions == sorted(positions)
    assert top.count(BRIEFING["next_command"]) == 1
    for competing in ("pytest", "Fix the cause", "What to do"):
        assert competing not in top


def test_the_failed_steps_and_their_advice_are_in_the_detail(failed_check) -> None:
    failed = next(step for step in failed_check.steps if step.failed_phase)
    detail = render_page(failed_check).partition('<section id="failures">')[2].partition("</section>")[0]
    for text in (failed.title, failed.failed_phase.advice.partition("`")[0]):
        assert text not in read_top(failed_check)
        assert text in Page(detail).text


def test_the_summary_of_a_failed_check_names_the_next_command(failed_check) -> None:
    assert BRIEFING["next_command"] in summarize(failed_check)["account"]["left_to_do"]["detail"]


def test_a_broken_journal_gives_no_next_step_of_its_own(failed_check) -> None:
    failed_check.chain = replace(failed_check.chain, line=99, fault="the hash differs")
    assert BRIEFING["next_command"] not in read_top(failed_check)


def test_a_finished_recovery_shows_its_state_as_past_and_asks_for_no_other_recovery(report_of: ReportOf) -> None:
    ended = Ended("recovered", 0, "lost", SURVIVOR, HOSTS, (), "", "", state=BRIEFING["state"], next_command="check")
    report = report_of(opening(), [(0, planned())], step(40, SURVIVOR), [(0, ended)])
    top = read_top(report)
    assert top.index("When the run began") < top.index(BRIEFING["state"])
    assert not summarize(report)["account"]["left_to_do"]["needs_attention"]
