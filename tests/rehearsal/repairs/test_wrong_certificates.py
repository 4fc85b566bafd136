"""Expired or wrong certificates are replaced: beside a quorum, in one that cannot be queried, and without one."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key

from lab import Lab, pki, wait
from lab.load import Load, numbered_writes
from requorum.etcd.tls.certificates import names_in
from requorum.etcd.tls.pem import is_valid
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import put, reissue_certificates, stop
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.kubeadm_clusters import VERSION, assert_control_plane, create
from tests.rehearsal.helpers.quotas import assert_repaired
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
)

ALL = ("etcd-0", "etcd-1", "etcd-2")
PAST = timedelta(days=-1)


@contextmanager
def writing(lab: Lab, hosts: Sequence[str]) -> Iterator[Load]:
    """Keep writing over connections that are opened now, and require that no write fails."""
    with Load([numbered_writes(lab, hosts, "/rehearsal/", timeout=30)], pause=0.05, warm_up=len(hosts)) as load:
        yield load
    assert load.failed == []


def on_all(lab: Lab, script: str) -> list[str]:
    return [lab.run(host, script).stdout for host in lab.hosts]


def certificate(lab: Lab, host: str, path: str) -> x509.Certificate:
    return x509.load_pem_x509_certificate(lab.run(host, f"cat {path}").stdout.encode())


def test_running_members_keep_their_quorum_and_their_processes(lab3: Lab) -> None:
    processes = on_all(lab3, "systemctl show etcd -p MainPID")
    with writing(lab3, ALL) as load:
        for host in ALL:
            reissue_certificates(lab3, host, ends=PAST)
        assert_outcome(run(lab3, "--plan"), exit=0, outcome="plan", verdict="restartable")
        kill(lab3, after=At(step="replace_certificates", change="SignRequest"))
        assert_repaired(run(lab3), "restartable", "replace_certificates", "save_late_snapshot")
    assert on_all(lab3, "systemctl show etcd -p MainPID") == processes
    assert_cluster_complete(lab3, load.writes)
    assert left_behind(lab3) == []


def test_kubeadm_with_the_api_servers_certificate(labs: Labs) -> None:
    """One node's etcd and API server restart with the expired certificates, and the others keep running."""
    lab, pki = labs(topology="kubeadm", kubernetes=VERSION), "/etc/kubernetes/pki"
    objects, now = create(lab, "cp-0", "before"), datetime.now(UTC)
    key = load_pem_private_key(lab.run("cp-0", f"cat {pki}/etcd/ca.key").stdout.encode(), None)
    assert isinstance(key, RSAPrivateKey)
    stems = ("etcd/server", "etcd/peer", "etcd/healthcheck-client", "apiserver-etcd-client")
    places = [(host.short, f"{pki}/{stem}.crt") for host in lab.hosts for stem in stems]
    originals = {place: certificate(lab, *place) for place in places}
    for (host, path), old in originals.items():
        invalid = x509.CertificateBuilder(
            old.issuer, old.subject, old.public_key(), 7, now + 2 * PAST, now + PAST, list(old.extensions)
        )
        lab.run(host, f"cat > {path} && sync", stdin=invalid.sign(key, SHA256()).public_bytes(Encoding.PEM).decode())
    lab.power_off("cp-2")
    lab.boot("cp-2")
    wait.until(lambda: lab.run("cp-2", "ss -Hltn sport = 2380").stdout != "", "etcd runs on cp-2", 90)
    assert_repaired(run(lab), "restartable", "replace_certificates")
    for place, old in originals.items():
        new = certificate(lab, *place)
        assert (new.subject, is_valid(new, datetime.now(UTC))) == (old.subject, True)
        assert names_in(new) >= names_in(old)
    on_all(lab, "mv /etc/kubernetes/replaced-by-requorum-* /root/replaced")  # These are kept, and are no leftovers.
    assert not is_valid(certificate(lab, "cp-2", f"/root/replaced{pki}/apiserver-etcd-client.crt"), now)
    assert_control_plane(lab, objects)


@pytest.mark.follows("certificate-expiring")
def test_expiring_certificates_are_renewed_while_a_client_writes(past3: Lab) -> None:
    """etcd-2 gets its server certificate as a credential of systemd, so it alone has to restart."""
    for host in ALL:
        reissue_certificates(past3, host, ends=timedelta(days=10))
    credential = "[Service]\nLoadCredential=server.crt:/etc/etcd/server.crt\n"
    put(past3, "etcd-2", "/etc/systemd/system/etcd.service.d/credential.conf", credential)
    setting = "ETCD_CERT_FILE=/run/credentials/etcd.service/server.crt"
    past3.run("etcd-2", f"sed -i 's,^ETCD_CERT_FILE=.*,{setting},' /etc/etcd/etcd.conf")
    past3.run("etcd-2", "systemctl daemon-reload && systemctl restart etcd")
    past3.wait_healthy()
    processes = on_all(past3, "systemctl show etcd -p MainPID")
    files = "cd /etc/etcd && sha256sum *.crt *.key"
    before = on_all(past3, files)

    with writing(past3, ALL[:2]) as load:
        kill(past3, "--renew-certificates", after=At(step="renew_certificates", change="SignRequest"))
        aborted = run(past3, "--abort")
        assert (aborted.exit, on_all(past3, files)) == (0, before), aborted.output
        follow(past3, ask(past3, "check"), "certificate-expiring")
    now = on_all(past3, "systemctl show etcd -p MainPID")
    assert [new != old for new, old in zip(now, processes, strict=True)] == [False, False, True]
    assert_cluster_complete(past3, load.writes)
    assert left_behind(past3) == []


@pytest.mark.follows("certificate-expired", "certificate-untrusted")
def test_the_advice_of_a_check_replaces_the_certificates_of_stopped_members(past3: Lab, tmp_path: Path) -> None:
    pki.make_ca(tmp_path / "foreign")
    stop(past3, ALL[1:])
    reissue_certificates(past3, "etcd-1", ["peer"], ends=PAST)
    reissue_certificates(past3, "etcd-2", ["peer"], ca=tmp_path / "foreign")
    follow(past3, ask(past3, "check"), "certificate-expired", "certificate-untrusted")
    assert_cluster_complete(past3, [])
