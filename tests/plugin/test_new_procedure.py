"""A new repair is one module, one entry in the registry and one file of steps.

The hosts are fakes, whose state is files in the project. The diagnosis and everything after it are real.
"""

import json

import pytest

from requorum.audit.journal.records import Confirmed
from tests.plugin.small_project import Project
from tests.unit.builders import name

MODULE = """
from requorum.common.problems import Problem
from requorum.hosts.procedures.repair import Repair


class ClearAlarm(Repair):
    name, title = "alarm", "Clear the alarm"
    no_return, no_return_steps = "clearing the alarm", ("test_clear",)
    corrects = ("quota-too-small",)

    def find(self):
        return [name for name, facts in self.run.reached.items() if facts.api.status and facts.api.status.errors]

    def details(self):
        return {"found by": self.run.name}

    def obstacles(self, found):
        return [Problem("all-full", "", "Every member is full.", "Raise the quota.")] * (len(self.work.hosts) == 3)

    def describe(self):
        return "The alarm will be cleared."

    def is_past_no_return(self):
        return not set(self.work.hosts) <= set(self.find())

    def describe_undo(self):
        return "Undo the preparation."
"""

STEPS = """
from alarm import ClearAlarm
from fake_steps import run_phases
from requorum.api import ABORT, ACTS, step


@step(31, "Prepare", on=ClearAlarm.role(once=True), when=ACTS)
def test_prepare(cluster):
    run_phases(31, ClearAlarm(cluster.run).work.hosts[0])


@step(32, "Clear the alarm", on=ClearAlarm.role(), when=ACTS)
def test_clear(host):
    run_phases(32, host.name)


@step(93, "Undo the preparation", on=ClearAlarm.role(), when=ABORT)
def test_undo(host):
    run_phases(93, host.name)
"""

SHARED_STEPS = """
from fake_steps import HERE, test_can_be_undone, test_look, test_survivor
from requorum.api import ACTS, Role, operations, precondition, step
from requorum.hosts.procedures.registry import uncorrected
from requorum.common.problems import Problem


@step(12, "Check the host", on=Role.REACHED, when=ACTS)
def test_preflight(host, cluster):
    other, quota = (Problem(code, host.name, "Found.") for code in ("not-root", "quota-too-small"))
    with precondition("only the repair's own problem is waived, and only on its hosts"):
        is_repaired = host.name in cluster.diagnosis.repairs[0].hosts
        assert uncorrected(cluster.run, [other, quota]) == ([other] if is_repaired else [other, quota])


@step(20, "Write the marker", on=Role.AFFECTED, when=ACTS)
def test_write_marker(host, cluster):
    if cluster.run.changes:
        (HERE / f"marker {host.name}").write_text(operations.marker.marker_for(host.facts, cluster.marker).text())
"""

FAKE_HOSTS = """
from alarm import ClearAlarm
from requorum.hosts.recovery import locks
from requorum.hosts.survey.authentication import LoginCheck
from requorum.hosts.facts import marker
from requorum.hosts.procedures import registry
from requorum.remote import Remote, Result
from tests.unit import builders

registry.REPAIRS.append(ClearAlarm)


def fake_host(number):
    facts = builders.healthy(number)
    status = facts.api.status
    if os.environ["VERDICT"] == "lost":
        facts, status = builders.emptied(number) if number else builders.leaderless(0), replace(status, leader=0)
    if str(number) in json.loads(os.environ["FAULTS"]).get("full", "") and not (HERE / f"made/32 {facts.name}").exists():
        facts = replace(facts, api=replace(facts.api, status=replace(status, errors=("memberID:1 alarm:FAKE",))))
    file = HERE / f"marker {facts.name}"
    return replace(facts, marker=marker.parse(file.read_text())) if file.exists() else facts


def never_connect(remote):
    raise SystemExit("a made-up host was contacted")


Run.inspect_hosts = lambda run: setattr(run, "survey", builders.survey(*map(fake_host, range(3))))
registry.FOLLOW_UPS.remove(registry.add_patroni)
locks.lock_hosts = lambda run, reached: None
LoginCheck.run = lambda check: (False, [])
Remote._connected, Remote.run = never_connect, lambda remote, script, **options: Result(script, 0, "", "", 0)
Cluster.diagnose_again = lambda cluster, afresh=(): HostDiagnosis(Verdict.HEALTHY, (), members=builders.names(0, 1, 2))
"""


