"""A node has a new address, and the files of its control plane still have the old one."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.clients.kubernetes import facts, operations
from requorum.hosts.clients.kubernetes.facts import API, COMPONENTS, ControlPlaneHost
from requorum.hosts.clients.kubernetes.old_address import check_address, find_old_address
from requorum.hosts.clients.kubernetes.platform import KubernetesPlatform
from requorum.hosts.facts.client_host import with_clients
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.network.addresses import Move
from tests.unit.builders import healthy, name, names
from tests.unit.hosts.clients.kubernetes.hosts import LOOPBACK, FakeHost, manifest_text
from tests.unit.hosts.clients.kubernetes.planned_steps import Plan, stacked
from tests.unit.local_shell import stand_in
from tests.unit.made_certificates import certificate

OLD, NEW = "10.0.0.1", "10.0.0.10"
ANNOTATION = f"kubeadm.kubernetes.io/etcd.advertise-client-urls: https://{OLD}:2379\n"


def write_files(node: FakeHost, *flags: str) -> None:
    # The fake host rewrites its own directory in any output, which would spoil the manifest's checksum.
    directory = f"{node.root.parent}/./{node.root.name}"
    flags = (f"--advertise-address={OLD}", f"--tls-cert-file={directory}/pki/apiserver.crt", *flags)
    node.write(f"manifests/{API}.yaml", manifest_text(LOOPBACK, flags=flags))
    node.write("manifests/etcd.yaml", ANNOTATION)
    node.write("scheduler.conf", f"    server: https://{OLD}:6443\n")
    node.write("kubelet.conf", f"    server: https://{OLD}00:6443\n")
    node.write("pki/apiserver.crt", certificate("leaf", names=[OLD, "api.example.com"]).decode())
    node.write("pki/apiserver.key", "")
    node.write("pki/ca.key", "")


def survey(node: FakeHost, evidence: str = "move") -> HostFacts:
    host = healthy(0)
    state = facts.parse(node.run(facts.COMMAND, seconds=30).stdout)
    assert state is not None
    host = replace(host, machine=replace(host.machine, addresses=(NEW,)))
    if evidence == "move":
        host = replace(host, move=Move((OLD,), NEW, host.conf))
    if evidence == "annotation":
        host = replace(host, conf=replace(host.conf, texts={host.conf.path: f"{host.conf.text}# {ANNOTATION}"}))
    return with_clients(host, replace(state, is_client=True, missing=(), expired=()))


@pytest.mark.parametrize("evidence", ["move", "annotation"])
def test_old_address_is_found_before_and_after_etcd_has_moved(node: FakeHost, evidence: str) -> None:
    write_files(node)
    address = find_old_address(survey(node, evidence))
    assert address is not None
    assert (address.old, address.new) == (OLD, NEW)
    assert [Path(path).name for path in address.files] == [f"{API}.yaml", "scheduler.conf"]


def test_address_behind_nat_is_not_an_old_one(node: FakeHost) -> None:
    write_files(node)
    assert find_old_address(survey(node, evidence="")) is None


def test_run_announces_it_and_verifies_only_the_other_hosts(node: FakeHost, tmp_path: Path) -> None:
    write_files(node)
    plan = Plan(tmp_path, (survey(node, "annotation"), stacked(healthy(1)), stacked(healthy(2))))
    platform = KubernetesPlatform(frozenset())
    assert plan.plane.verifier(plan.plane.hosts).hosts == [*names(1, 2)]
    assert plan.plane.problems(name(0)) == plan.plane.notes(name(0)) == []
    assert [problem.code for problem in plan.plane.obstacles(name(0))] == ["kubernetes-old-address"]
    assert any(OLD in text for _, text in platform.planned_changes(plan.run))
    assert any(OLD in remark for remark in platform.remarks(plan.run))
    assert any("kubeadm init phase certs apiserver" in task for task in platform.manual_tasks(plan.run))


@pytest.mark.parametrize(("flags", "can_run"), [((), True), ((f"--bind-address={OLD}",), False)])
def test_start_does_not_wait_for_an_api_server_that_cannot_bind(node: FakeHost, flags, can_run: bool) -> None:
    write_files(node, *flags)
    host = survey(node)
    host = with_clients(host, ControlPlaneHost.of(host).stopped(COMPONENTS))
    assert (node.run(operations.start(host, [])[-1].test(), seconds=30).exit != 0) == can_run


@pytest.mark.parametrize("has_ca_key", [True, False])
def test_printed_commands_replace_the_address_and_keep_the_other_names(node: FakeHost, has_ca_key: bool) -> None:
    write_files(node)
    if not has_ca_key:
        node.path("pki/ca.key").unlink()
    stand_in(node.root / "tools", "kubeadm", f'echo "$*" >> {node.root}/kubeadm.log')
    stand_in(node.root / "tools", "pidof", "exit 1")
    [problem] = check_address(survey(node, "annotation"))
    commands = [line for line in problem.remedy.splitlines() if line.startswith(" ")]
    assert node.run("\n".join(["set -e", *commands]), seconds=30).exit == 0

    assert find_old_address(survey(node, "annotation")) is None
    assert node.path("kubelet.conf").read_text() == f"    server: https://{OLD}00:6443\n"
    assert f"https://{NEW}:2379" in node.path("manifests/etcd.yaml").read_text()
    assert (len(node.files("manifests")), node.kubelet_restarts) == (4, ["restart"])
    assert node.path("pki/apiserver.crt").exists() != has_ca_key
    if has_ca_key:
        assert f"address={NEW} --apiserver-cert-extra-sans=api.example.com\n" in node.path("kubeadm.log").read_text()
