"""Expired or wrong certificates are replaced: beside a quorum, in one that cannot be queried, and without one."""

import subprocess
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
from tests.rehearsal.helpers.hazards import reissue_certificates, stop
from tests.rehearsal.helpers.kubeadm_clusters import VERSION, assert_control_plane, create
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    written,
)
from tests.rehearsal.helpers.sabotage import sabotaged

ALL = ("etcd-0", "etcd-1", "etcd-2")
PAST = timedelta(days=-1)
INSTALLED = 9
"""The number of the change that installs two certificates with chains. Each has a request, a signature and two deliveries."""


@contextmanager
def writing(lab: Lab, hosts: Sequence[str]) -> Iterator[Load]:
    """Keep writing over connections that are opened now, and require that no write fails."""
    with Load([numbered_writes(lab, hosts, "/rehearsal/", timeout=30)], pause=0.05, warm_up=len(hosts)) as load:
        yield load
    assert load.failed == []


def kill(lab: Lab, host: str, change: int) -> None:
    done = sabotaged(lab, {"point": f"test_replace_certificates[{host}.example.com] change {change}", "how": "after"})
    assert done.returncode == -9, done.stdout


def on_all(lab: Lab, script: str) -> list[str]:
    return [lab.run(host, script).stdout for host in lab.hosts]


def certificate(lab: Lab, host: str, path: str) -> x509.Certificate:
    return x509.load_pem_x509_certificate(lab.run(host, f"cat {path}").stdout.encode())


def assert_repaired(done: Done, verdict: str) -> None:
    print(done.output)
    assert (done.exit, done.summary["verdict"]) == (0, verdict), done.output
    assert "3 of 3 members" in done.flat
    assert "repaired Replace expired or wrong certificates" in done.flat


def test_running_members_keep_their_quorum_and_their_processes(lab3: Lab) -> None:
    processes = on_all(lab3, "systemctl show etcd -p MainPID")
    with writing(lab3, ALL) as load:
        for host in ALL:
            reissue_certificates(lab3, host, ends=PAST)
        assert_outcome(run(lab3, "--plan"), exit=0, outcome="plan", verdict="restartable", says=["without a restart"])
        kill(lab3, "etcd-0", 3)
        assert_repaired(run(lab3), "restartable")
    assert on_all(lab3, "systemctl show etcd -p MainPID") == processes
    assert_cluster_complete(lab3, load.writes)
    assert left_behind(lab3) == []


def test_one_member_beside_a_quorum_with_a_plain_ca(lab3: Lab) -> None:
    lab3.run("etcd-0", "mv /etc/etcd/ca/ca.key /etc/etcd/ca-key.pem && rm -r /etc/etcd/ca")
    with writing(lab3, ALL[:2]) as load:
        reissue_certificates(lab3, "etcd-2", names="db.example.com")
        assert_repaired(run(lab3), "degraded")
    host = lab3.host("etcd-2")
    assert names_in(certificate(lab3, "etcd-2", "/etc/etcd/server.crt")) >= {"db.example.com", host.address}
    assert_cluster_complete(lab3, load.writes)


def test_all_expired_after_a_restart_is_aborted_and_then_repaired(past3: Lab) -> None:
    writes = written(past3, 20)
    stop(past3, ALL)
    for host in ALL:
        reissue_certificates(past3, host, ends=PAST)
    for host in ALL[:2]:
        past3.run(host, "systemctl start --no-block etcd")
    assert_explained(past3, "etcd-0", "certificate-expired")
    files = "cd /etc/etcd && sha256sum *.crt *.key && stat -c '%U %a' *.crt *.key"
    before = on_all(past3, files)
    kill(past3, "etcd-0", INSTALLED)
    assert on_all(past3, files) != before
    assert_outcome(run(past3, "--abort"), exit=0, outcome="aborted", verdict="restartable")
    assert on_all(past3, files) == before
    assert_repaired(run(past3), "restartable")
    assert_cluster_complete(past3, writes)


