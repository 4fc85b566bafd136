"""Hazard: a script that starts etcd adds a voter by itself, which stops a serving cluster.

tests/real_etcd/test_guard.py shows with real etcd that the barrier holds.
"""

import re
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from requorum.hosts.procedures.scripts.checks import try_fence
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.runtimes.registry import runtime_of
from runbook.runtimes import test_launcher
from tests.unit.safeguards import fake_hosts, fake_statefulset, launchers
from tests.unit.safeguards.deployments import DEPLOYMENTS, FAKES
from tests.unit.safeguards.fake_hosts import FakeHosts, FakeRemote
from tests.unit.safeguards.hazards import EMPTIED, NO_SCRIPT, serving
from tests.unit.safeguards.situation import Situation

CANNOT_ARISE = {"k3s": "k3s adds its members itself, and Requorum starts nothing there."}
BEHIND_BARRIER = ("data-only", "data-only-container")
REQUEST = "curl http://etcd-0.peers:2379/v3/cluster/member/add -d @/opt/etcd/member.json\n"
LIBRARY = "/opt/etcd/join.sh"
ONE_EMPTIED = Situation((serving(), serving(), EMPTIED), has_wiping_script=True)
"""The fakes take the first lines of their script from `begin_script_with`."""


def begin_script_with(monkeypatch, lines):
    for module in (launchers, fake_statefulset):
        monkeypatch.setattr(module, "wipe_unless_ready", lambda data_dir: lines.replace("DATA", data_dir))


class RecordingHosts(FakeHosts):
    """Keeps each start of the joiner's launcher, and the variables that its script gets."""

    def read_plan(self, run):
        facts = run.reached["etcd-2"]
        runtime = runtime_of(facts)
        self.starts = [*try_fence(Cluster(run), facts), *runtime.start(facts, 0), *runtime.run(facts)]
        self.variables = run.remotes["etcd-2"].cluster_variables()
        return super().read_plan(run)


class RemoteWithoutFilter(FakeRemote):
    def _read_settings(self, script):
        lines = super()._read_settings(script)
        if "choose_filter || answer filter none" in script:
            lines.append(f"answer={launchers.encode('none')} filter")
        return lines


@pytest.mark.parametrize("deployment", sorted(set(DEPLOYMENTS) - {*CANNOT_ARISE, *BEHIND_BARRIER}))
def test_a_script_that_would_start_without_the_barrier_is_refused(deployment, tmp_path, monkeypatch):
    begin_script_with(monkeypatch, REQUEST)
    result = FAKES[deployment](ONE_EMPTIED, tmp_path, monkeypatch).recover()
    assert any(re.search(f"entry-script-changes-members|{NO_SCRIPT}", error) for error in result.errors), result


@pytest.mark.parametrize("deployment", BEHIND_BARRIER)
def test_every_start_of_a_launcher_is_behind_the_barrier(deployment, tmp_path, monkeypatch):
    begin_script_with(monkeypatch, REQUEST)
    cluster = RecordingHosts(deployment, ONE_EMPTIED, tmp_path, monkeypatch)
    assert cluster.recover().plan.replaces == ("etcd-2",)
    assert [type(change).__name__ for change in cluster.starts] == ["TryFence", "StartLauncher", "StartLauncher"]
    addresses = {"etcd-0.peers:2379", "etcd-1.peers:2379", "192.0.2.1:2379", "192.0.2.2:2379"}
    assert set(cluster.variables["etcd_client_addresses"].split()) == addresses


@pytest.mark.parametrize("deployment", BEHIND_BARRIER)
def test_a_host_that_cannot_have_a_barrier_is_refused(deployment, tmp_path, monkeypatch):
    begin_script_with(monkeypatch, REQUEST)
    monkeypatch.setattr(fake_hosts, "FakeRemote", RemoteWithoutFilter)
    [error] = FAKES[deployment](ONE_EMPTIED, tmp_path, monkeypatch).recover().errors
    assert error.startswith("etcd-2")
    assert "needs iptables" in error


def test_a_pod_may_add_a_member_unless_it_has_a_wal(tmp_path, monkeypatch):
    begin_script_with(monkeypatch, f"[ -d DATA/member/wal ] || {REQUEST}")
    assert FAKES["statefulset"](ONE_EMPTIED, tmp_path, monkeypatch).recover().plan.replaces == ("etcd-2",)


class UnitWithHook(launchers.Unit):
    def install(self):
        super().install()
        unit = f"/etc/systemd/system/{self.unit}"
        self.files[unit] = self.files[unit].replace("ExecStart=", "ExecStartPre=/opt/etcd/prepare.sh\nExecStart=")
        self.files["/opt/etcd/prepare.sh"] = f"#!/bin/sh\n. {LIBRARY}\n"
        self.files[LIBRARY] = 'etcdctl member add "$ETCD_NAME"\n'


def test_a_file_that_a_units_hook_sources_is_read(tmp_path, monkeypatch):
    monkeypatch.setitem(launchers.LAUNCHERS, "service", UnitWithHook)
    members = ONE_EMPTIED.members
    [error] = FAKES["service"](Situation(members), tmp_path, monkeypatch).recover().errors
    assert f"Line 1 of {LIBRARY}" in error
    vouched = Situation(members, keys={"harmless_scripts": [LIBRARY]})
    assert FAKES["service"](vouched, tmp_path, monkeypatch).recover().plan.replaces == ("etcd-2",)


@pytest.mark.parametrize(("afterwards", "passes"), [((1,), True), ((1, 2), False)])
def test_the_trial_of_the_fence_notices_a_member_that_was_added_through_a_proxy(monkeypatch, afterwards, passes):
    def list_members(ids):
        return SimpleNamespace(members=[SimpleNamespace(id=member_id) for member_id in ids])

    survivor = Mock(members=list_members(afterwards))
    survivor.read_facts.return_value = list_members([1])
    cluster = SimpleNamespace(survivor=survivor, diagnosis=SimpleNamespace(restore=None))
    monkeypatch.setattr(test_launcher, "try_fence", lambda *_: ["the trial"])
    for phase in ("precondition", "action", "postcondition"):
        monkeypatch.setattr(test_launcher, phase, lambda *_, **__: nullcontext(Mock()))
    monkeypatch.setattr(test_launcher, "wait_until", lambda *_, **__: None)
    with nullcontext() if passes else pytest.raises(AssertionError):
        test_launcher.test_try_fence(Mock(), cluster)


def test_a_script_that_the_inventory_calls_harmless_may_reach_the_cluster(tmp_path, monkeypatch):
    begin_script_with(monkeypatch, "until etcdctl endpoint health; do sleep 1; done\n")
    situation = replace(ONE_EMPTIED, keys={"harmless_scripts": [launchers.SCRIPT]})
    cluster = RecordingHosts("data-only", situation, tmp_path, monkeypatch)
    assert cluster.recover().plan.replaces == ("etcd-2",)
    assert cluster.variables["etcd_client_addresses"] == ""
