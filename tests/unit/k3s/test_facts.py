"""The survey finds a server's log, snapshots and certificates where its settings put them."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

from requorum.k3s import facts
from requorum.remote.probes.distributions import DISTRIBUTIONS
from requorum.remote.probes.pod_log import POD_LOG, POD_LOGS
from tests.unit.safeguards.fake_k3s import FakeK3s
from tests.unit.safeguards.hazards import CURRENT, EMPTIED, HEALTHY, serving, stopped
from tests.unit.safeguards.situation import NAMES, Situation

PANIC = "panic: freepages: failed to get all reachable pages (page 9: multiple references)"


@pytest.fixture
def servers_in(tmp_path, monkeypatch):
    return lambda *members: FakeK3s(Situation(members), tmp_path, monkeypatch)


def configure(servers, name, text):
    with (servers.root(name) / "config.yaml").open("a") as config:
        config.write(text + "\n")


@pytest.mark.parametrize(("year", "has_crashed"), [(2100, True), (2001, False)])
def test_a_crash_is_read_from_the_log_file_unless_it_is_older_than_the_data(servers_in, tmp_path, year, has_crashed):
    servers = servers_in(serving(), serving(), stopped())
    configure(servers, "etcd-2", f"log: {tmp_path}/k3s.log")
    (tmp_path / "k3s.log").write_text(f'time="{year}-01-01T00:00:00Z" level=info msg="Starting"\n{PANIC}\n')
    servers.recover()
    assert bool(servers.run.survey.servers["etcd-2"].crash) == has_crashed


def test_the_crash_of_rke2s_etcd_is_read_from_its_pod(servers_in, tmp_path, monkeypatch):
    servers = servers_in(serving(), serving(), stopped())
    (tmp_path / "0.log").write_text(f"2100-01-01T00:00:00.123456789+00:00 stderr F {PANIC}\n")
    monkeypatch.setattr(facts, "POD_LOG", POD_LOG.replace(POD_LOGS, str(tmp_path)))
    servers.recover()
    assert servers.run.survey.servers["etcd-2"].crash is None
    monkeypatch.setitem(DISTRIBUTIONS, "k3s", replace(DISTRIBUTIONS["k3s"], has_etcd_pod=True))
    servers.recover()
    assert "freepages" in servers.run.survey.servers["etcd-2"].crash.message


def test_only_a_servers_own_snapshots_count_in_the_configured_directory(servers_in, tmp_path):
    servers = servers_in(EMPTIED, EMPTIED, EMPTIED)
    shared = tmp_path / "shared"
    shared.mkdir()
    (shared / "etcd-snapshot-other-1700000001").write_bytes(CURRENT.snapshot())
    configure(servers, "etcd-0", f"etcd-snapshot-dir: {shared}\nnode-name: first\netcd-s3: true\netcd-s3-bucket: saved")
    refusal = " ".join("".join(servers.recover().errors).split())
    assert str(shared) in refusal
    assert "the S3 bucket saved" in refusal

    own = shared / "etcd-snapshot-first-1700000000"
    own.write_bytes(CURRENT.snapshot())
    assert str(own) in "".join(servers.recover().errors)


def write_certificate(servers, host, name, days):
    key = ec.generate_private_key(ec.SECP256R1())
    end = datetime.now(UTC) + timedelta(days=days)
    builder = x509.CertificateBuilder(x509.Name([]), x509.Name([]), key.public_key(), 1, end - timedelta(days=365), end)
    path = servers.root(host) / f"data/server/tls/etcd/{name}.crt"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM))


@pytest.mark.parametrize(
    ("name", "days", "refusal"),
    [("client", -1, ""), ("client", 1, "member-not-asked"), ("peer-ca", -1, "certificate-expired")],
)
def test_a_restart_is_advised_only_for_certificates_that_it_renews(servers_in, name, days, refusal):
    servers = servers_in(*HEALTHY)
    for host in NAMES:
        write_certificate(servers, host, name, days)
        (servers.root(host) / "answers/status").write_text("alert bad certificate")
    servers.recover()
    run = servers.run
    if refusal:
        assert run.stage is None
        assert {problem.code for problem in run.diagnosis.problems} == {refusal}
    else:
        assert run.stage.text.count("systemctl restart --no-block k3s.service") == 3
