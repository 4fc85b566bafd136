"""The shipped steps for Kubernetes under the real plugin, in the modes that contact no host."""

from pathlib import Path

import pytest

from requorum.audit.journal.records import ChangeEnded, StepEnded
from requorum.plugin.output.layout import flatten
from tests.plugin.small_project import Project

STEPS = Path(__file__).parents[2] / "runbook/clients/test_platform_kubernetes.py"
SURVEY = """
from requorum.remote import Remote, Result
from tests.unit import builders
from tests.unit.hosts.clients.kubernetes.planned_steps import stacked


def kubernetes_survey(run, **_):
    fake_survey(run)
    copies = {"b": os.environ["FAULTS"].count("copy") * ("/etc/kubernetes/manifests/api.bak",)}
    run.survey = {
        name: replace(stacked(builders.healthy(number), copies=copies.get(name, ())), name=name)
        for number, name in enumerate("abc")
    }
    if run.diagnosis.verdict is Verdict.HEALTHY:
        run.diagnosis = replace(run.diagnosis, members=("a", "b", "c"), others=(), joiners=())
    if run.mode == "plan":
        run.make_model()


def never_connect(remote):
    raise SystemExit("a made-up host was contacted")


inspection.examine, Remote._connected = kubernetes_survey, never_connect
Remote.run = lambda remote, script, **options: Result(script, 0, "", "", 0)  # no earlier snapshots, and no full disk
"""


@pytest.fixture
def kubernetes(project: Project) -> Project:
    with (project.folder / "conftest.py").open("a") as file:
        file.write(SURVEY)
    (project.folder / "runbook" / STEPS.name).write_text(STEPS.read_text(encoding="utf-8"))
    return project


def test_plan_stops_before_the_force_and_starts_the_survivor_first(kubernetes: Project) -> None:
    result = kubernetes.run("--plan")
    result.assert_output(0, "PLANNED")
    changes = [(one.step.partition("[")[0], one.host) for one in kubernetes.records(ChangeEnded)]
    wanted = [
        *(("test_stop_control_plane", host) for host in "abc"),
        ("test_survivor", "a"),
        ("test_start_control_plane", "a"),
        *(("test_start_remaining_control_plane", host) for host in "bc"),
    ]
    assert [one for one in dict.fromkeys(changes) if one[0] in dict(wanted)] == wanted
    assert "test_api_servers_ready" not in dict(changes)


API_IS_DOWN = """
from requorum.hosts.clients.kubernetes.fixture import ControlPlane
from requorum.hosts.clients.kubernetes.verify import Verifier
from requorum.hosts.recovery import locks
from requorum.plugin.steps.assertions import ProblemsFoundError


def exits(verifier):
    raise ProblemsFoundError([Problem("kubernetes-not-ready", "a", "It exits.")])


locks.lock_all_hosts = lambda run: None
Verifier.check_starting = Verifier.check_writes = exits
for method in ("stop", "start", "release_leases", "remove_originals", "not_stopped", "still_parked"):
    setattr(ControlPlane, method, lambda *arguments: [])
"""
LAST_STEP = """
from requorum.api import ACTS, step


@step(79, "End the recovery", on="bastion", when=ACTS)
def test_end():
    pass
"""


def test_api_server_that_stays_down_fails_once_and_lets_the_recovery_end(kubernetes: Project) -> None:
    with (kubernetes.folder / "conftest.py").open("a") as file:
        file.write(API_IS_DOWN)
    (kubernetes.folder / "runbook/test_end.py").write_text(LAST_STEP)
    result = kubernetes.run()
    result.assert_output(1, "etcd is recovered")
    outcomes = {ended.step.partition("[")[0]: ended.outcome for ended in kubernetes.records(StepEnded)}
    steps = ("test_api_servers_ready", "test_verify_kubernetes", "test_end")
    assert [outcomes[step] for step in steps] == ["failed", "skipped", "passed"]


NO_PROCESS = """
from functools import partial

stacked = partial(stacked, running=())
"""


def test_rerun_on_healthy_etcd_does_not_hide_that_the_api_server_is_down(kubernetes: Project) -> None:
    with (kubernetes.folder / "conftest.py").open("a") as file:
        file.write(API_IS_DOWN + NO_PROCESS)
    result = kubernetes.run(verdict="healthy")
    result.assert_output(0, "API server on a is not running")
    assert "nothing to do" not in flatten(result.output)


def test_preconditions_find_a_copy_of_a_manifest(kubernetes: Project) -> None:
    kubernetes.run("--preconditions", verdict="healthy").assert_output(0, "READY")
    result = kubernetes.run("--preconditions", verdict="healthy", faults={"copy": "yes"})
    assert result.exit == 6, result.output
    assert "mv /etc/kubernetes/manifests/api.bak /etc/kubernetes/" in flatten(result.output)
