"""Every action of the runbook is followed by a postcondition, and one fails if its action has had no effect."""

import ast
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.api import EtcdMember
from requorum.hosts.clients.kubernetes.facts import API
from requorum.hosts.diagnosis.rollback import HostRollbackPlan
from requorum.hosts.facts.restore import STAGING_PREFIX
from requorum.hosts.plugin import waiting as host_waiting
from requorum.hosts.recovery.fixtures.baseline import HostBaseline
from requorum.internal import Restoration
from requorum.plugin.steps import waiting
from runbook.abort import test_abort
from runbook.clients import test_platform_ansible, test_platform_kubernetes
from runbook.data import test_restore
from runbook.members import test_stopped_members
from runbook.runtimes import test_forced_copy, test_launcher
from tests.unit.builders import conf, emptied, leaderless, name, names
from tests.unit.hosts.clients.ansible import ansible_machine as ansible
from tests.unit.hosts.clients.kubernetes.planned_steps import Plan, stacked
from tests.unit.local_shell import LocalShell

RUNBOOK = Path(test_abort.__file__).parent


class Flow:
    """Follows the steps of one file through their branches and helpers, and finds actions without a postcondition.

    A postcondition may be under an `if`, because some actions have nothing to do in some runs.
    """

    def __init__(self, source):
        self.functions = {node.name: node for node in ast.parse(source).body if isinstance(node, ast.FunctionDef)}

    def unverified_steps(self):
        return [step for step in self.functions if step.startswith("test_") and self.after_call(step, False)]

    def after_call(self, function, is_pending):
        """Return whether an action may still wait for its postcondition when the function has ended."""
        at_returns = []
        at_end = self.after(self.functions[function].body, is_pending, at_returns)
        return at_end or any(at_returns)

    def after(self, nodes, is_pending, at_returns):
        for node in nodes:
            if isinstance(node, ast.FunctionDef):  # Its `return` does not end the step.
                continue
            if isinstance(node, ast.If):
                branches = [self.after(branch, is_pending, at_returns) for branch in (node.body, node.orelse)]
                is_pending = all(branches) if is_pending else any(branches)
                continue
            is_pending = self.after(ast.iter_child_nodes(node), is_pending, at_returns)
            called = ast.unparse(node.func).removeprefix("internal.") if isinstance(node, ast.Call) else ""
            if called in ("action", "postcondition"):
                is_pending = called == "action"
            elif called in self.functions:
                is_pending = self.after_call(called, is_pending)
            elif isinstance(node, ast.Return):
                at_returns.append(is_pending)
        return is_pending


@pytest.mark.parametrize("path", sorted(RUNBOOK.rglob("test_*.py")), ids=lambda path: str(path.relative_to(RUNBOOK)))
def test_every_action_is_followed_by_a_postcondition(path):
    assert Flow(path.read_text(encoding="utf-8")).unverified_steps() == []


@pytest.mark.parametrize(
    ("body", "is_found"),
    [
        ("with action(): pass", True),
        ("act()", True),
        ("verify(); act()", True),
        ("act()\n if x: return\n verify()", True),
        ("if x: act()\n else: verify()", True),
        ("act(); verify()", False),
        ("if x: act()\n verify()", False),
    ],
)
def test_a_missing_postcondition_is_found(body, is_found):
    helpers = "def act():\n with action(): pass\ndef verify():\n with postcondition(): pass\n"
    assert Flow(f"{helpers}def test_step():\n {body}").unverified_steps() == ["test_step"] * is_found


# The steps below run with an executor that applies nothing.


@pytest.fixture(autouse=True)
def without_actions(monkeypatch):
    executor = SimpleNamespace(apply=lambda _: None, apply_concurrently=lambda _: None)
    modules = (test_abort, test_forced_copy, test_launcher, test_platform_ansible, test_platform_kubernetes)
    for module in (*modules, test_restore, test_stopped_members):
        for phase in ("precondition", "action", "postcondition"):
            monkeypatch.setattr(module, phase, lambda *_, **__: nullcontext(executor))
    for module in (waiting, host_waiting):
        monkeypatch.setattr(module, "poll", lambda read, *_: (read(), 0))


def local_member(data_dir, *entries):
    """Return a member whose data directory is on this machine. The survey has found these entries in it."""
    facts = leaderless(0)
    machine = replace(facts.machine, data_entries=entries)
    facts = replace(facts, conf=conf(0, ETCD_DATA_DIR=str(data_dir)), machine=machine)
    return EtcdMember(SimpleNamespace(survey={facts.name: facts}, remotes={facts.name: LocalShell()}), facts.name)


def assert_needs_database_and_wal(run_step, member_dir):
    database, wal = member_dir / "snap/db", member_dir / "wal/0.wal"
    for file in (database, wal):
        with pytest.raises(AssertionError):
            run_step()
        file.parent.mkdir(parents=True)
        file.write_text("data")
    run_step()
    database.write_text("")
    with pytest.raises(AssertionError):
        run_step()


def test_the_forced_copy_must_be_staged(tmp_path, monkeypatch):
    etcd = local_member(tmp_path / "a b")
    monkeypatch.setattr(EtcdMember, "processes", ())
    host = SimpleNamespace(facts=etcd.surveyed, etcd=etcd)
    cluster = SimpleNamespace(recovery="r1", run=SimpleNamespace(auth_enabled=False))
    change = test_forced_copy.operations.bump.stage_forced(host.facts, "r1", needs_login=False)[-1]
    assert_needs_database_and_wal(
        lambda: test_forced_copy.test_force_copy(host, cluster), Path(f"{change.staging}.staged/member")
    )


