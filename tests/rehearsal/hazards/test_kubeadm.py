"""Emptied kubeadm nodes that boot again, and a node without certificates."""

import tarfile

import pytest

from lab import Lab, kubernetes, wait
from lab.api_writer import as_objects
from requorum.etcd.bump import MARGIN
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.kubeadm_clusters import (
    VERSION,
    api_load,
    assert_control_plane,
    create,
    isolate,
    resume_watch,
)
from tests.rehearsal.helpers.runbook_runs import Done, assert_outcome, run
from tests.rehearsal.helpers.surroundings import OPTIONAL_PROGRAMS, uninstall
from tests.stored_keys import keys_at

FIRST, SECOND, LAST = "cp-0", "cp-1", "cp-2"
PKI = "/etc/kubernetes/pki"


@pytest.fixture
def lab(labs: Labs) -> Lab:
    return labs(topology="kubeadm", kubernetes=VERSION)


def _bootstrap_first(lab: Lab) -> None:
    """Boot the first node emptied. The survivor is kept from it meanwhile, or it could win that node's first election."""
    route = f"blackhole {lab.host(FIRST).address}"
    lab.run(SECOND, f"ip route add {route}")
    lab.boot(FIRST, wipe=True)
    kubernetes.wait_ready(lab, [FIRST])
    lab.run(SECOND, f"ip route del {route}")


def _wait_for_crash(lab: Lab, host: str) -> None:
    member = lab.data_directory(host) / "member"
    wait.until((member / "snap/db").exists, f"etcd has tried to start on {host}", 60)
    assert not (member / "wal").exists()


def _backed_up_keys(done: Done, host: str) -> set[bytes]:
    with tarfile.open(done.copies / f"{host}.example.com-data.tar.gz") as packed:
        database = packed.extractfile(next(name for name in packed.getnames() if name.endswith("snap/db")))
        assert database is not None
        return set(keys_at(database.read()))


def test_second_node_survives_and_the_first_bootstraps_a_cluster(lab: Lab) -> None:
    """The nodes lack openssl, so curl tests the peer port. It must not accept the HTTP/2 that the port offers."""
    lab.run(LAST, "curl --version | grep -w HTTP2")
    objects = create(lab, SECOND, "before")
    lab.power_off(FIRST, LAST)
    _bootstrap_first(lab)
    lab.boot(LAST, wipe=True)
    _wait_for_crash(lab, LAST)
    for host in (FIRST, SECOND, LAST):
        uninstall(lab, host, OPTIONAL_PROGRAMS)
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert done.summary["survivor"] == lab.host(SECOND).name
    assert done.summary["writable_at"]
    assert_control_plane(lab, objects)
    assert create(lab, SECOND, "after", 1)["after-0"][1] > MARGIN
    keys = _backed_up_keys(done, FIRST)
    assert b"/registry/namespaces/kube-system" in keys
    assert b"/registry/configmaps/kube-system/kubeadm-config" not in keys


def test_first_node_survives_behind_and_the_last_restores_the_quorum(lab: Lab) -> None:
    objects = create(lab, FIRST, "before")
    isolate(lab, FIRST)
    lab.wait_healthy([SECOND, LAST])
    lost = create(lab, SECOND, "lost")
    lab.power_off(SECOND, LAST)
    lab.boot(SECOND, LAST, wipe=True)
    lab.wait_healthy([FIRST, LAST])
    kubernetes.wait_ready(lab, [FIRST])
    with api_load(lab) as writes:
        writes.wait_for(20)
        refusal = run(lab)
        assert_outcome(refusal, exit=6, outcome="refused", verdict="unproven", problems=["force-not-requested"])
        done = run(lab, "--survivor", lab.host(FIRST).name)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert_control_plane(lab, objects | as_objects(writes.acknowledged), lost)
    assert create(lab, FIRST, "after", 1)["after-0"][1] > MARGIN
    assert resume_watch(lab, lab.host(FIRST), max(version for _, version in lost.values())) == [("ERROR", 410)]


def test_node_without_certificates_gets_them_from_the_etcd_ca(lab: Lab) -> None:
    def describe(stem: str) -> list[str]:
        fields = "-subject -issuer -ext keyUsage,extendedKeyUsage,basicConstraints,subjectAltName"
        return sorted(
            lab.run(SECOND, f"openssl x509 -noout {fields} -in {PKI}/{stem}.crt").stdout.replace(",", " ").split()
        )

    stems = ("etcd/server", "etcd/peer", "etcd/healthcheck-client", "apiserver-etcd-client")
    by_kubeadm, objects = [describe(stem) for stem in stems], create(lab, FIRST, "before")
    lab.run(SECOND, f"rm -r {PKI}/etcd {PKI}/apiserver-etcd-client.* && sync")
    lab.break_hosts([SECOND], "destroyed")
    lab.wait_healthy([FIRST, LAST])
    assert_outcome(run(lab), exit=0, outcome="recovered", verdict="degraded")
    assert [describe(stem) for stem in stems] == by_kubeadm
    assert lab.run(SECOND, f"test -e {PKI}/etcd/ca.key", check=False).returncode == 1
    assert_control_plane(lab, objects)