@pytest.fixture(autouse=True)
def _add_repair(project: Project, verbose: None) -> None:
    folder = project.folder
    hosts = {name(n): {"address": f"127.0.0.{n + 1}"} for n in range(3)}
    files = {
        "alarm.py": MODULE,
        "runbook/test_alarm.py": STEPS,
        "fake_steps.py": (folder / "runbook/test_1_all.py").read_text().replace(".parent.parent", ".parent"),
        "runbook/test_1_all.py": SHARED_STEPS,
        "conftest.py": (folder / "conftest.py").read_text().replace("inspection.examine = fake_survey", "")
        + FAKE_HOSTS,
        "inventory.yaml": json.dumps({"cluster": "small", "etcd": {"hosts": hosts}, "backup": {"fetch": False}}),
    }
    for path, text in files.items():
        (folder / path).write_text(text)


def newest(project: Project, file: str) -> str:
    return max(project.reports.glob(f"small/*/{file}"), key=lambda path: path.stat().st_mtime_ns).read_text()


def test_a_repair_alone_is_planned_carried_out_and_reported(project: Project) -> None:
    project.run("--plan", verdict="healthy", full="1").assert_output(0, "A repair would apply 2 changes on 1 host.")
    assert project.applied == []
    plan = f"--plan-file={max(project.reports.glob('small/*/plan.json'))}"
    project.run(plan, verdict="healthy", full="12").assert_output(6, f"The role of {name(2)}", "repair alarm")
    project.run(plan, "-n2", verdict="healthy", full="1").assert_output(
        0, "This run will repair cluster small.", f"Repair: {name(1)}. The alarm will be cleared.", "REPAIRED 3 of 3"
    )
    assert project.applied == [f"31 {name(1)}", f"32 {name(1)}"]
    report = newest(project, "report.html")
    assert "REPAIRED" in report
    assert "Step 32 · Clear the alarm." in report  # the point of no return
    project.run(plan, verdict="healthy", full="2").assert_output(6, f"The role of {name(2)}", "Undo the difference")


def test_a_repair_and_a_recovery_share_one_confirmation(project: Project) -> None:
    project.run(verdict="lost", full="0").assert_output(0, "RECOVERED", "repaired Clear the alarm: etcd-0 ")
    [confirmed] = project.records(Confirmed)
    assert "A new cluster will be forced" in confirmed.text
    assert "The alarm will be cleared." in confirmed.text
    assert project.applied == [f"{number} {name(0)}" for number in (30, 31, 32)]


def test_past_its_point_of_no_return_a_repair_is_resumed_from_the_marker(project: Project) -> None:
    project.run(verdict="healthy", full="1", **{f"32 {name(1)}": "cut after"}).assert_output(2)
    marker = project.folder / f"marker {name(1)}"
    [begun] = json.loads(marker.read_text())["repairs"]
    project.run("--abort", verdict="healthy").assert_output(6, "[abort-too-late]", "clearing the alarm, has passed")
    project.run(verdict="healthy", full="2").assert_output(0, f"Repair: {name(1)}, {name(2)}.", "REPAIRED")
    assert json.loads(marker.read_text())["repairs"] == [{**begun, "hosts": [name(1), name(2)]}]


def test_flags_are_checked_and_recorded(project: Project) -> None:
    project.run("--lost", "127.0.0.2", verdict="lost").assert_output(4, f"Did you mean {name(1)}?")
    planned = project.run("--plan", "-v", "--survivor", "etcd-0", verdict="lost", full="0")
    planned.assert_output(0, f"`--survivor {name(0)}`")
    assert json.loads(newest(project, "plan.json"))["basis"]["decisions"] == [f"--survivor {name(0)}"]


def test_an_abort_undoes_only_what_was_begun(project: Project) -> None:
    project.run(verdict="healthy", full="1", **{f"32 {name(1)}": "cut before"}).assert_output(2)
    result = project.run("--abort", verdict="healthy", full="12")
    result.assert_output(0, "will roll back that repair", f"{name(1)}: Undo the preparation.", "ABORTED")
    assert project.applied == [f"31 {name(1)}", f"93 {name(1)}"]


@pytest.mark.parametrize(("full", "code", "says"), [("", 0, "There is nothing to do."), ("012", 6, "[all-full]")])
def test_a_repair_that_is_not_needed_or_refuses_changes_nothing(
    project: Project, full: str, code: int, says: str
) -> None:
    project.run(verdict="healthy", full=full).assert_output(code, says)
    assert project.applied == []
