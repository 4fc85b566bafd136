"""Site steps on the inventory's groups. A fake runs each host's commands locally, and fails for the hosts in DOWN."""

import json
import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from requorum.audit.journal.records import PhaseEnded
from requorum.audit.report.render import read_report
from requorum.common.times import between
from requorum.hosts.recovery.run import GROUP_CONNECT_SECONDS
from tests.plugin.sites import Sites
from tests.plugin.small_project import ORDER, Project

FAKE_LOGINS = """
from requorum.remote.errors import UnreachableError


def fake_connect(remote):
    (HERE / "dialled" / remote.name).touch()
    if remote.name in os.environ.get("DOWN", "").split():
        raise UnreachableError(remote.name, expected="a login", found="no route", advice="Bring the host up.")


Remote.connect = fake_connect
"""
GROUPS = "groups:\n  app: {web1: 127.0.0.11, web2: 127.0.0.12, b: {}}\n  idle: {db: 127.0.0.13}\n"
RESTART = """
@step("Restart the shop", before="survivor", on="app", parallel=True)
def test_restart(host):
    with action("restart it"):
        host.check_output("touch BASE/restarted-$FAKE_HOST")
"""


@pytest.fixture
def sites(project: Project, tmp_path: Path) -> Sites:
    sites = Sites(project, tmp_path)
    (project.folder / "dialled").mkdir()
    append(project.folder / "conftest.py", FAKE_LOGINS)
    append(project.folder / "inventory.yaml", GROUPS)
    sites.write("site/runbook/test_shop.py", RESTART)
    return sites


def append(file: Path, text: str) -> None:
    file.write_text(file.read_text() + text)


def restarted(sites: Sites) -> list[str]:
    return sorted(path.name.removeprefix("restarted-") for path in sites.base.glob("restarted-*"))


def test_a_step_runs_on_its_group_and_no_other_group_is_dialled(sites: Sites) -> None:
    result = sites.project.run()
    assert result.exit == 0, result.output
    assert restarted(sites) == ["b", "web1", "web2"]
    assert sorted(path.name for path in (sites.project.folder / "dialled").iterdir()) == ["web1", "web2"]


@pytest.mark.parametrize("args", [(), ("-n2",)], ids=["plain", "n2"])
def test_an_unreachable_host_fails_a_blocking_step_without_blocking(
    sites: Sites, monkeypatch: pytest.MonkeyPatch, args: tuple[str, ...]
) -> None:
    monkeypatch.setenv("DOWN", "web1")
    result = sites.project.run(*args)
    assert result.exit == 1, result.output
    assert sites.outcomes["test_restart[web1]"] == "failed"
    assert restarted(sites) == ["b", "web2"]
    assert sites.project.applied == ORDER
    assert [end.codes for end in sites.project.records(PhaseEnded) if end.codes] == [("group-host-unreachable",)]


def test_a_host_that_is_lost_during_the_action_does_not_block(sites: Sites) -> None:
    lose = """
from requorum.remote import ConnectionLostError

def run_or_lose(remote, script, **more):
    if remote.name == "web1":
        raise ConnectionLostError(remote.name, expected="a reply", found="none", advice="Look at the host.")
    return fake_run(remote, script, **more)

Remote.run = run_or_lose
"""
    append(sites.project.folder / "conftest.py", lose)
    assert sites.project.run().exit == 1
    assert sites.project.applied == ORDER


def test_a_fixture_that_meets_an_unreachable_host_does_not_block(sites: Sites) -> None:
    fixture = """
from requorum.remote import ConnectionLostError

@pytest.fixture(autouse=True)
def shop(host):
    if host.name == "web1":
        raise ConnectionLostError("web1", expected="a reply", found="none", advice="Look at the host.")
"""
    sites.write("site/runbook/test_shop.py", fixture + RESTART)
    assert sites.project.run("--plan").exit == 0
    assert sites.project.run().exit == 1
    assert sites.project.applied == ORDER


def test_any_other_failure_on_a_group_blocks(sites: Sites) -> None:
    sites.write("site/runbook/test_shop.py", RESTART.replace("touch BASE/restarted-$FAKE_HOST", "[ $FAKE_HOST = b ]"))
    assert sites.project.run().exit == 1
    assert sites.project.applied == ["20 b", "20 c"]


def test_an_approved_plan_does_not_depend_on_reaching_a_group(sites: Sites, monkeypatch: pytest.MonkeyPatch) -> None:
    assert sites.project.run("--plan").exit == 0
    plan = str(sites.run_directory / "plan.json")
    monkeypatch.setenv("DOWN", "web1")
    assert sites.project.run("--plan-file", plan).exit == 1
    assert sites.project.applied == ORDER


def test_a_plan_passes_although_a_host_is_unreachable(sites: Sites, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOWN", "web1")
    sites.project.run("--plan").assert_output(0, "No route")
    monkeypatch.delenv("DOWN")
    assert sites.project.run("--plan-file", str(sites.run_directory / "plan.json")).exit == 0
    assert restarted(sites) == ["b", "web1", "web2"]


def test_an_approved_plan_binds_the_hosts_of_a_group(sites: Sites) -> None:
    assert sites.project.run("--plan").exit == 0
    plan = str(sites.run_directory / "plan.json")
    inventory = sites.project.folder / "inventory.yaml"
    inventory.write_text(inventory.read_text().replace("web2", "web3"))
    sites.project.run("--plan-file", plan).assert_output(6, "The role of web3")


def test_preconditions_report_an_unreachable_host(sites: Sites, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOWN", "web1")
    result = sites.project.start("--preconditions", verdict="healthy").finish()
    result.assert_output(6, "a site step could fail in a recovery", "[group-host-unreachable] web1")


def test_hosts_that_never_answer_cost_one_short_timeout(project: Project, tmp_path: Path) -> None:
    sites = Sites(project, tmp_path)
    sites.write("site/runbook/test_shop.py", RESTART)
    with ExitStack() as listening:
        hosts = {}
        for name, address in {"web1": "127.0.0.11", "web2": "127.0.0.12", "web3": "127.0.0.13"}.items():
            port = listening.enter_context(socket.create_server((address, 0))).getsockname()[1]
            hosts[name] = {"address": address, "ssh": {"port": port}}
        append(project.folder / "inventory.yaml", f"groups: {{app: {json.dumps(hosts)}}}\n")
        assert project.run().exit == 1
    assert project.applied == ORDER
    steps = [step for step in read_report(sites.run_directory).steps if step.host in hosts]
    assert [step.outcome for step in steps] == ["failed"] * 3
    waited = between(min(step.began for step in steps), max(step.ended for step in steps))
    assert waited < 2 * GROUP_CONNECT_SECONDS


def test_an_unknown_group_is_refused(sites: Sites) -> None:
    sites.write("site/runbook/test_shop.py", RESTART.replace('"app"', '"ap"'))
    sites.project.run().assert_output(6, "on='ap' is not a role, and not a group", "The groups are: app, idle.")


@pytest.mark.parametrize("name", ["survivor", "Masters", "control_node", "bastion"])
def test_a_group_with_the_name_of_a_role_is_refused(sites: Sites, name: str) -> None:
    append(sites.project.folder / "inventory.yaml", f"  {name}: [web1]\n")
    sites.project.run().assert_output(4, f"groups.{name} has the name of a role")
