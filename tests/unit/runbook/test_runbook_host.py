"""The runbook's steps take `host`, and their assertions on files can fail. The files are real and on this machine."""

import inspect
import subprocess
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path, PurePosixPath
from types import SimpleNamespace
from typing import Any, get_type_hints

import pytest

from requorum.api import EtcdMember, Host, Role, paths, step
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.recovery.run import Run
from requorum.internal import Roles, backups, role
from requorum.plugin.scheduling.ordering import list_step_files
from requorum.plugin.site.errors import SiteError
from requorum.plugin.site.placement import Shipped
from requorum.plugin.steps.assertions import ProblemsFoundError
from requorum.plugin.steps.definition import ATTRIBUTE, SiteRoles
from requorum.remote import LocalRunner
from requorum.remote.testinfra import TestinfraHost
from requorum.run.roles import CONTROL_NODE
from requorum.run.unknown import MissingFactError
from runbook import test_5_rejoin
from runbook.members import test_stale_members
from tests.unit.builders import conf, emptied, inventory, leaderless, survey
from tests.unit.docs.shipped_steps import PROJECT, import_file
from tests.unit.local_shell import LocalShell
from tests.unit.runbook.idle_steps import without_action

MODULES = [import_file(path) for path in list_step_files(PROJECT / "runbook")]
STEPS = [one for module in MODULES for one in vars(module).values() if hasattr(one, ATTRIBUTE)]
ON_CONTROL_NODE = (Role.CONTROL_NODE, Role.ANSIBLE, Role.ANY_UNREACHABLE, Role.CONTROL_PLANE)


def test_every_step_on_a_host_takes_host() -> None:
    on_hosts = [one for one in STEPS if getattr(one, ATTRIBUTE).on not in ON_CONTROL_NODE]
    on_hosts = [one for one in on_hosts if not getattr(one, ATTRIBUTE).on.endswith("_once")]  # see `Repair.role`
    assert len(on_hosts) > 50
    assert [one.__name__ for one in on_hosts if "host" not in inspect.signature(one).parameters] == []


def test_a_read_only_step_has_no_action_and_annotates_its_fixtures() -> None:
    read_only = [one for one in STEPS if getattr(one, ATTRIBUTE).read_only]
    assert len(read_only) > 10
    for one in read_only:
        assert "action(" not in inspect.getsource(one), one.__name__
        assert set(inspect.signature(one).parameters) <= set(get_type_hints(one)), one.__name__


def local_host(**facts: object) -> Any:
    """Return this machine as a host, with fake facts and a fake member that is fenced."""
    host: Any = TestinfraHost(LocalRunner("etcd-0", lambda _: None))
    host.name, host.facts, host.etcd = "etcd-0", SimpleNamespace(**facts), SimpleNamespace(is_fenced=lambda: True)
    return host


@pytest.mark.parametrize("left", ["", "data/member", "wal/0.wal"])
def test_no_file_of_etcd_may_stay_in_a_joiners_directories(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, left: str
) -> None:
    without_action(monkeypatch, test_5_rejoin)
    for name in ("data/lost+found", "data/openshift-backup-requorum-r1", "data/proxy", "data/.marker", left):
        (tmp_path / name).mkdir(parents=True, exist_ok=True)
    facts = replace(emptied(0), conf=conf(0, ETCD_DATA_DIR=f"{tmp_path}/data", ETCD_WAL_DIR=f"{tmp_path}/wal"))
    shell = LocalShell(variables={"etcd_fence": f"{tmp_path}/data/proxy"})
    run: Any = SimpleNamespace(survey={facts.name: facts}, remotes={facts.name: shell})
    host: Any = SimpleNamespace(facts=facts, etcd=EtcdMember(run, facts.name))
    monkeypatch.setattr(EtcdMember, "is_fenced", lambda _: True)
    with pytest.raises(AssertionError, match=f"still there: {tmp_path}/{left}.") if left else nullcontext():
        test_5_rejoin.test_move_data_aside(host, SimpleNamespace(recovery="r1"))