def test_members_that_still_use_the_old_ca_are_restarted(lab3: Lab, tmp_path: Path) -> None:
    """Only the peers get a new CA, so the two members that were not restarted keep serving."""
    writes = written(lab3, 20)
    for host in ALL:
        lab3.run(
            host, "cd /etc/etcd && cp -a ca.crt peer-ca.crt && cp -a peer.crt member.crt && cp -a peer.key member.key"
        )
        lab3.run(
            host,
            r"sed -i -E '/^ETCD_PEER_/{s,/ca\.crt,/peer-ca.crt,; s,/peer\.(crt|key),/member.\1,}' /etc/etcd/etcd.conf",
        )
        lab3.run(host, "systemctl restart etcd")
    lab3.wait_healthy()
    make_ca = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=new -keyout ca.key -out ca.crt"
    subprocess.run(make_ca.split(), cwd=tmp_path, check=True, capture_output=True)
    for host in ALL:
        lab3.run(host, "cd /etc/etcd && cp -a peer.crt kept.crt")
        reissue_certificates(lab3, host, ["peer"], ca=tmp_path)
        reissue_certificates(lab3, host, ["server"])  # Requorum now logs in with it, so it must not be only a server's.
        lab3.run(host, "cd /etc/etcd && mv peer.crt member.crt && mv kept.crt peer.crt")
        lab3.run(host, "cat > /etc/etcd/peer-ca.crt", stdin=(tmp_path / "ca.crt").read_text())
    assert "[certificate-not-loaded]" in run(lab3, "checks/").output
    lab3.run("etcd-2", "systemctl restart --no-block etcd")

    killed = sabotaged(lab3, {"step": "test_restart_with_certificates", "change": "RunEtcd", "how": "after"})
    assert killed.returncode == -9, killed.stdout
    lab3.wait_healthy(["etcd-0", "etcd-2"])
    done = run(lab3)
    assert (done.exit, "repaired Restart members" in done.flat) == (0, True), done.output
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_stopped_members_start_without_one_that_cannot_be_certified(lab3: Lab) -> None:
    writes = written(lab3, 20)
    stop(lab3, ALL)
    reissue_certificates(lab3, "etcd-0", ends=PAST)
    lab3.run("etcd-0", "sed -i.bak 's/^default_md.*/default_md = unknown/' /etc/etcd/ca/openssl.cnf")
    done = run(lab3)
    assert (done.summary["verdict"], "2 of 3 members" in done.flat) == ("restartable", True), done.output
    assert "repaired Replace" not in done.flat
    lab3.etcdctl(lab3.host("etcd-1"), "put /after x")
    lab3.run("etcd-0", "mv /etc/etcd/ca/openssl.cnf.bak /etc/etcd/ca/openssl.cnf")
    assert_repaired(run(lab3), "degraded")
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_lost_quorum_is_resumed(lab3: Lab) -> None:
    writes = written(lab3, 20)
    lab3.break_hosts(ALL[1:], "destroyed")
    for host in ALL:
        reissue_certificates(lab3, host, ends=PAST)
    kill(lab3, "etcd-0", 1)
    killed = sabotaged(lab3, {"point": "test_issue_joiner_certificates[etcd-1.example.com] change 1", "how": "after"})
    assert killed.returncode == -9, killed.stdout
    assert_repaired(run(lab3), "unfinished")
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


@pytest.mark.parametrize("begins", [2 * PAST, -PAST], ids=["expired", "not valid yet"])
def test_kubeadm_with_the_api_servers_certificate(labs: Labs, begins: timedelta) -> None:
    """One node's etcd and API server restart with the invalid certificates, and the others keep running."""
    lab, pki = labs(topology="kubeadm", kubernetes=VERSION), "/etc/kubernetes/pki"
    objects, now = create(lab, "cp-0", "before"), datetime.now(UTC)
    key = load_pem_private_key(lab.run("cp-0", f"cat {pki}/etcd/ca.key").stdout.encode(), None)
    assert isinstance(key, RSAPrivateKey)
    stems = ("etcd/server", "etcd/peer", "etcd/healthcheck-client", "apiserver-etcd-client")
    places = [(host.short, f"{pki}/{stem}.crt") for host in lab.hosts for stem in stems]
    originals = {place: certificate(lab, *place) for place in places}
    for (host, path), old in originals.items():
        invalid = x509.CertificateBuilder(
            old.issuer, old.subject, old.public_key(), 7, now + begins, now + begins - PAST, list(old.extensions)
        )
        lab.run(host, f"cat > {path} && sync", stdin=invalid.sign(key, SHA256()).public_bytes(Encoding.PEM).decode())
    lab.power_off("cp-2")
    lab.boot("cp-2")
    wait.until(lambda: lab.run("cp-2", "ss -Hltn sport = 2380").stdout != "", "etcd runs on cp-2", 90)
    assert_repaired(run(lab), "restartable")
    for place, old in originals.items():
        new = certificate(lab, *place)
        assert (new.subject, is_valid(new, datetime.now(UTC))) == (old.subject, True)
        assert names_in(new) >= names_in(old)
    on_all(lab, "mv /etc/kubernetes/replaced-by-requorum-* /root/replaced")  # These are kept, and are no leftovers.
    assert not is_valid(certificate(lab, "cp-2", f"/root/replaced{pki}/apiserver-etcd-client.crt"), now)
    assert_control_plane(lab, objects)


