"""The last committed renewal of a Kubernetes lease tells when a WAL was last up to date."""

from unittest.mock import Mock

from requorum.etcd.storage.bootstrap import BootstrapDetector
from requorum.etcd.storage.protobuf import encode, encode_field
from requorum.offline.salvage.inspection.member import Database, Inspection
from tests.unit.offline.salvage.rescue_files import wal

KEY = b"/registry/leases/kube-system/kube-scheduler"


def renewal(seconds: int, prefix: bytes = b"k8s\0") -> bytes:
    spec = encode(b"holder", 15, encode(1), encode(seconds, 500))
    value = prefix + encode(encode(b"coordination.k8s.io/v1", b"Lease"), encode(encode(b"kube-scheduler"), spec))
    return encode_field(6, encode(encode_field(3, KEY), encode_field(2, encode(KEY, value))))


def test_only_a_committed_and_readable_renewal_of_the_last_term_counts() -> None:
    detector = BootstrapDetector()
    entries = [renewal(1000), renewal(1002), renewal(1004, b"k8s:enc:"), b"\xff" + KEY, renewal(9000)]
    for index, data in enumerate(entries, start=1):
        detector.visit(index, 2, 0, data)
    assert detector.renewals.find_last(2, commit=5) == 9000
    assert detector.renewals.find_last(2, commit=4) == 1002
    assert detector.renewals.find_last(3, commit=5) is None


def test_an_inspected_member_has_its_last_renewal() -> None:
    member = Inspection(Mock(), Database(), stretches=(wal(renewal(1000), renewal(1002), b""),))
    assert member.renewed_at == 1002
