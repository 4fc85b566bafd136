"""The survey command and the changes, under bash on a fake host."""

import json
import os
from datetime import UTC, datetime, timedelta

import pytest

from requorum.hosts.clients.kubernetes import facts
from requorum.hosts.clients.kubernetes.changes import (
    EditServers,
    ReleaseLeases,
    RestoreManifests,
    StartComponents,
    StopComponents,
)
from requorum.hosts.clients.kubernetes.facts import API, COMPONENTS
from requorum.hosts.clients.openshift.facts import COMMAND as OPENSHIFT
from requorum.hosts.clients.openshift.platform import OpenShiftPlatform
from requorum.remote.recording import recorded_output
from requorum.run.change import ChangeFailedError
from tests.unit.hosts.clients.kubernetes.hosts import LOOPBACK, FakeHost, manifest_text
from tests.unit.local_shell import stand_in

PARKED, SCHEDULER = "manifests-stopped-requorum", "kube-scheduler"
FILES = [f"{one}.yaml" for one in COMPONENTS]


def read(node: FakeHost, command: str = facts.COMMAND) -> facts.ControlPlaneHost:
    found = facts.parse(node.run(command, seconds=30).stdout)
    assert found is not None
    return found


@pytest.mark.parametrize(
    ("member", "command", "in_use"),
    [
        ("https://10.0.0.10:2379", facts.COMMAND, True),
        ("https://10.0.0.10:2479", facts.COMMAND, False),
        ("", facts.COMMAND, False),
        ("", facts.LISTED_COMMAND, True),
    ],
    ids=["stacked", "a second etcd", "under nodes", "under masters"],
)
def test_which_api_servers_are_clients(node: FakeHost, member: str, command: str, in_use: bool) -> None:
    node.variables = {"etcd_client_urls": member}
    assert read(node, command).in_use == in_use


def test_survey_finds_copies_and_records_no_flag(node: FakeHost) -> None:
    node.write(f"manifests/{API}.yaml", manifest_text(LOOPBACK, flags=("--token=hunter2",)))
    for name in ("manifests/api.yaml.bak", "manifests/.hidden.bak"):
        node.write(name, manifest_text(LOOPBACK))
    node.write("manifests/proxy.yaml", f"metadata:\n  name: {API}-proxy\n")
    node.path("admin.conf").unlink()
    found = read(node)
    assert found.copies == ("/etc/kubernetes/manifests/api.yaml.bak",)
    assert "/etc/kubernetes/admin.conf" in found.missing
    assert "hunter2" not in recorded_output(facts.COMMAND, node.run(facts.COMMAND, seconds=30).stdout)


def test_kubernetes_master_is_no_openshift_master(node: FakeHost) -> None:
    result = node.run(OPENSHIFT.replace("/etc/origin", "/etc/kubernetes/origin"), seconds=30)
    assert (result.exit, OpenShiftPlatform(frozenset()).parse(result.stdout, None)) == (0, None)


def test_stop_and_restore(node: FakeHost) -> None:
    server, other = node.start(API), node.start("kube-controller-managers")
    before = read(node)
    assert before.running == (API,)
    stop, restore = StopComponents("a", COMPONENTS, grace=1), RestoreManifests("a", COMPONENTS)

    assert stop.do(node)
    assert (server.wait(5), other.poll()) == (-9, None)
    assert (node.files("manifests"), node.files(PARKED), node.kubelet_restarts) == ([], FILES, ["try-restart"])
    stopped = read(node)
    assert (stopped.pending_restarts, stopped.active, stopped.config) == (COMPONENTS, (), before.config)
    assert not stop.do(node)

    assert restore.do(node)
    assert (node.files("manifests"), node.path(PARKED).exists()) == (FILES, False)
    assert not restore.do(node)


def test_manifest_written_since_the_stop_is_kept(node: FakeHost) -> None:
    StopComponents("a", (API,)).do(node)
    node.write(f"manifests/{API}.yaml", manifest_text("https://new.example.com:2379"))
    RestoreManifests("a", (API,)).do(node)
    found = read(node)
    assert (found.config.urls, found.pending_restarts) == (("https://new.example.com:2379",), ())
    assert node.files(PARKED) == [f"{API}.yaml.replaced"]


def test_edit_shows_only_the_endpoints() -> None:
    old, new = (manifest_text(url, flags=("--token=hunter2",)) for url in (LOOPBACK, "https://a:2379"))
    shown = EditServers("a", "/api.yaml", new, old).describe()
    assert shown == "set --etcd-servers=https://a:2379 in /api.yaml"


def test_start_restarts_the_kubelet_only_for_a_missing_process(node: FakeHost) -> None:
    node.start(API)
    assert not StartComponents("a", (API,)).do(node)
    assert node.kubelet_restarts == []
    stand_in(node.root / "tools", "systemctl", '[ "$1" != restart ] || echo "Unit is masked." >&2; exit 1')
    with pytest.raises(ChangeFailedError, match=f"(?s)masked.*found: {SCHEDULER} has no process"):
        StartComponents("a", (API, SCHEDULER)).do(node)


@pytest.mark.parametrize(
    ("holder", "age", "runs", "is_released"),
    [("own", 60, True, True), ("other", 60, True, False), ("own", 3, True, False), ("own", 60, False, False)],
    ids=["abandoned", "of another host", "just renewed", "no successor"],
)
def test_lease_is_released_only_if_its_holder_has_ended(
    node: FakeHost, holder: str, age: int, runs: bool, is_released: bool
) -> None:
    renewed = f"{datetime.now(UTC) - timedelta(seconds=age):%Y-%m-%dT%H:%M:%S.%fZ}"
    identity = f"{os.uname().nodename if holder == 'own' else 'other'}_1234"
    lease = {"metadata": {"resourceVersion": "77"}, "spec": {"holderIdentity": identity, "renewTime": renewed}}
    node.write("lease", json.dumps(lease, separators=(",", ":")))
    patch = f'printf %s "${{@: -1}}" > {node.path("lease")}'
    stand_in(node.root / "tools", "curl", f'[[ $* != *PATCH* ]] || {patch}\ncat {node.path("lease")}; printf "\\n200"')
    if runs:
        node.start(SCHEDULER)
    assert ReleaseLeases("a", (SCHEDULER,), "127.0.0.1", 6443).do(node) == is_released
    released = {"metadata": {"resourceVersion": "77"}, "spec": {"holderIdentity": ""}}
    assert json.loads(node.path("lease").read_text()) == (released if is_released else lease)
