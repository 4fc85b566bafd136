"""Pending site steps, `once=True` and the fixture `memory`, over several runs of the small project."""

import json
import os
import time
from pathlib import Path

import pytest
import yaml

from lab import wait
from requorum.audit.journal.records import Confirmed, Remembered, StepEnded
from requorum.plugin.site.errors import is_site_file
from requorum.run.base_run import NAME_FORMAT
from tests.plugin.command_line import Result
from tests.plugin.sites import Sites
from tests.plugin.small_project import Project

MARKERS = """
inspection._continued = lambda run: dict.fromkeys((HERE / "marker").read_text().split(), "ada@desk")
"""
HELPERS = """
import os

def work(name):
    fault = pathlib.Path("BASE", name)
    if fault.exists():
        raise KeyboardInterrupt if fault.read_text() == "ctrl-c" else OSError("it is down")
    with open("BASE/log", "a") as log:
        log.write(name + "\\n")
"""
STEPS = """
@step("Page", before="survivor", once=True, blocks=False)
def test_page():
    with action("page"):
        work("page")
    with postcondition("paged"):
        if pathlib.Path("BASE/after-page").exists():
            work("after-page")

@step("Restart", after="joiners", blocks=False)
def test_restart(host):
    with action("restart"):
        work(f"restart-{host.name}")

@step("Undo", after="undo_others", blocks=False)
def test_undo():
    with action("undo"):
        work("undo")
"""
RESTARTS = ["restart-a", "restart-b", "restart-c"]


class Incident:
    def __init__(self, sites: Sites) -> None:
        self.sites = sites
        with (sites.project.folder / "conftest.py").open("a") as conftest:
            conftest.write(MARKERS)
        self.write(STEPS)

    def write(self, steps: str) -> None:
        self.sites.write("site/runbook/test_site.py", HELPERS + steps)

    def run(self, *args: str, verdict: str = "lost", marker: str = "", broken: str = "", **faults: str) -> Result:
        """Run while the work in `broken` fails, as in ``page restart-b=ctrl-c``."""
        (self.sites.project.folder / "marker").write_text(marker)
        (self.sites.base / "log").write_text("")
        files = {self.sites.base / name: how for name, _, how in (word.partition("=") for word in broken.split())}
        for file, how in files.items():
            file.write_text(how)
        result = self.sites.project.run(*args, verdict=verdict, **faults)
        for file in files:
            file.unlink()
        assert "Traceback" not in result.output
        return result

    @property
    def work(self) -> list[str]:
        """What the site steps of the last run have done."""
        return (self.sites.base / "log").read_text().split()

    @property
    def first(self) -> str:
        return min(path.parent.name for path in self.sites.project.reports.glob("small/*/journal.jsonl"))


@pytest.fixture
def incident(project: Project, tmp_path: Path) -> Incident:
    return Incident(Sites(project, tmp_path))


# Pending steps


@pytest.mark.parametrize("args", [(), ("-n2",)], ids=["plain", "n2"])
def test_a_rerun_on_the_healthy_cluster_runs_only_the_pending_steps(incident: Incident, args: tuple[str, ...]) -> None:
    project = incident.sites.project
    incident.run(broken="page restart-b").assert_output(1)
    listed = ("29.9 Page (page), on control node", "40.1 Restart (restart), on b", "pytest runbook/")
    incident.run("--plan", verdict="healthy").assert_output(0, *listed)
    assert incident.work == []
    incident.sites.check().assert_output(0, *listed)
    project.part = "runbook/"
    project.start(verdict="healthy").finish().assert_output(6, "needs confirmation")

    incident.run(*args, verdict="healthy", broken="restart-b").assert_output(1)
    assert incident.work == ["page"]
    incident.run(*args, verdict="healthy").assert_output(0, "RECOVERED")
    assert incident.work == ["restart-b"]
    summary = json.loads((incident.sites.run_directory / "summary.json").read_text())
    assert summary["recovery"] == summary["earlier_runs"][0] == incident.first

    incident.run(verdict="healthy").assert_output(0, "HEALTHY", "Nothing was changed.")
    assert (incident.work, project.records(Confirmed)) == ([], [])


