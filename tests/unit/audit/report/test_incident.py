"""The directory of an incident's last run shows every run of it, wherever that directory is copied."""

import json
import os
import shutil
from pathlib import Path

import pytest

from requorum.audit.integrity.seal import seal_of, write_seal
from requorum.audit.integrity.verify import Status, verify
from requorum.audit.journal.records import Confirmed, Ended, Mode, Run, StepBegan, StepEnded
from requorum.audit.report.enclosure import enclose_earlier_runs
from requorum.audit.report.render import read_report, write_all
from requorum.cli import report as command
from requorum.run import earlier_runs
from tests.unit.audit.journals import JournalWriter, Timed
from tests.unit.audit.recoveries import FIRST, HOSTS, SECOND, SINGLE, THIRD, forced, recovered, step, survey, write_run
from tests.unit.audit.report.pages import Page

ATTEMPT, BEFORE_ATTEMPT = "20261123T014107Z", "20261123T004107Z"
RESUMED = survey(SINGLE, "unfinished", past=True)
FENCE = f"test_fence[{HOSTS[1]}]"
FAILURE: list[Timed] = [
    (0, Confirmed("--confirm", "zoe", True, "Type prod.", "confirmation.txt")),
    (0, StepBegan(FENCE, HOSTS[1])),
    (1, StepEnded(FENCE, HOSTS[1], "failed", "The disk is full.")),
    (0, Ended("failed", 1, "lost", HOSTS[0], (), HOSTS[:3], "", "")),
]
PENDING = "Cluster prod has recovery steps pending. No new cluster has to be forced."


