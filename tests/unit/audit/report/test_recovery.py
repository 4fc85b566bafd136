"""The key facts of a recovery, also if it took several runs."""

import os
import shutil
import threading
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.journal.records import Ended, Mode
from requorum.audit.report.account import Answer, account_of
from requorum.audit.report.html import render_page
from requorum.audit.report.model import Report
from requorum.audit.report.overview import Fact, key_facts
from requorum.audit.report.recovery import recovery_of
from requorum.audit.report.render import read_report, write_all
from requorum.audit.report.summary import summarize
from requorum.common.text import readable_sizes
from requorum.run import earlier_runs
from tests.unit.audit.recoveries import (
    FIRST,
    HOSTS,
    LEADER_LOST,
    SECOND,
    SINGLE,
    THIRD,
    forced,
    recovered,
    step,
    survey,
    write_run,
)

QUORUM, NO_RETURN = "Time without quorum", "Point of no return"
RESUMED = survey(SINGLE, "unfinished", past=True)


@pytest.fixture(autouse=True)
def _patience(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(earlier_runs, "SECONDS", 60)  # the machine may be busy


def loss_of(report: Report) -> Answer:
    return account_of(report).answers["data_loss"]


def facts(report: Report) -> dict[str, Fact]:
    return {fact.label: fact for fact in key_facts(report, recovery_of(report))}


@pytest.mark.parametrize(
    ("leader_lost", "value", "start"),
    [
        (LEADER_LOST, "about 10 min 22 s", "Start estimated"),
        ("", "at least 20 s", "Start not recorded"),
        ("2026-11-23T03:00:00.000000Z", "at least 20 s", "Start not recorded"),  # the host's clock is ahead
    ],
)
def test_the_time_without_quorum_says_how_it_is_known(tmp_path: Path, leader_lost: str, value: str, start: str) -> None:
    fact = facts(write_run(tmp_path, FIRST, survey(leader_lost=leader_lost), forced(), recovered()))[QUORUM]
    assert fact.value == value
    assert fact.detail.startswith(start)


def test_a_failed_join_that_cost_the_quorum_is_counted_on_its_own(tmp_path: Path) -> None:
    joins = [*step("test_join", 1, through=0), *step("test_join", 2, through=0, end="writable, rolled-back")]
    report = write_run(tmp_path, FIRST, survey(leader_lost=LEADER_LOST), forced(), joins)
    assert summarize(report)["seconds_without_quorum"] == 622 + 4


def test_several_runs_are_one_recovery(tmp_path: Path) -> None:
    first = write_run(tmp_path, FIRST, survey(leader_lost=LEADER_LOST), forced())
    write_run(tmp_path, SECOND, RESUMED, mode="plan", operator="carl")
    report = write_run(tmp_path, THIRD, RESUMED, recovered(), operator="ben")
    found, page = facts(report), render_page(report)
    assert found[QUORUM].value == "about 10 min 22 s"
    assert found["Operators"].value == "anna\nben"
    assert found["Duration"].value == "6 h 00 min in 2 runs"
    assert str(loss_of(report)) == "Possible. Writes on the lost members are lost."
    assert found[NO_RETURN].value == "Passed"
    assert found[NO_RETURN].detail.startswith("2026-11-23 02:41:20 UTC, in run 1 of 2")
    assert "Its journal is not in this directory." in page
    assert 'href="../' not in page
    assert first.chain.head in page
    assert summarize(report)["earlier_runs"] == (FIRST,)
    shutil.rmtree(tmp_path / FIRST)
    assert render_page(read_report(tmp_path / THIRD)) == page


@pytest.mark.parametrize(("past", "value"), [(True, "Passed"), (False, "Not passed"), (None, "May have been passed")])
def test_the_next_survey_settles_a_forced_start_that_was_killed(tmp_path: Path, past: bool | None, value: str) -> None:
    killed = write_run(tmp_path, FIRST, survey(), step("test_force_new_cluster", end="killed"))
    assert facts(killed)[NO_RETURN].value == "May have been passed"
    assert facts(write_run(tmp_path, SECOND, survey(past=past)))[NO_RETURN].value == value


def test_hours_in_which_the_cluster_may_have_served_are_not_counted(tmp_path: Path) -> None:
    write_run(tmp_path, FIRST, survey(leader_lost=LEADER_LOST), step("test_force_new_cluster"))
    fact = facts(write_run(tmp_path, SECOND, RESUMED, recovered()))[QUORUM]
    assert fact.value == "at least 10 min 03 s"
    assert "End not measured" in fact.detail


def test_a_write_that_is_verified_hours_later_does_not_prolong_the_outage(tmp_path: Path) -> None:
    write_run(tmp_path, FIRST, survey(leader_lost=LEADER_LOST), step("test_force_new_cluster"))
    report = write_run(tmp_path, SECOND, RESUMED, step("test_restart_without_force", end="writable"), recovered())
    assert 603 <= summarize(report)["seconds_without_writes"] <= 610


def test_a_lower_bound_ends_when_the_survivor_is_started(tmp_path: Path) -> None:
    summary = summarize(write_run(tmp_path, FIRST, survey(), forced(), recovered()))
    assert 0 < summary["seconds_without_writes"] < summary["seconds_without_quorum"]


def test_restarted_members_may_serve_long_before_a_write_is_verified(tmp_path: Path) -> None:
    stopped = survey(("stopped",) * 3, "restartable", leader_lost=LEADER_LOST)
    steps = [*step("test_start_members"), *step("test_restart_without_force", end="writable")]
    account = account_of(write_run(tmp_path, FIRST, stopped, steps, recovered()))
    assert "at least" in account.answers["is_over"].detail
    assert account.answers["is_over"].detail.endswith("possible some time before one was verified.")
    assert account.seconds_without_writes < account.recovery.seconds_without_quorum


def test_hours_without_quorum_between_runs_are_counted(tmp_path: Path) -> None:
    write_run(tmp_path, FIRST, survey(leader_lost=LEADER_LOST), step("test_fence", 1))
    assert facts(write_run(tmp_path, SECOND, survey(past=False), forced()))[QUORUM].value == "about 3 h 10 min"


def test_a_first_run_on_another_control_node_is_named(tmp_path: Path) -> None:
    report = write_run(tmp_path, SECOND, RESUMED, recovered(), operator="ben")
    found, page = facts(report), render_page(report)
    assert (found[QUORUM].value, found["Operators"].value) == ("unknown", "anna\nben")
    assert str(loss_of(report)).startswith("Possible. See the first run's report.")
    assert found[NO_RETURN].detail == "The member list has changed. No journal here shows when."
    assert "Its directory was not on this control node." in page
    assert "/report.html" not in page


def test_a_resumed_run_of_the_first_release_claims_nothing_about_the_run_before_it(tmp_path: Path) -> None:
    report = write_run(tmp_path, SECOND, survey(SINGLE, "unfinished"), step("test_take_force_away"), recovered())
    found = facts(replace(report, earlier=()))
    assert (found[QUORUM].value, loss_of(replace(report, earlier=())).headline) == ("unknown", "Possible")
    assert found[NO_RETURN].detail == "The member list has changed. No journal here shows when."


def test_a_removed_run_is_known_from_the_one_after_it(tmp_path: Path) -> None:
    write_run(tmp_path, FIRST, survey(leader_lost=LEADER_LOST), forced())
    write_run(tmp_path, SECOND, RESUMED)
    shutil.rmtree(tmp_path / FIRST)
    report = write_run(tmp_path, THIRD, RESUMED, recovered())
    assert [run.availability for run in report.earlier] == ["missing", "read"]
    assert facts(report)[QUORUM].value == "about 10 min 22 s"


@pytest.mark.parametrize(
    ("fault", "availability"), [("garbage", "damaged"), ("edited", "damaged"), ("huge", "unread"), ("pipe", "unread")]
)
def test_a_bad_earlier_journal_is_only_mentioned(tmp_path: Path, fault: str, availability: str) -> None:
    write_run(tmp_path, FIRST, survey(), forced())
    journal = tmp_path / FIRST / "journal.jsonl"
    if fault == "huge":
        os.truncate(journal, 100_000_000)
    elif fault == "pipe":
        journal.unlink()
        os.mkfifo(journal)
    else:
        journal.write_bytes(b"\xff[[\n" if fault == "garbage" else journal.read_bytes().replace(b"any", b"all"))
    report = write_run(tmp_path, SECOND, RESUMED, recovered())
    assert [run.availability for run in report.earlier] == [availability]
    assert "Its journal " in render_page(report)


def test_an_earlier_journal_with_a_valid_chain_but_nonsense_in_it_is_damaged(tmp_path: Path) -> None:
    write_run(tmp_path, FIRST, survey(leader_lost="2026-11-22, at noon"), forced())
    report = write_run(tmp_path, SECOND, RESUMED, recovered())
    assert "Its journal is damaged" in render_page(report)


def test_a_read_that_hangs_does_not_hold_up_the_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_run(tmp_path, FIRST, survey())
    release = threading.Event()
    monkeypatch.setattr(earlier_runs, "SECONDS", 0.05)
    monkeypatch.setattr(earlier_runs, "_read", lambda *_: release.wait(60) and None)
    outlines = earlier_runs.outline_earlier_runs(tmp_path / SECOND, {FIRST: "anna"})
    release.set()
    assert [(run.run, run.availability) for run in outlines] == [(FIRST, "unread")]


def test_a_rolled_back_join_is_not_certain_to_have_changed_the_member_list(tmp_path: Path) -> None:
    report = write_run(tmp_path, FIRST, survey(SINGLE, "degraded"), step("test_join", 1, through=0, end="rolled-back"))
    assert (facts(report)[NO_RETURN].value, facts(report)[QUORUM].value) == ("May have been passed", "none observed")


def test_a_completed_abort_shows_that_the_point_of_no_return_was_not_passed(tmp_path: Path) -> None:
    end = [(0, Ended("aborted", 0, "lost", HOSTS[0], (), HOSTS[:3], "", ""))]
    report = write_run(tmp_path, SECOND, survey(), step("test_remove_fence", 1), end, mode="abort")
    assert facts(report)[NO_RETURN].value == "Not passed"


@pytest.mark.parametrize("function", ["test_remove_failed", "test_remove_while_voting"])
def test_any_removal_is_the_point_of_no_return(tmp_path: Path, function: str) -> None:
    assert facts(write_run(tmp_path, FIRST, survey(), step(function, 0)))[NO_RETURN].value == "Passed"


def test_an_abort_loses_nothing_and_leaves_the_outage_open(tmp_path: Path) -> None:
    write_run(tmp_path, FIRST, survey(), step("test_fence", 1))
    end = [(0, Ended("aborted", 0, "lost", HOSTS[0], (), HOSTS[:3], "", ""))]
    report = write_run(tmp_path, SECOND, survey(past=False), step("test_remove_fence", 1), end, mode="abort")
    assert [facts(report)[label].value for label in (QUORUM, NO_RETURN)] == ["at least 3 h 00 min", "Not passed"]
    assert loss_of(report).headline == "None from this recovery"


@pytest.mark.parametrize(
    ("mode", "verdict", "labels"),
    [
        ("checks", "healthy", []),
        ("plan", "healthy", []),
        ("plan", "lost", [QUORUM, "Survivor"]),
    ],
)
def test_a_run_that_changes_nothing_has_only_the_facts_that_apply(
    tmp_path: Path, mode: Mode, verdict: str, labels: list[str]
) -> None:
    end = [(0, Ended(mode, 0, verdict, "", (), (), "", ""))]
    report = write_run(tmp_path, FIRST, survey(verdict=verdict), end, mode=mode)
    assert list(facts(report)) == [*labels, "Operator", "Reason", "Duration", "Verdict at the start"]
    assert "<svg" not in render_page(report)


def test_byte_counts_get_a_unit() -> None:
    text = "/data1234, 128040960 bytes used, 8037928960 free, 999999 bytes, 28672 bytes, 512 bytes, revision 31000"
    assert readable_sizes(text) == "/data1234, 128 MB used, 8.0 GB free, 1.0 MB, 29 kB, 512 bytes, revision 31000"


def test_the_reports_name_the_operators_machine_once(tmp_path: Path) -> None:
    report = write_run(tmp_path, FIRST, forced(), operator="anna@m")
    write_all(tmp_path / FIRST)
    environment = (tmp_path / FIRST / "allure-results/environment.properties").read_text()
    assert "operator = anna@m" in environment.splitlines()
    assert "anna@m on m" not in render_page(report)