def test_steps_that_were_interrupted_or_never_started_are_pending(incident: Incident) -> None:
    incident.run(broken="restart-b=ctrl-c").assert_output(2)
    incident.run(verdict="healthy").assert_output(0)
    assert incident.work == ["restart-b", "restart-c"]


def test_a_resumed_run_has_a_pending_step_of_another_verdict_and_is_not_blocked_by_it(incident: Incident) -> None:
    incident.write(STEPS.replace("once=True, blocks=False", "once=True").replace('"joiners",', '"joiners", when=ACTS,'))
    incident.run(broken="page").assert_output(1)
    incident.run(verdict="unfinished", marker=incident.first, broken="page").assert_output(1)
    assert incident.work == RESTARTS
    incident.run(verdict="healthy").assert_output(0)
    assert incident.work == ["page"]


def test_skipping_closes_a_pending_step(incident: Incident) -> None:
    incident.run(broken="page")
    incident.run("--skip-step=page", verdict="healthy").assert_output(0)
    assert incident.sites.outcomes == {"test_page[bastion]": "skipped"}
    incident.run(verdict="healthy").assert_output(0)
    assert incident.sites.outcomes == {}


def test_a_step_stays_pending_on_an_unreachable_host(incident: Incident, monkeypatch: pytest.MonkeyPatch) -> None:
    incident.run(broken="restart-b")
    monkeypatch.setenv("UNREACHABLE", "b")
    result = incident.run(verdict="healthy")
    assert result.exit != 0
    assert "--skip-step restart" in result.flat
    monkeypatch.delenv("UNREACHABLE")
    incident.run(verdict="healthy").assert_output(0)
    assert incident.work == ["restart-b"]


def test_only_the_pending_parameters_run(incident: Incident) -> None:
    incident.write("""
@pytest.mark.parametrize("name", ["one", "two"])
@step("Restart", after="joiners", blocks=False)
def test_restart(name):
    with action("restart"):
        work(name)
""")
    incident.run(broken="two").assert_output(1)
    incident.run(verdict="healthy").assert_output(0)
    assert incident.work == ["two"]


def test_a_deleted_step_is_not_pending(incident: Incident) -> None:
    incident.run(broken="page")
    incident.write(STEPS.replace("test_page", "test_other"))
    incident.run(verdict="healthy").assert_output(0, "HEALTHY", "Nothing was changed.")
    assert json.loads((incident.sites.run_directory / "summary.json").read_text())["recovery"] == incident.first
    incident.write(STEPS)
    incident.run(verdict="healthy").assert_output(0)
    assert incident.work == []


def test_a_step_whose_file_cannot_be_imported_stays_pending(incident: Incident) -> None:
    incident.run(broken="page")
    incident.write("import a_module_that_is_not_installed")
    incident.run(verdict="healthy").assert_output(6, "The site steps cannot be used.")
    incident.write(STEPS)
    incident.run(verdict="healthy").assert_output(0)
    assert incident.work == ["page"]


def test_a_new_outage_starts_afresh(incident: Incident) -> None:
    incident.run(broken="restart-b")
    incident.run(verdict="degraded").assert_output(0)
    assert incident.work == []
    incident.run().assert_output(0)
    assert incident.work == ["page", *RESTARTS]
    incident.run(verdict="healthy").assert_output(0)
    assert incident.work == []


def test_a_refused_run_or_a_trial_neither_adds_nor_drops_a_pending_step(incident: Incident) -> None:
    incident.run(broken="restart-b")
    incident.run(at_10_bastion="precondition").assert_output(6)
    incident.run(survey="problem").assert_output(6)
    incident.run("--run-step=restart", verdict="healthy").assert_output(0)
    incident.run(verdict="healthy").assert_output(0)
    assert incident.work == ["restart-b"]


def test_an_abort_ends_the_pending_steps_but_keeps_its_own(incident: Incident) -> None:
    incident.run(broken="page", at_30_a="precondition").assert_output(1)
    incident.run("--abort", marker=incident.first, broken="undo").assert_output(1)
    incident.run(verdict="healthy").assert_output(0)
    assert incident.work == []
    incident.run("--abort", undo="nothing").assert_output(0, "No site step is pending any more.")
    assert incident.work == ["undo"]
    incident.run("--abort", undo="nothing").assert_output(0, "There is nothing to roll back.")


