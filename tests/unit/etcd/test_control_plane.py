"""What a WAL shows about users' writes to a new Kubernetes cluster, and about votes without data."""

import json

import pytest

from requorum.etcd.storage.data_dir import DataDir, inspect_data
from tests.unit.builders import data
from tests.unit.etcd.request_writer import a_put, compaction, deletion, framed, grant, put, request, txn
from tests.unit.etcd.wal_writer import FIRST, Writer

ENCRYPTED = b"k8s:enc:aescbc:v1:key1:\x80\x81"


def protobuf(*managers: str) -> bytes:
    metadata = framed(1, b"name") + b"".join(framed(17, framed(1, manager.encode())) for manager in managers)
    return b"k8s\0" + framed(1, framed(1, b"v1")) + framed(2, framed(1, metadata))


def as_json(*managers: str) -> bytes:
    return json.dumps({"metadata": {"managedFields": [{"manager": manager} for manager in managers]}}).encode()


def write(key: str, value: bytes) -> bytes:
    return txn([], [framed(2, a_put(key.encode(), value))])


OWN = (
    b"",
    grant(1),
    write("/registry/masterleases/192.0.2.10", protobuf()),
    write("/registry/namespaces/default", protobuf("kube-apiserver")),
    write("/registry/apiregistration.k8s.io/apiservices/v1.apps", as_json("kube-apiserver")),
    write("/registry/minions/cp-1", protobuf("kubelet", "kube-controller-manager")),
    write("/registry/serviceaccounts/kube-system/job-controller", protobuf()),
    write("/registry/configmaps/default/kube-root-ca.crt", ENCRYPTED),
    write("/registry/leases/kube-system/some-operator", protobuf("operator")),
    write("compact_rev_key", b"5"),
    compaction(5),
    deletion(b"/registry/pods/kube-system/etcd-cp-1"),
)


def inspected(*entries: bytes, first: int = 1, is_restored: bool = False, revision: int = 2) -> DataDir:
    wal = Writer()
    if first > 1:
        wal.snapshot(first - 1, 2)
        wal.state(2, first - 1)
    for index, entry in enumerate(entries, start=first):
        wal.entry(index, min(index, 2), entry)
        if is_restored and index == 1:
            wal.snapshot(1, 1)
    wal.state(2, first + len(entries) - 1)
    found = inspect_data([(FIRST, wal.content + bytes(4096))], data(0, consistent=first, revision=revision).db)
    assert not found.error
    return found


def test_control_plane_alone_is_bare() -> None:
    assert (inspected(*OWN).is_bare_control_plane, inspected(*OWN).user_keys) == (True, ())


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("/registry/configmaps/default/app", protobuf("kubectl-create")),
        ("/registry/configmaps/kube-system/kubeadm-config", protobuf("kubeadm")),
        ("/registry/minions/cp-1", protobuf("kubelet", "kubectl-label")),
        ("/registry/serviceaccounts/default/default", protobuf("kubectl-patch")),
        ("/registry/serviceaccounts/default/deployer", protobuf()),
        ("/registry/secrets/default/password", ENCRYPTED),
        ("/registry/example.com/widgets/one", as_json("helm")),
        ("/registry/configmaps/default/torn", b"k8s\0\x12\x7f"),
        ("/calico/ipam", b"[1]"),
    ],
)
def test_one_other_write_is_a_users(key: str, value: bytes) -> None:
    found = inspected(*OWN, write(key, value), *OWN)
    assert (found.is_bare_control_plane, found.user_keys) == (False, (key,))


@pytest.mark.parametrize("entry", [put(b"plain"), request(1100, framed(1, b"root")), request(77, b"x")])
def test_other_requests_are_a_users(entry: bytes) -> None:
    assert not inspected(*OWN, entry).is_bare_control_plane


def test_no_conclusion_without_the_whole_wal_or_without_kubernetes() -> None:
    assert not inspected(*OWN, first=50).is_bare_control_plane
    assert not inspected(b"", grant(1)).is_bare_control_plane


def test_an_idle_cluster_on_restored_data_is_not_bare() -> None:
    assert not inspected(*OWN, is_restored=True).is_bare_control_plane
    assert not inspected(*OWN, revision=500).is_bare_control_plane


def test_only_a_vote_before_any_entry_or_snapshot_counts() -> None:
    emptied, joined, caught_up = Writer(), Writer(), Writer()
    emptied.snapshot(0, 0)
    emptied.state(3, 0)
    emptied.entry(1, 1)
    emptied.state(4, 1)
    joined.entry(1, 1)
    joined.state(3, 0)
    caught_up.snapshot(50, 2)
    caught_up.state(3, 50)
    assert [wal.log().empty_vote_term for wal in (emptied, joined, caught_up)] == [3, 0, 0]
