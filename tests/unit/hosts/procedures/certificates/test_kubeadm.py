"""A kubeadm node's certificates, from the facts to the installed files. openssl really runs, in a temporary directory."""

import shutil
import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

from lab import pki
from requorum.api import operations
from requorum.common.problems import Problem
from requorum.etcd.tls.certificates import has_issued, names_in
from requorum.hosts.diagnosis.preflight import certificate_expiry
from requorum.hosts.diagnosis.preflight.certificates import CertificateOrder, certificate_orders
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.procedures.certificates.changes import signed_path
from requorum.hosts.procedures.certificates.rules import add_renewals, describe_not_renewed
from tests.unit.builders import inventory, machine, name, recovery_marker
from tests.unit.cluster_pki import ROOT, make_leaf
from tests.unit.hosts.procedures.certificates.kubeadm_node import PKI, SETTINGS, Node
from tests.unit.made_certificates import encoded

pytestmark = pytest.mark.always


@pytest.fixture
def signer(tmp_path: Path) -> Node:
    node = Node(root=tmp_path / "signer")
    pki.make_ca(node.path(f"{PKI}/etcd"))
    return node


@pytest.fixture
def joiner(tmp_path: Path) -> Node:
    node = Node(root=tmp_path / "joiner", n=2)
    node.path(KUBEADM.parked_directory).mkdir(parents=True)
    node.path(f"{KUBEADM.parked_directory}/kube-apiserver.yaml").touch()
    return node


def orders(signer: HostFacts, joiner: HostFacts, *renewed: str) -> list[CertificateOrder]:
    reached = {f.name: f for f in (signer, joiner)}
    usual = certificate_orders(inventory(), reached, signer.name, [joiner.name], {})
    return list(add_renewals(usual, reached, renewed, {}).values())


def check_client_certificates(host: HostFacts, days: int) -> list[Problem]:
    return certificate_expiry.check_client_certificates(host, days, host.machine.time)


def issue(signer: Node, joiner: Node, *renewed: str) -> CertificateOrder:
    authority, before = signer.facts, joiner.facts
    (order,) = orders(authority, before, *renewed)
    assert not order.problems
    joiner.apply(operations.certificates.request(before, order))
    requested = joiner.facts
    signer.apply(operations.certificates.sign(authority, requested, order))
    signed = {kind: signer.path(signed_path(requested.issuing.request(kind))).read_text() for kind in order.kinds}
    joiner.apply(operations.certificates.deliver(before, order, signed))
    joiner.apply(operations.certificates.install(before, order, recovery_marker().recovery))
    return order


