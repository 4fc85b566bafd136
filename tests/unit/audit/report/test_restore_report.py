"""The reports of a restore, from made-up journals."""

import json
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.journal.records import (
    ChangeEnded,
    ChangeIntended,
    Ended,
    MemberState,
    PhaseBegan,
    PhaseEnded,
    SnapshotGiven,
    StepBegan,
    StepEnded,
)
from requorum.audit.report.account import account_of
from requorum.audit.report.conclusion import conclude
from requorum.audit.report.html import render_page
from requorum.audit.report.model import Report
from requorum.audit.report.overview import Fact, key_facts
from requorum.audit.report.recovery import recovery_of
from requorum.audit.report.render import write_all
from requorum.audit.report.summary import render_summary, summarize
from requorum.audit.report.timeline import timeline_of
from tests.unit.audit.journals import Timed
from tests.unit.audit.recoveries import FIRST, HOSTS, step, survey, write_run

THREE = HOSTS[:3]
SNAPSHOT = SnapshotGiven("/b/s.db", "ab" * 32, 41, True, 10**9, 2_500_000, 40, False, "2026-11-22T23:41:00Z", "3.5")


def on_all(function: str) -> list[Timed]:
    """Return a step of the control node that changes every host."""
    name, host = f"{function}[bastion]", "bastion"
    return [
        (0, StepBegan(name, host)),
        (0, PhaseBegan(name, host, "action", "act")),
        *((0, ChangeIntended(name, one, "c", "a command")) for one in THREE),
        *((1, ChangeEnded(name, one, "c", "a command", "done", "")) for one in THREE),
        (0, PhaseEnded(name, host, "action", "act", "passed", "", "", "")),
        (0, StepEnded(name, host, "passed", "")),
    ]


def restored(folder: Path, states: Sequence[MemberState] = ("stopped",) * 3, *, is_started: bool = True) -> Report:
    events = [*survey(states, "restore"), (0, SNAPSHOT), *(e for n in range(3) for e in step("test_fence", n))]
    events += [*on_all("test_stage_snapshot"), *on_all("test_install_restored_data")]
    if is_started:
        events += [*on_all("test_start_restored_cluster"), *step("test_disarm_stored_alarms", end="writable")]
        events.append((1, Ended("recovered", 0, "restore", "", THREE, (), "", "", bump=10**9)))
    return write_run(folder, FIRST, events)


def facts(report: Report) -> dict[str, Fact]:
    return {fact.label: fact for fact in key_facts(report, recovery_of(report))}


def test_the_reports_show_the_snapshot_and_no_survivor(tmp_path: Path) -> None:
    report = restored(tmp_path)
    assert conclude(report).title == "RESTORED: 3 of 3 members healthy"
    assert facts(report)["Snapshot"].value == "Revision 41, 40 keys"
    assert "3 h 00 min before this run.\nIt has no checksum." in facts(report)["Snapshot"].detail
    write_all(tmp_path / FIRST)
    page = re.sub(r"<style.*</style>", "", render_page(report), flags=re.DOTALL)
    environment = (tmp_path / FIRST / "allure-results/environment.properties").read_text()
    for text in (page, environment):
        assert SNAPSHOT.sha256 in text
        assert not re.findall(r"surviv|force", text, re.IGNORECASE)
    summary = json.loads(render_summary(report))
    assert (summary["class"], summary["survivor"], summary["revision_bump"]) == ("recovered", "", 10**9)
    assert (summary["restore"]["sha256"], summary["restore"]["keys"]) == (SNAPSHOT.sha256, 40)


def test_a_snapshot_that_was_not_restored_is_not_summarized(tmp_path: Path) -> None:
    report = write_run(tmp_path, FIRST, survey(verdict="unproven"), [(0, replace(SNAPSHOT, is_restore=False))])
    assert summarize(report)["restore"] is None


@pytest.mark.parametrize(("is_started", "value"), [(True, "Passed"), (False, "Not passed")])
def test_starting_the_cluster_is_the_point_of_no_return(tmp_path: Path, is_started: bool, value: str) -> None:
    report = restored(tmp_path, is_started=is_started)
    assert facts(report)["Point of no return"].value == value
    assert (account_of(report).answers["data_loss"].label == "Data loss if the snapshot is restored") != is_started


def test_each_member_shows_the_steps_that_ran_on_all_hosts(tmp_path: Path) -> None:
    report = restored(tmp_path)
    timeline = timeline_of(report, recovery_of(report))
    assert timeline is not None
    for lane in timeline.lanes[1:]:
        assert [bar.kind for bar in lane.states] == ["stopped", "fenced", "serving"]
        assert {"restore", "start"} <= {label.text for label in lane.action_labels}


@pytest.mark.parametrize(("state", "value"), [("stopped", "at least 29 s"), ("serving", "at least 19 s")])
def test_a_healthy_cluster_has_quorum_until_a_majority_is_fenced(
    tmp_path: Path, state: MemberState, value: str
) -> None:
    assert facts(restored(tmp_path, (state,) * 3))["Time without quorum"].value == value


def test_the_outage_has_one_length_and_a_known_start(tmp_path: Path) -> None:
    report = restored(tmp_path, ("serving",) * 3)
    report.ended = replace(report.ended, state="Cluster prod is healthy.")
    page = render_page(report).partition('<section id="timeline">')[0]
    assert len(re.findall(r"at least \d+ s", page)) == 1
    assert "The restore stopped the cluster at" in page
    assert "not recorded" not in page


@pytest.mark.parametrize(("to_revision", "words"), [("", "not copied"), ("latest", "is backed up")])
def test_only_a_plain_restore_makes_no_copy(tmp_path: Path, to_revision: str, words: str) -> None:
    report = write_run(tmp_path, FIRST, survey(verdict="restore"), [(0, replace(SNAPSHOT, to_revision=to_revision))])
    assert words in report.terms.backups


def test_a_restore_that_copies_the_old_data_says_so(tmp_path: Path) -> None:
    report = write_run(tmp_path, FIRST, survey(verdict="restore"), [(0, replace(SNAPSHOT, copies_old_data=True))])
    assert "is backed up before" in report.terms.backups


def test_manual_tasks_show_code_and_stay_text(tmp_path: Path) -> None:
    ended = Ended(
        "recovered", 0, "restore", "", THREE, (), "", "", by_hand=("Set `<b>\u202e` or ` <i>:\n  kill `pidof x`",)
    )
    page = render_page(write_run(tmp_path, FIRST, survey(), [(1, ended)]))
    assert "Set <code>&lt;b&gt;⟨U+202E⟩</code> or ` &lt;i&gt;:\n  <code>kill `pidof x`</code>" in page


def test_the_page_does_not_call_the_control_node_bastion(tmp_path: Path) -> None:
    text = re.sub(r"<[^>]*>", " ", render_page(restored(tmp_path)))
    assert "control node" in text
    assert not re.findall(r".{0,40}(?<!\[)\bbastion\b(?!\.example).{0,40}", text)


def test_a_rebuild_is_not_called_a_restore(tmp_path: Path) -> None:
    report = write_run(tmp_path, FIRST, survey(verdict="restore"), [(0, replace(SNAPSHOT, is_rebuild=True))])
    assert (report.terms.noun, report.terms.done) == ("rebuild", "REBUILT")