def test_expiring_certificates_are_renewed_while_a_client_writes(past3: Lab) -> None:
    """etcd-2 gets its server certificate as a credential of systemd, so it alone has to restart."""
    for host in ALL:
        reissue_certificates(past3, host, ends=timedelta(days=10))
    drop_in = "/etc/systemd/system/etcd.service.d"
    past3.run("etcd-2", f"mkdir -p {drop_in}")
    credential = "[Service]\nLoadCredential=server.crt:/etc/etcd/server.crt\n"
    past3.run("etcd-2", f"cat > {drop_in}/credential.conf", stdin=credential)
    setting = "ETCD_CERT_FILE=/run/credentials/etcd.service/server.crt"
    past3.run("etcd-2", f"sed -i 's,^ETCD_CERT_FILE=.*,{setting},' /etc/etcd/etcd.conf")
    past3.run("etcd-2", "systemctl daemon-reload && systemctl restart etcd")
    past3.wait_healthy()
    assert "--renew-certificates" in run(past3, "checks/").output
    processes = on_all(past3, "systemctl show etcd -p MainPID")
    files = "cd /etc/etcd && sha256sum *.crt *.key"
    before = on_all(past3, files)

    def interrupt(host: str, change: int) -> None:
        point = f"test_renew_certificates[{host}.example.com] change {change}"
        done = sabotaged(past3, {"point": point, "how": "after"}, "--renew-certificates")
        assert done.returncode == -9, done.stdout

    with writing(past3, ALL[:2]) as load:
        planned = run(past3, "--plan", "--renew-certificates")
        print(planned.output)
        assert_outcome(planned, exit=0, outcome="plan", verdict="unfinished")
        interrupt("etcd-0", 3)
        aborted = run(past3, "--abort")
        assert (aborted.exit, on_all(past3, files)) == (0, before), aborted.output
        interrupt("etcd-1", INSTALLED)
        assert [new != old for new, old in zip(on_all(past3, files), before, strict=True)] == [True, True, False]
        done = run(past3)
        print(done.output)
        assert (done.exit, "repaired Renew expiring certificates" in done.flat) == (0, True), done.output
        renewed = on_all(past3, files)
        again = run(past3, "--renew-certificates")
        assert (again.exit, again.summary["verdict"], on_all(past3, files)) == (0, "healthy", renewed), again.output
    now = on_all(past3, "systemctl show etcd -p MainPID")
    assert [new != old for new, old in zip(now, processes, strict=True)] == [False, False, True]
    assert "certificate-expiring" not in run(past3, "checks/").output
    assert_cluster_complete(past3, load.writes)
    assert left_behind(past3) == []


@pytest.mark.follows("certificate-expired", "certificate-untrusted", "certificate-expiring")
def test_the_advice_of_a_check_replaces_and_renews_certificates(past3: Lab, tmp_path: Path) -> None:
    pki.make_ca(tmp_path / "foreign")
    reissue_certificates(past3, "etcd-0", ends=timedelta(days=10))
    follow(past3, ask(past3, "check"), "certificate-expiring")
    stop(past3, ALL[1:])
    reissue_certificates(past3, "etcd-1", ["peer"], ends=PAST)
    reissue_certificates(past3, "etcd-2", ["peer"], ca=tmp_path / "foreign")
    follow(past3, ask(past3, "check"), "certificate-expired", "certificate-untrusted")