@pytest.fixture(autouse=True)
def _patience(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(earlier_runs, "SECONDS", 60)  # the machine may be busy


def write_unrelated(parent: Path, name: str, events: list[Timed], mode: Mode = "recovery") -> None:
    """Write a run that no marker connects with another."""
    run = Run(name, name, "prod", mode, "zoe", "m", ("requorum", "recover", "--confirm=prod"), (), "prod.yaml", "0")
    JournalWriter(parent / name).write([(0, run), *events])


def finish(directory: Path) -> Path:
    """Do what a run does at its end."""
    enclose_earlier_runs(directory)
    write_all(directory)
    write_seal(directory, seal_of(directory, ""), None)
    return directory


def resume(parent: Path, name: str = SECOND) -> Path:
    ended = Ended("recovered", 0, "unfinished", HOSTS[0], HOSTS[:3], (), "", "", state=PENDING)
    write_run(parent, name, RESUMED, step("test_fence", 1), [(0, ended)], operator="ben")
    return finish(parent / name)


def enclosed(directory: Path) -> list[str]:
    return [run.name for run in read_report(directory).enclosed]


def page_of(directory: Path) -> Page:
    return Page((directory / "report.html").read_text())


def results_of(directory: Path) -> list[dict]:
    return [json.loads(file.read_bytes()) for file in directory.glob("allure-results/*-result.json")]


@pytest.fixture
def reports(tmp_path: Path) -> Path:
    """Return a directory with an attempt that failed before its first change, and a run that was killed after the force."""
    parent = tmp_path / "prod"
    write_unrelated(parent, ATTEMPT, FAILURE)
    (parent / ATTEMPT / "confirmation.txt").write_text("Type prod.")
    finish(parent / ATTEMPT)
    write_run(parent, FIRST, survey(), forced(), step("test_join", 1, through=0, end="killed"))
    return parent


def test_a_copy_of_the_last_directory_shows_every_run_and_verifies(reports: Path, tmp_path: Path) -> None:
    copy = shutil.copytree(resume(reports), tmp_path / "copy")
    shutil.rmtree(reports)
    page = page_of(copy)
    banner = page.text.partition("etcd cluster prod")[2].partition("What broke")[0]
    assert f"anna forced a new cluster on {HOSTS[0]} in run 2, at 2026-11-23 02:41:20 UTC." in banner
    assert "pytest" in banner
    assert "No new cluster has to be forced" not in page.text
    for text in ("Run 1 of 3", "requorum recover --confirm=prod", "Confirmed by zoe", "The disk is full.", "in 3 runs"):
        assert text in page.text

    ids = [value for name, value in page.attributes if name == "id"]
    assert len(ids) == len(set(ids))
    assert {"run-1-confirmation", "run-1-failures", "run-2-changes", "run-2-details", "changes", "details"} <= set(ids)
    for link in (value for name, value in page.attributes if name == "href"):
        assert link[1:] in ids or (".." not in link and (copy / link).is_file()), link

    sealed_page = (copy / "report.html").read_bytes()
    (copy / "report.html").unlink()
    shutil.rmtree(copy / "allure-results")
    assert command.report(copy) == 0
    assert (copy / "report.html").read_bytes() == sealed_page
    assert verify(copy).status is Status.INTACT
    (copy / "earlier-runs" / FIRST / "journal.jsonl").write_text("")
    assert verify(copy).status is Status.DAMAGED


def test_allure_takes_no_step_for_a_retry_of_another(reports: Path) -> None:
    results = results_of(resume(reports))
    for identity in ("historyId", "testCaseId", "fullName"):
        assert len({result[identity] for result in results}) == len(results)
    fences = {result["titlePath"][0]: result["status"] for result in results if FENCE in result["fullName"]}
    assert fences == {
        "Run 1 by zoe: failed": "unknown",
        "Run 2 by anna: interrupted": "passed",
        "Run 3 by ben: recovered": "passed",
    }
    assert "Command: requorum recover --confirm=prod" in [result["name"] for result in results]


def test_only_evidence_is_copied(reports: Path) -> None:
    for name in ("backup/ca.key", "discarded/etcd-1.txt", "snapshot.db"):
        (reports / FIRST / name).parent.mkdir(exist_ok=True)
        (reports / FIRST / name).write_text(name)
    (reports / FIRST / "plan.json").symlink_to("backup/ca.key")
    (reports / FIRST / "attachments").symlink_to("backup")
    os.mkfifo(reports / FIRST / "confirmation.txt")
    copies = resume(reports) / "earlier-runs"
    assert {str(path.relative_to(copies)) for path in copies.rglob("*") if not path.is_dir()} == {
        f"{ATTEMPT}/journal.jsonl",
        f"{ATTEMPT}/confirmation.txt",
        f"{ATTEMPT}/seal.json",
        f"{FIRST}/journal.jsonl",
        f"{FIRST}/discarded/etcd-1.txt",
    }


@pytest.mark.parametrize(
    ("mode", "records", "is_same_incident"),
    [
        ("checks", survey(verdict="healthy"), False),
        ("checks", survey(), True),
        ("plan", survey(), True),
        ("recovery", recovered(), False),
    ],
)
def test_an_attempt_before_a_healthy_cluster_belongs_to_another_incident(
    tmp_path: Path, mode: Mode, records: list[Timed], is_same_incident: bool
) -> None:
    write_unrelated(tmp_path, BEFORE_ATTEMPT, FAILURE)
    write_unrelated(tmp_path, ATTEMPT, records, mode)
    write_run(tmp_path, FIRST, survey(), forced(), recovered())
    assert enclosed(finish(tmp_path / FIRST)) == ([BEFORE_ATTEMPT] if is_same_incident else [])


def test_a_rollback_belongs_to_the_incident_but_an_attempt_of_last_week_does_not(tmp_path: Path) -> None:
    write_unrelated(tmp_path, "20261116T014107Z", FAILURE)
    write_unrelated(tmp_path, BEFORE_ATTEMPT, FAILURE)
    write_unrelated(tmp_path, ATTEMPT, [(0, Ended("aborted", 0, "lost", "", HOSTS[:1], (), "", ""))], "abort")
    write_run(tmp_path, FIRST, survey(), forced(), recovered())
    assert enclosed(finish(tmp_path / FIRST)) == [BEFORE_ATTEMPT, ATTEMPT]


def test_a_rejoin_needs_only_the_directory_of_the_run_before_it(reports: Path) -> None:
    resume(reports)
    shutil.rmtree(reports / ATTEMPT)
    shutil.rmtree(reports / FIRST)
    write_unrelated(reports, "20261124T000000Z", survey(verdict="healthy"), "checks")
    rejoin = resume(reports, "20261223T084107Z")
    assert enclosed(rejoin) == [ATTEMPT, FIRST, SECOND]
    assert "anna forced a new cluster" in page_of(rejoin).text
    assert "missing or damaged" not in page_of(rejoin).text


@pytest.mark.parametrize(
    ("name", "fault", "sentence"),
    [
        (FIRST, "removed", "Its directory was not on this control node."),
        (FIRST, "edited", "Its journal is damaged at line"),
        (FIRST, "garbage", "Its journal is damaged or empty"),
        (ATTEMPT, "garbage", "Its journal is damaged or empty"),
        (ATTEMPT, "cut", "do not match its seal: journal.jsonl."),
    ],
)
def test_a_missing_or_damaged_run_is_said_to_be_so(reports: Path, name: str, fault: str, sentence: str) -> None:
    journal = reports / name / "journal.jsonl"
    if fault == "removed":
        shutil.rmtree(journal.parent)
    else:
        content = journal.read_bytes()
        cut = b"".join(content.splitlines(keepends=True)[:-1])
        journal.write_bytes({"edited": content.replace(b"any", b"all"), "garbage": b"\xff[[\n", "cut": cut}[fault])
    last = resume(reports)
    assert sentence in page_of(last).text
    assert "is missing or damaged" in page_of(last).text.partition("What broke")[0]
    [warning] = [result for result in results_of(last) if result["name"].startswith("Evidence of run")]
    assert warning["status"] == "broken"
    assert sentence in warning["statusDetails"]["message"]


@pytest.mark.parametrize(
    ("steps", "past", "deed"),
    [
        (step("test_force_new_cluster", end="killed"), True, "anna forced a new cluster"),
        (step("test_force_new_cluster", end="killed"), None, "anna began to force a new cluster"),
        (step("test_start_restored_cluster"), True, "anna started a new cluster from restored data"),
    ],
)
def test_the_banner_says_only_what_is_known_of_the_new_cluster(
    tmp_path: Path, steps: list[Timed], past: bool | None, deed: str
) -> None:
    write_run(tmp_path, FIRST, survey(), steps)
    write_run(tmp_path, SECOND, survey(past=past), operator="ben")
    banner = page_of(finish(tmp_path / SECOND)).text.partition("What broke")[0]
    assert deed in banner
    assert "nothing was changed by the last run" in banner


def test_an_earlier_removal_of_members_does_not_hide_who_forced_the_cluster(tmp_path: Path) -> None:
    write_run(tmp_path, FIRST, survey(), step("test_remove_while_voting"))
    write_run(tmp_path, SECOND, survey(), forced(), recovered(), operator="ben")
    banner = page_of(finish(tmp_path / SECOND)).text.partition("What broke")[0]
    assert "ben forced a new cluster" in banner
    assert "anna" not in banner


def test_the_report_of_a_killed_last_run_has_the_earlier_runs(reports: Path) -> None:
    write_run(reports, THIRD, RESUMED, step("test_join", 1, through=0, end="killed"))
    assert command.report(reports / THIRD) == 0
    assert enclosed(reports / THIRD) == [ATTEMPT, FIRST]
    assert "Run 1 of 3" in page_of(reports / THIRD).text
