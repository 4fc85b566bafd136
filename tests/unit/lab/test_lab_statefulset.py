"""The lab's StatefulSets, as far as they need no running host."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from lab import Lab, LabError, Spec, cli, kubeadm, prebuilt, wait, workloads
from lab.state import Record
from lab.statefulset import PASSWORD, Namespace, Options, bitnami


@pytest.fixture(autouse=True)
def _state_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REQUORUM_LAB_STATE", str(tmp_path))


def record_of(**fields: Any) -> Record:
    spec = Spec(topology="statefulset", **fields)
    spec.validate()
    return Record(spec, 254, "/rootfs-trixie-0123")


def test_the_second_node_joins_without_a_control_plane() -> None:
    record = record_of(members=5, nodes=1)
    assert [node.short for node in record.kubelets] == ["cp-0", "node-0"]
    assert "controlPlane" not in kubeadm.join_config(record, record.workers[0], "token", "key")[0]


def test_the_cached_cluster_depends_on_the_nodes_and_not_on_the_members(monkeypatch: pytest.MonkeyPatch) -> None:
    usual = prebuilt.path_of(record_of())
    assert prebuilt.path_of(record_of(members=5)) == usual
    assert prebuilt.path_of(record_of(nodes=1)) != usual
    monkeypatch.setattr(workloads, "VOLUMES", "/srv/elsewhere")
    assert prebuilt.path_of(record_of()) != usual


def test_pods_have_routes_only_to_the_lab() -> None:
    record = record_of(nodes=1)
    network = json.loads(workloads.render_files(record, record.workers[0])["/etc/cni/net.d/10-pods.conflist"])
    routes = network["plugins"][0]["ipam"]["routes"]
    assert [route["dst"] for route in routes] == ["10.96.0.10/32", "10.213.254.1/32", "10.214.254.0/24"]


@pytest.mark.parametrize(
    "command",
    ["break --hosts cp-0 --how dead", "heal", "save x", "restore x", "write x", "compare", "boot cp-0 --wipe"],
)
def test_commands_for_etcd_hosts_are_refused(command: str, capsys: pytest.CaptureFixture[str]) -> None:
    record_of().save()
    assert cli.main(command.split()) == 1
    assert "runs it in a StatefulSet" in capsys.readouterr().err


def test_a_namespace_needs_the_topology() -> None:
    with pytest.raises(LabError, match="--topology statefulset"):
        Namespace(Lab(Record(Spec(topology="kubeadm"), 254, "/root")), "trial")


@pytest.mark.parametrize("fields", [{"flavour": "bitnami"}, {"nodes": ("cp-0",)}])
def test_impossible_options_are_refused(fields: dict[str, Any]) -> None:
    with pytest.raises(LabError, match=next(iter(fields))):
        Options(**fields)


@pytest.mark.parametrize(
    ("flavour", "members", "has_hook"), [("bitnami-old", 3, True), ("bitnami-old", 1, False), ("bitnami-new", 3, False)]
)
def test_only_an_old_member_with_peers_removes_itself(flavour: str, members: int, has_hook: bool) -> None:
    manifest = bitnami.render(Options(members, flavour), "image", "trial")
    assert ("lifecycle" in manifest.container) == has_hook


@pytest.mark.parametrize("flavour", ["bitnami-old", "bitnami-new"])
def test_variables_are_defined_once_and_before_their_use(flavour: str) -> None:
    manifest = bitnami.render(Options(flavour=flavour, password=True), "image", "trial")
    defined = set()
    for variable in manifest.container["env"]:
        assert variable["name"] not in defined
        assert set(re.findall(r"\$\((\w+)\)", variable.get("value", ""))) <= defined
        defined.add(variable["name"])
    assert PASSWORD not in json.dumps(manifest.statefulset)


def test_a_timeout_reports_the_last_error() -> None:
    def attempt() -> None:
        raise LabError("etcd-1 is not Ready")

    with pytest.raises(LabError, match="until it is whole: etcd-1 is not Ready"):
        wait.until_passes(attempt, "it is whole", within=0)
