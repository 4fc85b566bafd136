"""The timeline picture and the table of contents."""

import re
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import pytest

from requorum.audit.journal.records import ChangeEnded, MemberState, Mode, PhaseBegan, VerdictGiven
from requorum.audit.report.html import render_page
from requorum.audit.report.model import Report
from requorum.audit.report.outline import MEANINGS
from requorum.audit.report.recovery import recovery_of
from requorum.audit.report.timeline import Timeline, timeline_of
from requorum.hosts.plugin import exercises
from requorum.hosts.survey.describe import member_state
from requorum.run import earlier_runs
from tests.unit.audit.recoveries import (
    FIRST,
    LEADER_LOST,
    LOST,
    SECOND,
    SINGLE,
    forced,
    recovered,
    step,
    survey,
    write_run,
)
from tests.unit.builders import healthy


def picture(report: Report) -> Timeline:
    timeline = timeline_of(report, recovery_of(report))
    assert timeline is not None
    return timeline


def states(report: Report) -> list[list[str]]:
    return [[bar.kind for bar in lane.states] for lane in picture(report).lanes]


def test_every_step_with_a_meaning_is_in_the_runbook() -> None:
    source = "".join(path.read_text() for path in (Path(__file__).parents[4] / "runbook").rglob("*.py"))
    of_a_drill = re.findall(r'_apply\(run, "(\w+)"', Path(exercises.__file__).read_text())
    assert set(MEANINGS) <= {*re.findall(r"^def (test_\w+)", source, re.MULTILINE), *of_a_drill}


def test_each_of_five_members_has_a_lane(tmp_path: Path) -> None:
    report = write_run(
        tmp_path, FIRST, survey((*LOST, "fenced", "stopped"), "lost", LEADER_LOST), forced(), recovered(5)
    )
    assert states(report) == [
        ["estimated", "no-writes", "writable"],
        ["not-serving", "stopped", "forced", "restarting", "serving"],
        ["stopped", "fenced", "joining", "serving"],
        ["unreachable", "joining", "serving"],
        ["fenced", "joining", "serving"],
        ["stopped", "joining", "serving"],
    ]
    for lane in picture(report).lanes:
        assert all(one.left + one.width == pytest.approx(then.left) for one, then in pairwise(lane.states))


@pytest.mark.parametrize("disarm", ["test_disarm_corrupt", "test_disarm_nospace"])
def test_a_quorum_accepts_no_writes_until_its_alarm_is_disarmed(tmp_path: Path, disarm: str) -> None:
    *hosts, (delay, verdict) = survey(SINGLE, "degraded")
    assert isinstance(verdict, VerdictGiven)
    found = [*hosts, (delay, replace(verdict, has_alarm=True))]
    assert states(write_run(tmp_path, FIRST, found, step(disarm, end="killed")))[0] == ["no-writes"]
    finished = write_run(tmp_path / "finished", FIRST, found, step(disarm), recovered())
    assert states(finished)[0] == ["no-writes", "writable"]


def test_a_stopped_member_serves_once_it_is_started(tmp_path: Path) -> None:
    report = write_run(tmp_path, FIRST, survey(LOST, "restartable"), step("test_start_members", through=1))
    assert states(report)[1:3] == [["not-serving"], ["stopped", "serving"]]


@pytest.mark.parametrize(("last", "crossing"), [("serving", "passed"), ("started", "possible")])
def test_a_restart_with_new_certificates_is_drawn(tmp_path: Path, last: str, crossing: str) -> None:
    restart = step("test_restart_with_certificates", 2)
    if last == "serving":
        restart.insert(-1, (1, PhaseBegan(restart[0][1].step, restart[0][1].host, "postcondition", "any words")))
    found = survey(("serving", "serving", "not-serving"), "degraded")
    report = write_run(tmp_path, FIRST, found, step("test_replace_certificates", 2), restart)
    assert states(report) == [["writable"], ["serving"], ["serving"], ["not-serving", "restarting", last]]
    assert recovery_of(report).no_return.state == crossing