def test_a_damaged_journal_stops_no_run(incident: Incident) -> None:
    incident.run(at_40_b="failed")
    (incident.sites.run_directory / "journal.jsonl").write_text("no journal\n")
    incident.run(marker=incident.first).assert_output(0)
    assert incident.work == ["page", *RESTARTS]


# once=True


def test_later_runs_of_a_recovery_do_not_repeat_a_step(incident: Incident) -> None:
    incident.run(at_40_b="failed").assert_output(1)
    assert incident.work == ["page"]
    for _ in ("a resumed run", "a rejoin"):
        incident.run(marker=incident.first).assert_output(0, f"It runs once, and has passed in run {incident.first}.")
        assert incident.work == RESTARTS


@pytest.mark.parametrize(("fault", "pages"), [("after-page=ctrl-c", []), ("after-page", ["page"])])
def test_a_completed_action_is_repeated_only_if_its_step_failed(
    incident: Incident, fault: str, pages: list[str]
) -> None:
    incident.run(broken=fault, at_40_b="failed")
    assert incident.work == ["page"]
    incident.run(marker=incident.first).assert_output(0)
    assert incident.work == [*pages, *RESTARTS]


def test_an_attempt_without_a_marker_counts_for_the_next_run(incident: Incident) -> None:
    incident.write(STEPS.replace('before="survivor"', 'before="others"'))
    incident.run(at_20_b="cut before", at_20_c="cut before").assert_output(2)
    assert incident.work == ["page"]
    incident.run().assert_output(0)
    assert incident.work == RESTARTS


# memory

MEMORY = """
@step("Store", before="survivor", once=True)
def test_store(memory):
    memory["gone"] = 1
    memory["silence"] = {"id": "s1"}
    del memory["gone"]
    with action("go on"):
        work("store")

@step("Read", after="joiners", parallel=True)
def test_read(host, memory):
    work(f"read:{'+'.join(memory)}:{memory['silence']['id']}")

@step("Read on abort", after="undo_others")
def test_undo(memory):
    work(f"undo:{memory.pop('silence')['id']}")
"""


def test_memory_reaches_other_workers(incident: Incident) -> None:
    incident.write(MEMORY)
    incident.run("-n3").assert_output(0)
    assert incident.work == ["store", *["read:silence:s1"] * 3]
    assert "was set to" in (incident.sites.run_directory / "report.html").read_text()


def test_memory_survives_ctrl_c_and_a_plan_stores_nothing(incident: Incident) -> None:
    incident.write(MEMORY)
    incident.run(broken="store=ctrl-c").assert_output(2)
    incident.write(MEMORY.replace('memory["silence"] = {"id": "s1"}', 'memory["new"] = 1'))
    incident.run("--plan", marker=incident.first).assert_output(0)
    assert incident.work == ["read:silence+new:s1"] * 3
    assert incident.sites.project.records(Remembered) == []
    incident.run("--abort", marker=incident.first).assert_output(0)
    assert incident.work == ["undo:s1"]