def stage_snapshot(etcd, monkeypatch):
    monkeypatch.setattr(test_restore.operations.restore, "stage", lambda *_: [])
    cluster = SimpleNamespace(
        recovery="r1",
        marker=SimpleNamespace(restore="settings"),
        diagnosis=SimpleNamespace(snapshot="snapshot", members=[etcd.name], others=[etcd.name]),
        member=lambda _: etcd,
        reached=[],
        backup=SimpleNamespace(directory=""),
    )
    assert not Restoration(cluster).is_started
    test_restore.test_stage_snapshot(cluster)


def test_the_snapshot_must_be_staged_unless_it_is_installed(tmp_path, monkeypatch):
    stage_snapshot(local_member(tmp_path, f"{STAGING_PREFIX}r1.installed"), monkeypatch)
    assert_needs_database_and_wal(
        lambda: stage_snapshot(local_member(tmp_path), monkeypatch), tmp_path / f"{STAGING_PREFIX}r1.staged/member"
    )


@pytest.mark.parametrize("stays_fenced", [True, False])
def test_the_host_must_be_fenced_after_the_trial(monkeypatch, stays_fenced):
    monkeypatch.setattr(test_launcher, "try_fence", lambda *_: [])
    etcd = SimpleNamespace(is_fenced=iter([True, stays_fenced]).__next__, unexpected_start_advice="")
    with nullcontext() if stays_fenced else pytest.raises(AssertionError):
        test_launcher.test_try_fence(SimpleNamespace(etcd=etcd, facts=None), None)


@pytest.mark.parametrize(
    ("was_fenced", "is_fenced", "is_lifted", "passes"),
    [
        (False, False, False, True),
        (False, True, False, False),
        (True, True, False, True),
        (True, False, True, False),
        (True, False, False, True),  # The fence is not put back under a running member.
    ],
)
def test_the_fence_must_be_in_its_original_state(monkeypatch, was_fenced, is_fenced, is_lifted, passes):
    now = SimpleNamespace(name=name(1), baseline=None, unit=SimpleNamespace(fenced=is_fenced), fence_lifted=is_lifted)
    monkeypatch.setattr(EtcdMember, "read_facts", lambda *_: now)
    monkeypatch.setattr(HostBaseline, "original", SimpleNamespace(fenced=was_fenced))
    baseline = HostBaseline.__new__(HostBaseline)
    baseline._member = etcd = local_member("/data")
    with nullcontext() if passes else pytest.raises(AssertionError):
        test_abort.test_remove_fence(SimpleNamespace(facts=now, etcd=etcd, baseline=baseline))


@pytest.mark.parametrize("processes", [("etcd",), ()])
def test_members_that_are_started_without_a_login_must_be_running(monkeypatch, processes):
    starter = SimpleNamespace(
        members=[SimpleNamespace(name=name(0), processes=processes)],
        clears_force=lambda _: True,
        start_in_order=lambda _: [],
        await_quorum=lambda _: [],
    )
    monkeypatch.setattr(test_stopped_members, "Starter", lambda _: starter)
    cluster = SimpleNamespace(diagnosis=SimpleNamespace(lacks_login=True), unfenced=list)
    with nullcontext() if processes else pytest.raises(AssertionError, match=name(0)):
        test_stopped_members.test_start_members(cluster)


def test_the_hosts_must_be_back_in_the_ansible_group(tmp_path):
    machine = ansible.Machine(tmp_path)
    ansible.remove_hosts(machine)
    run, group = machine.start_run()
    run.diagnosis = run.current_diagnosis.with_plan(HostRollbackPlan("r1", name(0), "ada@desk", names(0)))
    with pytest.raises(AssertionError):
        test_platform_ansible.test_restore_group(group)
    ansible.apply(run, group.roll_back())
    assert group.still_out_after_rollback() == []


@pytest.mark.parametrize(
    ("step", "hosts"),
    [("test_stop_control_plane", "to_stop_first"), ("test_stop_emptied_control_plane", "to_stop_after_fence")],
)
def test_the_control_plane_must_be_stopped(tmp_path, monkeypatch, step, hosts):
    plan = Plan(tmp_path, map(stacked, (leaderless(0), emptied(1), emptied(2))))
    monkeypatch.setattr(type(plan.plane), hosts, [name(1)])
    run_step = getattr(test_platform_kubernetes, step)
    with pytest.raises(AssertionError, match=f"{API}.yaml"):
        run_step(plan.plane)
    plan.apply(plan.plane.stop([name(1)]))
    run_step(plan.plane)
    outlived = replace(plan.state(name(1)), running=(API,))
    monkeypatch.setattr(plan.plane, "now", lambda _: outlived)
    with pytest.raises(AssertionError, match=f"{API} is running"):
        run_step(plan.plane)


@pytest.mark.parametrize(
    ("step", "hosts"),
    [("test_start_control_plane", "serving_before_joins"), ("test_start_remaining_control_plane", "serving_at_end")],
)
def test_the_manifests_must_be_back(tmp_path, step, hosts):
    plan = Plan(tmp_path, [stacked(facts, stopped=True) for facts in (leaderless(0), emptied(1), emptied(2))])
    run_step = getattr(test_platform_kubernetes, step)
    with pytest.raises(AssertionError, match=name(0)):
        run_step(plan.plane)
    plan.apply(plan.plane.start(getattr(plan.plane, hosts)))
    run_step(plan.plane)