def test_a_member_that_rereads_its_certificates_passes_the_point_of_no_return(tmp_path: Path) -> None:
    held = [
        (s, replace(one, result="held") if isinstance(one, ChangeEnded) else one)
        for s, one in step("test_start_members", through=1)
    ]
    found = survey(("not-serving",) * 3, "restartable")
    report = write_run(tmp_path, FIRST, found, step("test_replace_certificates", 1), held)
    assert states(report)[2] == ["not-serving", "serving"]
    assert picture(report).no_return == picture(report).lanes[2].states[1].left


@pytest.mark.parametrize(
    ("state", "verdict", "crossing"),
    [
        ("stopped", "restartable", ""),
        ("not-serving", "lost", ""),
        ("not-serving", "restartable", "possible"),
        ("serving", "degraded", "passed"),
    ],
)
def test_new_certificates_are_final_only_if_etcd_can_serve(
    tmp_path: Path, state: MemberState, verdict: str, crossing: str
) -> None:
    report = write_run(tmp_path, FIRST, survey((state,) * 3, verdict), step("test_replace_certificates"))
    assert recovery_of(report).no_return.state == crossing


def test_a_killed_step_leaves_its_member_unknown(tmp_path: Path) -> None:
    report = write_run(tmp_path, FIRST, survey(), step("test_force_new_cluster", end="killed"))
    assert states(report)[:2] == [["no-writes"], ["not-serving", "unknown"]]
    assert "force interrupted</text>" in render_page(report)


def test_hours_between_runs_are_cut_and_left_blank(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(earlier_runs, "SECONDS", 60)
    write_run(tmp_path, FIRST, survey(), forced())
    timeline = picture(write_run(tmp_path, SECOND, survey(SINGLE, "unfinished", past=True), recovered()))
    (cut,) = timeline.breaks
    assert cut.text == "2 h 59 min"
    assert all(run.width > 25 for run in timeline.runs)
    middle = cut.left + cut.width / 2
    assert not [bar for lane in timeline.lanes for bar in lane.states if bar.left < middle < bar.left + bar.width]
    assert {tick.text[:2] for tick in timeline.ticks if tick.size == "wide"} == {"02", "05"}


def test_the_contents_list_every_section_and_every_link_has_a_target(tmp_path: Path) -> None:
    page = render_page(write_run(tmp_path, FIRST, survey(), forced(), recovered()))
    contents = re.findall(r'href="#([\w-]+)"', page[page.index("<nav") : page.index("</nav>")])
    assert contents == re.findall(r'<(?:section|footer) id="(\w+)"', page)
    assert set(re.findall(r'href="#([\w-]+)"', page)) <= set(re.findall(r' id="([\w-]+)"', page))
    assert "128 MB used" in page


def test_a_resumed_run_that_finds_the_forced_process_serving_accepts_writes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(earlier_runs, "SECONDS", 60)
    facts = healthy(0)
    facts = replace(facts, processes=(replace(facts.processes[0], environ={"ETCD_FORCE_NEW_CLUSTER": "true"}),))
    assert facts.forced
    write_run(tmp_path, FIRST, survey(), step("test_force_new_cluster"))
    report = write_run(
        tmp_path, SECOND, survey((member_state(facts), *SINGLE[1:]), "unfinished", past=True), recovered()
    )
    assert states(report)[0] == ["no-writes", "writable"]
    assert "No write had been verified" not in render_page(report)


def test_a_restart_is_shown_and_pauses_writes_only_without_other_members(tmp_path: Path) -> None:
    *joins, end = recovered()
    steps = [*forced(), *step("test_bump_revision"), *joins, *step("test_restart_survivor"), end]
    cluster, survivor, *_ = states(write_run(tmp_path, FIRST, survey(), steps))
    assert cluster == ["no-writes", "writable", "paused", "writable"]
    assert survivor[3:] == ["restarting", "serving"] * 3


@pytest.mark.parametrize("mode", ["checks", "plan", "recovery"])
@pytest.mark.parametrize("verdict", ["healthy", "lost"])
def test_a_healthy_cluster_has_no_survivor(tmp_path: Path, mode: Mode, verdict: str) -> None:
    report = write_run(tmp_path, FIRST, survey(verdict=verdict), mode=mode)
    assert bool(report.survivor) == ("Survivor" in render_page(report)) == (verdict == "lost")
