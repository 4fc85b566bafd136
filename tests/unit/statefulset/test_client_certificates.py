"""Which expired client certificates a StatefulSet's check names."""

from pathlib import Path

from requorum.inventory import EtcdAuth
from requorum.statefulset.access.pod_files import list_expired_clients
from requorum.statefulset.access.shell import PodShell
from tests.unit.hosts.procedures.certificates.dates import LONG_AGO
from tests.unit.made_certificates import certificate
from tests.unit.statefulset.builders import serving
from tests.unit.statefulset.tls_pods import surveyed_certificates, with_tls


def test_those_in_the_secret_and_the_inventorys_are_named(shell: PodShell, tmp_path: Path) -> None:
    statefulset = with_tls(tmp_path)
    own = surveyed_certificates(shell, statefulset)["etcd-0"]
    pod = serving(0, statefulset).pod
    assert list_expired_clients(shell.kubectl, pod, own, None) == []

    login = tmp_path / "work/login"
    for path in (tmp_path / "client.crt", login):
        path.write_bytes(certificate("leaf", begins=LONG_AGO))
    (tmp_path / "foreign.crt").write_bytes(certificate("leaf", "other", begins=LONG_AGO))
    [note] = list_expired_clients(shell.kubectl, pod, own, EtcdAuth(cert=str(login), key="key"))
    assert f"in use: {tmp_path}/client.crt, {login}. " in note