def test_memory_refuses_what_it_cannot_keep(incident: Incident, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PAGER_TOKEN", "not-for-the-journal")
    incident.write("""
VALUES = [
    (1, 1), ("a", {1}), ("a", float("nan")), ("a", "x" * 4096), ("a", {1: 2}),
    ("password", "hunter2"), ("a", [os.environ["PAGER_TOKEN"]]), ("a", "https://ada:pw@pager.example.com/"),
]

@pytest.mark.parametrize("index", range(len(VALUES)))
@step("Store", before="survivor", blocks=False)
def test_store(memory, index):
    name, value = VALUES[index]
    memory[name] = value
""")
    incident.run().assert_output(1)
    ends = [end for end in incident.sites.project.records(StepEnded) if end.step.startswith("site:")]
    expected = ["printable string", "not JSON", "not JSON", "limit is 4096", "would change it", *["like a secret"] * 3]
    assert [words for words, end in zip(expected, ends, strict=True) if words not in end.reason] == []
    assert incident.sites.project.records(Remembered) == []


# Another reports directory


@pytest.mark.parametrize("has_marker", [True, False])
def test_a_run_finds_the_earlier_ones_in_another_reports_directory(incident: Incident, has_marker: bool) -> None:
    project = incident.sites.project
    incident.run(broken="restart-b").assert_output(1)
    first = incident.first
    # A run is named after its second, and avoids only the names in its own reports directory.
    wait.until(lambda: time.strftime(NAME_FORMAT, time.gmtime()) > first, "the next second begins", 5, 0.05)
    project.reports = incident.sites.base / "other reports"
    if has_marker:  # The marker names the recovery, even if the inventory has changed.
        inventory = project.folder / "inventory.yaml"
        (project.folder / "edited.yaml").write_text(f"# edited\n{inventory.read_text()}")
        project.inventory = "edited.yaml"
    incident.run(verdict="lost" if has_marker else "healthy", marker=first * has_marker).assert_output(0)
    assert incident.work == (RESTARTS if has_marker else ["restart-b"])
    assert json.loads((incident.sites.run_directory / "summary.json").read_text())["earlier_runs"] == [first]
    if not has_marker:  # The fake survey does not take over a marker's recovery.
        assert list(Path(os.environ["XDG_STATE_HOME"]).glob("requorum/recoveries/small/*/*")) == []


def test_another_cluster_of_the_same_name_inherits_nothing(incident: Incident) -> None:
    project = incident.sites.project
    incident.run(broken="restart-b").assert_output(1)
    project.reports = incident.sites.base / "other reports"
    (project.folder / "other.yaml").write_text(
        (project.folder / "inventory.yaml").read_text().replace(".0.0.", ".0.1.")
    )
    project.inventory = "other.yaml"
    incident.run(verdict="healthy").assert_output(0, "HEALTHY")
    assert incident.work == []


def test_the_confirmation_names_the_steps_that_repeat_without_the_earlier_runs(incident: Incident) -> None:
    result = incident.run(marker="20270101T000000Z")
    result.assert_output(
        0, "is not on this machine (20270101T000000Z)", 'will repeat, even if they have already run: "Page".'
    )


def test_a_run_without_site_steps_names_the_pending_ones(incident: Incident) -> None:
    incident.run(broken="restart-b").assert_output(1)
    inventory = incident.sites.project.folder / "inventory.yaml"
    settings = yaml.safe_load(inventory.read_text())
    del settings["steps"]
    inventory.write_text(yaml.safe_dump(settings))
    incident.run(marker=incident.first).assert_output(0, 'but this run does not have them: "Restart".')


def test_the_launcher_of_a_virtual_environment_in_the_repository_is_not_site_code() -> None:
    files = ["/team/runbook/test_shop.py", "/team/.venv/bin/pytest", "/team/.venv/lib/site-packages/pluggy/hooks.py"]
    assert [is_site_file(file, [Path("/team")]) for file in files] == [True, False, False]


# Work on a healthy cluster

OPTING_IN = """
@step("Page", before="survivor", when=ACTS)
def test_page():
    with action("page"):
        work("page")

@step("Log", before="survivor", when=ACTS, maintenance=True)
def test_log():
    with action("log"):
        work("noted")

@step("Announce", last=True)
def test_announce():
    with action("announce"):
        work("announce")
"""


def test_work_on_a_healthy_cluster_runs_only_the_steps_that_opt_in(incident: Incident) -> None:
    incident.write(OPTING_IN)
    with (incident.sites.project.folder / "conftest.py").open("a") as conftest:
        conftest.write("inspection.is_maintenance = lambda run: run.diagnosis.verdict is Verdict.UNFINISHED\n")
    result = incident.run(verdict="unfinished", broken="noted=ctrl-c")
    assert "Page" not in result.output
    # The interrupted work has left a member stopped, which is still no outage. A lost quorum is one.
    incident.run(verdict="degraded", marker=incident.first).assert_output(0)
    assert incident.work == ["noted"]
    incident.run(verdict="lost", marker=incident.first).assert_output(0)
    assert incident.work == ["page", "noted", "announce"]