def test_a_node_without_any_file_gets_kubeadms_certificates(signer: Node, joiner: Node) -> None:
    ca_files = sorted(signer.path(f"{PKI}/etcd").iterdir())
    issue(signer, joiner)
    after = joiner.facts
    assert after.certificates.problems(after.conf, after.machine.time) == check_client_certificates(after, 30) == []
    assert orders(signer.facts, after) == []
    client, both = [ExtendedKeyUsageOID.CLIENT_AUTH], [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    names = {"m2", "localhost", "10.0.0.12", "127.0.0.1", "::1"}
    for stem, subject, usages, san in (
        ("etcd/server", "m2", both, names),
        ("etcd/peer", "m2", both, names),
        ("etcd/healthcheck-client", "kube-etcd-healthcheck-client", client, set()),
        ("apiserver-etcd-client", "kube-apiserver-etcd-client", client, set()),
    ):
        leaf = joiner.leaf(stem)
        assert (leaf.subject.rfc4514_string(), names_in(leaf)) == (f"CN={subject}", san)
        assert list(leaf.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value) == usages
        assert leaf.not_valid_before_utc < datetime.now(UTC) - timedelta(minutes=4)
        assert has_issued(signer.leaf("etcd/ca"), leaf)
    assert not joiner.path(f"{PKI}/etcd/ca.key").exists()
    assert sorted(signer.path(f"{PKI}/etcd").iterdir()) == ca_files
    assert not any("PRIVATE" in script for script in (*signer.asked, *joiner.asked))

    expiring = check_client_certificates(after, 366)
    assert [problem.code for problem in expiring] == ["certificate-expiring"] * 2
    assert expiring[1].remedy.endswith("kubeadm certs renew apiserver-etcd-client")
    later = replace(after, machine=machine(2, clock=time.time() + 400 * 86400))
    assert {problem.code for problem in check_client_certificates(later, 30)} == {"certificate-expired"}

    joiner.apply(operations.certificates.roll_back(after))
    assert [path for path in joiner.path(PKI).rglob("*") if path.is_file()] == []


def test_only_what_is_missing_is_issued(signer: Node, joiner: Node) -> None:
    issue(signer, joiner)
    joiner.apply(operations.certificates.remove_requests(joiner.facts))
    peer = joiner.leaf("etcd/peer")
    joiner.path(f"{PKI}/apiserver-etcd-client.key").unlink()
    assert [problem.code for problem in check_client_certificates(joiner.facts, 30)] == ["certificate-unreadable"]
    assert issue(signer, joiner).kinds == ("apiserver-etcd-client",)
    assert (joiner.leaf("etcd/peer"), check_client_certificates(joiner.facts, 30)) == (peer, [])
    joiner.path(f"{PKI}/etcd/ca.crt").unlink()
    assert [path for path, _ in orders(signer.facts, joiner.facts)[0].trusted] == [f"{PKI}/etcd/ca.crt"]


def test_a_shared_certificate_is_replaced_with_its_names_and_mode(
    signer: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    for key in ("CERT", "KEY"):
        monkeypatch.setitem(SETTINGS, f"ETCD_{key}_FILE", SETTINGS[f"ETCD_PEER_{key}_FILE"])
    folder = signer.path(f"{PKI}/etcd")
    pki.make_certificate(folder, folder / "peer", 5, "root", "DNS:*.db.example.com", "serverAuth,clientAuth")
    (folder / "ca.key").rename(folder / "ca-key.pem")
    (folder / "peer.key").chmod(0o640)
    issue(signer, signer, name(0))
    after, leaf = signer.facts, signer.leaf("etcd/peer")
    assert after.certificates.problems(after.conf, after.machine.time) == []
    assert (leaf.subject.rfc4514_string(), "*.db.example.com" in names_in(leaf)) == ("CN=root", True)
    assert (folder / "peer.key").stat().st_mode & 0o777 == 0o640


def test_a_node_without_an_api_server_needs_no_certificate_for_one(signer: Node, joiner: Node) -> None:
    shutil.rmtree(joiner.path(KUBEADM.parked_directory))
    assert orders(signer.facts, joiner.facts)[0].kinds == ("server", "peer", "healthcheck-client")


def test_refusals(signer: Node, joiner: Node, tmp_path: Path) -> None:
    def refusal(host: HostFacts) -> str:
        (problem,) = orders(signer.facts, host)[0].problems
        assert problem.host == name(2)
        return f"{problem.code}: {problem.summary}"

    host = joiner.facts
    without = replace(host, ca=replace(host.ca, has_openssl=False))
    assert refusal(without).startswith("openssl-missing")
    pki.make_ca(tmp_path / "other")
    shutil.copy(tmp_path / "other/ca.key", signer.path(f"{PKI}/etcd/ca.key"))
    assert f"is not the certificate of {PKI}/etcd/ca.key" in refusal(host)
    signer.path(f"{PKI}/etcd/ca.key").unlink()
    assert f"No reachable host has the CA's key, {PKI}/etcd/ca.key" in refusal(host)


def test_the_other_certificates_and_the_kubeconfigs_are_named(joiner: Node) -> None:
    ending, lasting = (make_leaf(ROOT, ["node"], days) for days in (10, 300))
    joiner.path(PKI).mkdir(parents=True)
    joiner.path(f"{PKI}/apiserver.crt").write_text(ending.pem + ending.key_pem)
    joiner.path(f"{PKI}/front-proxy-client.crt").write_text(lasting.pem)
    for file, users in {"scheduler.conf": [ending], "admin.conf": [ending, lasting]}.items():
        lines = [f"- user:\n    client-certificate-data: {encoded(user.pem.encode())}\n" for user in users]
        joiner.path(f"/etc/kubernetes/{file}").write_text("".join(lines))
    host = joiner.facts
    assert not any(b"PRIVATE" in pem for _, pem in host.ca.kubeadm.others)
    (problem,) = [found for found in certificate_expiry.check_expiry(host, 30) if found.code == "certificate-expiring"]
    assert f"in {PKI}/apiserver.crt, /etc/kubernetes/scheduler.conf. " in problem.summary
    (task,) = describe_not_renewed(host, 30, {})
    renew, restart, copy = (line for line in problem.remedy.splitlines() if line.startswith("  "))
    assert renew.startswith("  for name in apiserver front-proxy-client admin.conf scheduler.conf; do kubeadm ")
    assert "kube-apiserver|kube-controller-manager|kube-scheduler" in restart
    assert "--nslist net" in restart, "the control planes of other clusters may run on the node"
    assert "~/.kube/config" in copy
    assert task.endswith(problem.remedy)
    assert describe_not_renewed(host, 5, {}) == []
