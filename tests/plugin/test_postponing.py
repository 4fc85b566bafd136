"""A failed step blocks the run only if the first write needs it.

The hosts are fakes, whose state is files in the project. The diagnosis and everything after it are real.
"""

import json

import pytest

from requorum.audit.journal.records import Ended
from tests.plugin.small_project import Project
from tests.unit.builders import name, names

STEPS = """
from fake_steps import FAULTS, HERE, run_phases, test_look
from requorum.api import ACTS, LOST, Host, Problem, Role, precondition, require, step


@step(12, "Check the host", on=Role.AFFECTED, when=ACTS, parallel=True, read_only=True)
def test_can_be_changed(host: Host):
    check(12, host.name)


@step(13, "Check the joiner", on=Role.INCOMING, when=ACTS, parallel=True, read_only=True)
def test_can_join(host: Host):
    check(13, host.name)


@step(17, "Check Flannel", on=Role.FLANNEL, when=ACTS, parallel=True, read_only=True)
def test_flannel(host: Host):
    check(17, host.name)


@step(21, "Back up", on=Role.AFFECTED, when=ACTS, parallel=True)
def test_back_up(host):
    run_phases(21, host.name)


@step(30, "Fence", on=Role.OTHERS, when=ACTS, parallel=True)
def test_fence(host):
    run_phases(30, host.name)


@step(30.1, "Try the fence", on=Role.OTHERS, when=ACTS)
def test_try_fence(host):
    if FAULTS.get(f"30.1 {host.name}"):
        run_phases(30.1, host.name)


@step(35, "Edit Flannel", on=Role.FLANNEL, when=ACTS)
def test_edit_flannel(host):
    run_phases(35, host.name)


@step(42, "Force", on=Role.SURVIVOR, when=LOST)
def test_force(host, cluster):
    with precondition("every other host is fenced", after=30):
        assert cluster.unfenced() == []
    (HERE / "to restart").write_text(" ".join(cluster.run.marker.unseen))
    run_phases(42, host.name)


@step(49.5, "Learn the settings", on=Role.STALE_MEMBERS, when=ACTS)
def test_learn_settings():
    raise SystemExit("this step has no hosts, and only marks where the joins begin")


@step(51, "Join", on=Role.JOINERS, when=ACTS)
def test_join(host):
    run_phases(51, host.name)


@step(79, "Remove the marker", on=Role.AFFECTED, when=ACTS)
def test_remove_marker(host):
    run_phases(79, host.name)


def check(number, host):
    with precondition("it has no problem"):
        code = FAULTS.get(f"{number} {host}")
        require([Problem(code, host, "It has a fault.", "Correct the fault.")] if code else [])
"""

FAKE_HOSTS = """
from requorum.hosts import operations
from requorum.hosts.procedures import registry
from requorum.hosts.recovery import locks
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from requorum.hosts.recovery.roles import Role, Roles
from requorum.hosts.survey.authentication import LoginCheck
from requorum.remote import Remote, Result
from requorum.run.performance.findings import Performance
from tests.plugin.outages import OUTAGES
from tests.unit import builders


def never_connect(remote):
    raise SystemExit("a made-up host was contacted")


def diagnose_at_end(cluster, afresh=()):
    members = cluster.run.hosts(Role.FINAL_MEMBERS)
    return HostDiagnosis(Verdict.HEALTHY, (), members=members)


Run.inspect_hosts = lambda run: setattr(run, "survey", builders.survey(*OUTAGES[os.environ["VERDICT"]]()))
inspection.measure_members = lambda run: Performance()
registry.FOLLOW_UPS.remove(registry.add_patroni)
locks.lock_hosts = lambda run, reached: None
LoginCheck.run = lambda check: (False, [])
Remote._connected, Remote.run = never_connect, lambda remote, script, **options: Result(script, 0, "", "", 0)
Cluster.diagnose_again = diagnose_at_end
Roles._with_client = lambda roles, role: set(builders.names(0, 1)) if role is Role.FLANNEL else set()
operations.etcd.stop = lambda facts: []
EtcdMember.is_fenced = lambda etcd: (HERE / f"made/30 {etcd.name}").exists()
EtcdMember.is_stopped = lambda etcd: "keeps running" not in os.environ["FAULTS"]
"""


