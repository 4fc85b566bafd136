"""Checks of several clusters. They run concurrently, and none hides another."""

import os
import signal
from pathlib import Path
from xml.etree import ElementTree

import pytest

from requorum.audit.journal.file import SEAL
from tests.plugin.command_line import CHECKS, RUNBOOK, Result, run, start
from tests.plugin.fleets import inventory, with_hook

USAGE, FAILED, INTERRUPTED = 4, 1, 2


@pytest.fixture
def reports(tmp_path: Path) -> Path:
    return tmp_path / "reports"


def rows(result: Result) -> list[str]:
    """Return the rows of the table, which must end the output."""
    header, *found = (" ".join(line.split()) for line in result.output.rpartition("\n\n")[2].splitlines())
    assert header == "cluster checks verdict tolerates database / quota certificates backup age", result.output
    return found


def test_a_directory_is_checked_concurrently_and_reported_in_order(tmp_path: Path, reports: Path) -> None:
    inventory(tmp_path, "prod")
    Path(inventory(tmp_path, "test")).rename(tmp_path / "test.yml")
    (tmp_path / ".hidden.yaml").write_text("[")
    meet = """(here / f"{name}.began").touch()
deadline = time.monotonic() + 60
while len(list(here.glob("*.began"))) < 2:
    assert time.monotonic() < deadline
    time.sleep(0.01)"""
    result = run(CHECKS, f"--inventory={tmp_path}", f"--reports={reports}", **with_hook(tmp_path, meet))
    result.assert_output(FAILED, "[host-unreachable] a: It is unreachable")
    assert rows(result) == [f"{name} 2 FAILED unproven - - - none" for name in ("prod", "test")]
    places = [result.output.find(part) for part in ("Cluster prod has", "/prod/", "Cluster test has", "/test/")]
    assert -1 not in places, result.output
    assert places == sorted(places), result.output
    for name in ("prod", "test"):
        (report,) = reports.glob(f"{name}/*/report.html")
        assert str(report) in result.output.rpartition("\nreports ")[2]


def test_clusters_that_pass_print_their_steps_only_with_v(tmp_path: Path, reports: Path) -> None:
    given = [f"--inventory={inventory(tmp_path, name)}" for name in ("prod", "test")]
    brief, full = (run(CHECKS, *given, f"--reports={reports}", "-k", "newest_backup", *more) for more in ((), ("-v",)))
    brief.assert_output(0, "prod: passed", "test: passed")
    assert "newest backup" not in brief.flat
    assert full.flat.count("Check the age of the newest backup") == 2


def test_unusable_inventories_do_not_hide_the_others(tmp_path: Path, reports: Path) -> None:
    (tmp_path / "empty").mkdir()
    locked = Path(inventory(tmp_path, "locked"))
    locked.write_text(locked.read_text().replace("etcd: {", "etcd: {auth: {user: root, password_env: UNSET_ONE}, "))
    inventory(tmp_path, "prod"), inventory(tmp_path, "wrong", port=70000)
    paths = ("wrong.yaml", "none.yaml", "empty", "locked.yaml", "prod.yaml", "./prod.yaml")
    arguments = (*(f"--inventory={path}" for path in paths), f"--reports={reports}", "--junit-xml=all.xml")
    result = run(CHECKS, *arguments, folder=tmp_path)
    result.assert_output(
        USAGE, "70000", "empty contains no inventory", "UNSET_ONE", "More than one inventory describes cluster prod"
    )
    assert rows(result) == [
        "prod 2 FAILED unproven - - - none" if path == "prod.yaml" else f"{path} INVALID - - - - -" for path in paths
    ]
    assert [path.parent.parent.name for path in reports.glob("*/*/report.html")] == ["prod"]
    suites = [
        (one.get("name"), one.get("errors"), one.get("failures"))
        for one in ElementTree.parse(tmp_path / "all.xml").getroot()
    ]
    assert suites == [("prod", "0", "2") if path == "prod.yaml" else (path, "1", "0") for path in paths]


def test_clusters_may_share_a_password_variable_and_an_allure_directory(tmp_path: Path, reports: Path) -> None:
    for name in ("prod", "test"):
        file = Path(inventory(tmp_path, name))
        file.write_text(file.read_text().replace("etcd: {", "etcd: {auth: {user: root, password_env: SHARED}, "))
    allure = (f"--alluredir={tmp_path}/allure", "--clean-alluredir")
    result = run(CHECKS, f"--inventory={tmp_path}", f"--reports={reports}", "--forks=1", *allure, SHARED="secret")
    result.assert_output(FAILED, "prod 2 FAILED", "test 2 FAILED")
    delivered = {file.name for file in tmp_path.glob("allure/*-result.json")}
    assert delivered == {file.name for file in reports.glob("*/*/allure-results/*-result.json")} != set()


@pytest.mark.parametrize(
    ("option", "message"), [("--forks=0", "would check no cluster"), ("--plan", "applies only to")]
)
def test_a_wrong_option_is_reported_once(tmp_path: Path, option: str, message: str) -> None:
    result = run(CHECKS, *(f"--inventory={inventory(tmp_path, name)}" for name in ("prod", "test")), option)
    assert (result.exit, result.flat.count(message)) == (USAGE, 1), result.output


def test_a_recovery_takes_one_cluster(tmp_path: Path) -> None:
    first, second = inventory(tmp_path, "prod"), inventory(tmp_path, "test")
    result = run(RUNBOOK, f"--inventory={first}", f"--inventory={second}")
    result.assert_output(USAGE, "The runbook works on one cluster", "Only checks/ accepts several")


def test_a_killed_check_does_not_exit_with_zero(tmp_path: Path, reports: Path) -> None:
    """It does not prevent the other checks either."""
    given = [f"--inventory={inventory(tmp_path, name)}" for name in ("prod", "test")]
    kill = with_hook(tmp_path, "if name == 'prod': os.kill(os.getpid(), 9)")
    result = run(CHECKS, f"--reports={reports}", "--forks=1", *given, **kill)
    assert result.exit == INTERRUPTED, result.output
    assert rows(result) == ["prod KILLED - - - - -", "test 2 FAILED unproven - - - none"]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interruption_seals_the_running_checks_and_starts_no_more(
    tmp_path: Path, reports: Path, number: int
) -> None:
    given = [f"--inventory={inventory(tmp_path, name)}" for name in ("a", "b", "c")]
    hang = with_hook(tmp_path, "(here / f'{name}.began').touch(); time.sleep(100)")
    started = start(CHECKS, f"--reports={reports}", "--forks=2", *given, **hang)
    started.until(lambda: len(list(tmp_path.glob("*.began"))) == 2, "two clusters")
    assert started.process.pid
    os.killpg(started.process.pid, number)
    result = started.finish()
    result.assert_output(INTERRUPTED)
    assert rows(result) == [*(f"{name} interrupted unproven - - - none" for name in "ab"), "c not started - - - - -"]
    assert sorted(path.parent.parent.name for path in reports.glob(f"*/*/{SEAL}")) == ["a", "b"]
