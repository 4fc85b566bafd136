"""A site step with `parallel=True` runs on its hosts at once without `-n`, each with its own fixtures."""

from pathlib import Path

import pytest

from requorum.audit.journal.records import SectionBegan
from tests.plugin.sites import Sites
from tests.plugin.small_project import Project

STEPS = """
import os, threading

def log(text):
    with open("BASE/log", "a") as file:
        print(text, file=file)

@pytest.fixture(scope="session")
def meeting():
    log("shared")
    return threading.Barrier(int(os.environ.get("TOGETHER", 3)), timeout=20)

@pytest.fixture
def shop(host, tmp_path):
    assert host.name != os.environ.get("BROKEN"), "no shop here"
    log(f"up-{host.name}")
    yield host.name, tmp_path
    log(f"down-{host.name}")

@step("Restart", after="joiners", parallel=True, once=True, blocks=False)
def test_restart(host, shop, meeting, memory):
    with action("restart"), allure.step(f"on {host.name}"):
        meeting.wait()
        assert shop[0] == host.name == host.check_output("echo $FAKE_HOST")
        (shop[1] / "own").mkdir()
        memory[host.name] = True
        log(f"ran-{host.name}")
        assert host.name != os.environ.get("FAILS"), "it does not start"
"""


@pytest.fixture
def sites(project: Project, tmp_path: Path) -> Sites:
    sites = Sites(project, tmp_path)
    sites.write("site/runbook/test_shop.py", STEPS)
    return sites


def logged(sites):
    return (sites.base / "log").read_text().split()


def test_the_hosts_run_together_and_each_fixture_is_set_up_and_torn_down_once(sites):
    sites.project.run().assert_output(0)
    log = logged(sites)
    assert sorted(log) == sorted(["shared", *(f"{what}-{host}" for what in ("up", "ran", "down") for host in "abc")])
    assert all(log.index(f"ran-{host}") < log.index(f"down-{host}") for host in "abc")
    assert {(section.host, section.title) for section in sites.project.records(SectionBegan)} == {
        (host, f"on {host}") for host in "abc"
    }


@pytest.mark.parametrize("host", "ab")
@pytest.mark.parametrize(("variable", "outcome"), [("UNREACHABLE", "skipped"), ("BROKEN", "failed")])
def test_a_host_that_cannot_be_set_up_does_not_hold_up_the_others(sites, monkeypatch, host, variable, outcome):
    monkeypatch.setenv(variable, host)
    monkeypatch.setenv("TOGETHER", "2")
    sites.project.run()
    assert sites.outcomes == {f"test_restart[{name}]": outcome if name == host else "passed" for name in "abc"}


def test_a_rerun_repeats_only_the_host_that_has_failed(sites, monkeypatch):
    monkeypatch.setenv("FAILS", "a")
    sites.project.run().assert_output(1, "it does not start")
    monkeypatch.delenv("FAILS")
    monkeypatch.setenv("TOGETHER", "1")
    (sites.base / "log").unlink()
    sites.project.run(verdict="healthy").assert_output(0)
    assert [line for line in logged(sites) if line.startswith("ran")] == ["ran-a"]