@pytest.fixture(autouse=True)
def _add_hosts(project: Project) -> None:
    folder = project.folder
    hosts = {name(n): {"address": f"127.0.0.{n + 1}"} for n in range(3)}
    conftest = (folder / "conftest.py").read_text().replace("inspection.examine = fake_survey", "")
    files = {
        "fake_steps.py": (folder / "runbook/test_1_all.py").read_text().replace(".parent.parent", ".parent"),
        "runbook/test_1_all.py": STEPS,
        "conftest.py": conftest + FAKE_HOSTS,
        "inventory.yaml": json.dumps({"cluster": "small", "etcd": {"hosts": hosts}, "backup": {"fetch": False}}),
    }
    for path, text in files.items():
        (folder / path).write_text(text)


def run(project: Project, faults: dict[tuple[int, int], str], *args: str, outage: str = "two emptied") -> Ended:
    """Run with a fault for each pair of step and host, and return the last record."""
    given = {f"{number} {name(n)}": fault for (number, n), fault in faults.items()}
    result = project.run(*args, verdict=outage, **given)
    [ended] = project.records(Ended)
    assert result.exit == ended.exit, result.output
    return ended


def applied(project: Project, number: int) -> tuple[str, ...]:
    return tuple(change.partition(" ")[2] for change in project.applied if change.startswith(f"{number} "))


@pytest.mark.parametrize(
    ("faults", "args"),
    [({(13, 2): "peer-port-blocked"}, ()), ({(21, 2): "failed"}, ()), ({(21, 2): "postcondition"}, ("-n2",))],
    ids=["check", "change", "in a worker"],
)
def test_a_host_without_data_is_fenced_and_left_out(project: Project, faults, args) -> None:
    ended = run(project, faults, *args)
    assert (ended.exit, ended.missing) == (0, names(2))
    assert [applied(project, number) for number in (30, 42, 51)] == [names(1, 2), names(0), names(1)]
    assert ended.awaits.startswith("Left out etcd-2: ")


def test_a_plan_passes_too(project: Project) -> None:
    result = project.run("--plan", verdict="two emptied", **{f"13 {name(2)}": "peer-port-blocked"})
    result.assert_output(0, "It has a fault.", "Correct the fault.")


def test_one_host_that_cannot_be_fenced_is_only_stopped(project: Project) -> None:
    ended = run(project, {(30, 2): "failed"})
    assert (ended.exit, applied(project, 42), applied(project, 51)) == (0, names(0), names(1))
    assert "NOT FENCED on etcd-2" in ended.awaits


@pytest.mark.parametrize(
    ("faults", "outage"),
    [
        pytest.param({(21, 0): "failed"}, "two emptied", id="the survivor's backup"),
        pytest.param({(21, 1): "failed"}, "database without WAL", id="the backup of other data"),
        pytest.param({(12, 2): "etcd-outside-unit"}, "two emptied", id="an etcd that no fence stops"),
        pytest.param({(30.1, 2): "failed"}, "two emptied", id="a launcher that deletes data"),
        pytest.param({(30, 1): "failed", (30, 2): "failed"}, "two emptied", id="a quorum without fences"),
        pytest.param({(30, 2): "failed", (0, 2): "keeps running"}, "two emptied", id="neither fenced nor stopped"),
        pytest.param({(17, 0): "flannel-docker-deadlock"}, "two emptied", id="a client that blocks the survivor"),
    ],
)
def test_what_the_first_write_needs_blocks_the_forced_start(project: Project, faults, outage: str) -> None:
    assert run(project, faults, outage=outage).exit in (1, 6)
    assert applied(project, 42) == ()
    project.run(verdict=outage).assert_output(0, "RECOVERED")  # Nothing but the fault has blocked it.


@pytest.mark.parametrize("faults", [{(13, 2): "peer-port-blocked"}, {(17, 1): "flannel-missing-tool"}])
def test_a_cluster_that_serves_can_wait(project: Project, faults) -> None:
    assert (run(project, faults, outage="two to join").exit, project.applied) == (6, [])


@pytest.mark.parametrize("faults", [{(17, 1): "flannel-missing-tool"}, {(35, 1): "failed"}])
def test_work_for_a_client_is_left_with_the_markers(project: Project, faults) -> None:
    ended = run(project, faults)
    assert (ended.exit, ended.missing) == (1, ())
    assert [applied(project, number) for number in (35, 51, 79)] == [names(0), names(1, 2), ()]
    assert ended.answer.startswith("Left undone on etcd-1: ")
    assert (project.folder / "to restart").read_text() == name(1)