def test_a_damaged_backup_is_a_problem_with_a_remedy(tmp_path: Path) -> None:
    (tmp_path / "etcd.conf").write_text("ETCD_NAME=a\n")
    (tmp_path / paths.CHECKSUMS).write_bytes(subprocess.check_output(["sha256sum", "etcd.conf"], cwd=tmp_path))
    assert backups.check_copy_intact(local_host(), PurePosixPath(tmp_path)) == []
    (tmp_path / "etcd.conf").write_text("ETCD_NAME=b\n")
    [problem] = backups.check_copy_intact(local_host(), PurePosixPath(tmp_path))
    assert problem.code == "backup-damaged"
    assert "etcd.conf: FAILED" in problem.summary
    assert f"mv -T {tmp_path} " in problem.remedy


def test_the_control_node_runs_commands_locally_and_has_no_etcd(tmp_path: Path) -> None:
    recorded: list[object] = []
    run: Any = SimpleNamespace(
        _record_command=recorded.append, survey={}, inventory=SimpleNamespace(host_names=("etcd-0",))
    )
    host = Host(run, CONTROL_NODE)
    assert host.file(tmp_path).is_directory
    assert len(recorded) == 1
    for name in ("facts", "etcd", "client", "baseline"):
        with pytest.raises(MissingFactError, match="control node"):
            getattr(host, name)


def test_a_pod_counts_as_started_and_enabled_while_its_manifest_is_in_place(tmp_path: Path) -> None:
    manifest = tmp_path / "etcd.yaml"
    host = local_host(unit=SimpleNamespace(runtime=SimpleNamespace(active_manifest=str(manifest))))
    service = Host.etcd_service.fget(host)
    assert (service.name, service.is_running, service.is_enabled) == (str(manifest), False, False)
    manifest.touch()
    assert (service.is_running, service.is_enabled) == (True, True)


def test_a_role_beside_its_step_selects_hosts_in_inventory_order(tmp_path: Path) -> None:
    @role
    def survivor(roles: Roles) -> list[str]:
        """It has the name of a shipped role, but other hosts."""
        return sorted(roles.hosts(Role.OTHERS), reverse=True)

    run = Run("recovery", inventory(), tmp_path, "r1", "eve@desk", 1, ())
    run.survey = survey(leaderless(0), emptied(1), emptied(2))
    run.diagnosis = diagnose(run.inventory, run.survey)
    assert run.hosts(survivor) == run.inventory.host_names[1:]
    assert survivor != Role.SURVIVOR
    with pytest.raises(SiteError, match="only for shipped steps"):
        Shipped({}, SiteRoles({}, {}, ""), are_checks=False).define(step(41.5, on=survivor)(lambda: None))


def test_a_backup_with_the_configuration_of_another_member_is_a_problem() -> None:
    host, backup = local_host(conf=conf(0)), PurePosixPath("/backup/etcd-config-r1")
    host.etcd.conf_in = {backup: conf(0)}.get
    assert backups.check_copy_owner(host, backup) == []
    host.etcd.conf_in = {backup: conf(1)}.get
    [problem] = backups.check_copy_owner(host, backup)
    assert (problem.code, problem.summary) == ("backup-of-other-member", f"{backup} contains the configuration of m1.")


def test_a_host_that_cannot_be_fenced_does_not_keep_the_next_one_running(monkeypatch: pytest.MonkeyPatch) -> None:
    first, second = (SimpleNamespace(name=one.name, surveyed=one) for one in (leaderless(1), leaderless(2)))
    errors = {first.name: "Read-only file system", second.name: ""}
    executor = SimpleNamespace(attempt=lambda changes: errors.pop(changes[0].host))
    without_action(monkeypatch, test_stale_members)
    monkeypatch.setattr(test_stale_members, "action", lambda _: nullcontext(executor))
    monkeypatch.setattr(test_stale_members, "returned_stale_members", lambda _: [first, second])
    with pytest.raises(ProblemsFoundError) as failed:
        test_stale_members.test_fence_returned_members(None)
    [problem] = failed.value.problems
    assert (problem.code, problem.headline) == ("fence-failed", f"{first.name}: Read-only file system")
    assert errors == {}
