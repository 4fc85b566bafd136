"""The TLS handshake from a joiner to the survivor, with a fake openssl, and the notes on a joiner's certificates."""

from __future__ import annotations

import time
from dataclasses import replace
from datetime import datetime, timedelta, timezone
from pathlib import Path
from shutil import which
from types import SimpleNamespace
from typing import cast

import pytest

from requorum.diagnosis.certificates import CertificateOrder
from requorum.engine.ca import Authority, _handshake_script
from requorum.engine.cluster import EtcdMember
from requorum.engine.run import Run
from requorum.facts.certificates import PAIRS, CertificateFile, Certificates
from requorum.facts.client_host import with_clients
from requorum.platforms.openshift import config as master_config
from requorum.platforms.openshift.facts import Master
from tests.unit.builders import conf, facts, inventory, name
from tests.unit.local_shell import LocalShell, stand_in
from tests.unit.made_certificates import certificate

PEER = PAIRS["peer"]
LINGERS = "exec sleep 20"


def handshake_error(tmp_path: Path, openssl: str, pem: bytes = b"", *, ca: str = "/etc/etcd/ca.crt") -> str:
    """Return the error that the handshake reports with this fake openssl; empty if it succeeds."""
    paths = {PEER.cert: "/etc/etcd/peer.crt", PEER.key: "/etc/etcd/peer.key", PEER.ca: ca}
    files = tuple(CertificateFile(v, path, True, pem) for v, path in paths.items())
    shell = LocalShell(stand_in(tmp_path / "bin", "openssl", openssl))
    survivor = facts(0, conf=conf(0, ETCD_INITIAL_ADVERTISE_PEER_URLS="https://10.0.0.10:2380"))
    known = {name(0): survivor, name(1): replace(facts(1), certificates=Certificates(files))}
    run = cast("Run", SimpleNamespace(orders=lambda: (), remotes=dict.fromkeys(known, shell), survey=known))
    problems = Authority(run).check_accepted_by(EtcdMember(run, name(1)), EtcdMember(run, name(0)))
    assert {(problem.code, problem.host) for problem in problems} <= {("peer-handshake-failed", name(1))}
    return "".join(problem.summary.partition("\n")[2] for problem in problems)


@pytest.mark.parametrize("then", ["", LINGERS])
def test_a_response_from_etcd_ends_the_check(tmp_path: Path, then: str) -> None:
    """s_client sometimes outlives its connection. The check must neither wait for it nor leave it running."""
    began = time.monotonic()
    answer = """printf 'HTTP/1.0 200 OK\\r\\n\\r\\n{"etcdserver":"3.4.23","etcdcluster":"3.4.0"}'"""
    assert handshake_error(tmp_path, f"echo $$ > {tmp_path}/pid\n{answer}\n{then}") == ""
    assert time.monotonic() - began < 4
    left = Path("/proc", (tmp_path / "pid").read_text().strip())
    while left.exists():
        assert time.monotonic() - began < 4


def test_an_openssl_error_is_reported(tmp_path: Path) -> None:
    error = handshake_error(
        tmp_path, "echo 'verify error:num=19:self-signed certificate in certificate chain' >&2; exit 1"
    )
    assert error == "verify error:num=19:self-signed certificate in certificate chain"


def test_an_intermediate_ca_is_sent_too(tmp_path: Path) -> None:
    """Regression: `-cert` sends only the first certificate of the file, so the survivor refused a valid joiner."""
    openssl = 'case "$*" in *" -xchain /etc/etcd/peer.crt "*) echo etcdserver;; *) echo alone;; esac'
    assert handshake_error(tmp_path, openssl, certificate("leaf", "other")) == "alone"
    assert handshake_error(tmp_path, openssl, certificate("leaf", "other") + certificate("other")) == ""


def test_an_expired_ca_is_not_passed_to_openssl(tmp_path: Path) -> None:
    """openssl on CentOS 7 would use it if it precedes the CA that was renewed with the same key."""
    bundle, real = tmp_path / "ca.crt", which("openssl")
    begins = datetime.now(timezone.utc) - timedelta(days=1)
    bundle.write_bytes(certificate("ca", begins=begins, days=0) + certificate("ca", begins=begins, days=9))
    given = f"""[ "$1" = s_client ] || exec {real} "$@"
while [ "$1" != -CAfile ]; do shift; done
[ "$(grep -c BEGIN "$2")" = 1 ] && echo etcdserver"""
    assert handshake_error(tmp_path, given, ca=str(bundle)) == ""


@pytest.mark.parametrize(
    ("curl", "error"),
    [("echo '{}'", ""), ("echo 'curl: (60) bad certificate' >&2; exit 60", "curl: (60) bad certificate"), (None, "")],
)
def test_without_openssl_curl_is_used_if_it_is_there(tmp_path: Path, curl: str | None, error: str) -> None:
    directory = stand_in(tmp_path / "bin", "head", f'exec {which("head")} "$@"')
    if curl is not None:
        stand_in(directory, "curl", curl)
    files = tuple(CertificateFile(setting, "/file", True, b"") for setting in (PEER.cert, PEER.key, PEER.ca))
    script = _handshake_script("https://10.0.0.10:2380", Certificates(files))
    assert LocalShell().run(f"PATH={directory}\n{script}", seconds=20).stdout.strip() == error


def test_a_missing_response_is_reported(tmp_path: Path) -> None:
    assert handshake_error(tmp_path, "exit 1") == "no response"


@pytest.mark.parametrize(
    ("issued", "missing_names"),
    [((), ["db1.example.com"]), (("peer",), ["db1.example.com"]), (("server", "peer"), [])],
    ids=["none issued", "only peer issued", "both issued"],
)
def test_a_name_that_clients_use_and_the_certificate_lacks_is_noted(
    issued: tuple[str, ...], missing_names: list[str]
) -> None:
    config = master_config.parse("etcdClientInfo:\n  urls:\n  - https://db1.example.com:2379\n")
    leaf = CertificateFile(PAIRS["server"].cert, "/etc/etcd/server.crt", True, certificate("leaf", "ca", [name(1)]))
    host = replace(
        facts(1, conf=conf(1, ETCD_ADVERTISE_CLIENT_URLS="https://db1.example.com:2379")),
        certificates=Certificates((leaf,)),
    )
    known = {name(0): with_clients(facts(0), Master(config)), name(1): host}
    orders = [CertificateOrder(name(1), issued, (), (), name(0), name(1), ())] if issued else []
    fields: dict[str, object] = {
        "orders": lambda: orders,
        "inventory": inventory(),
        "survey": known,
        "all_reached": known,
    }
    fields["remotes"] = dict.fromkeys(known)
    run = cast("Run", SimpleNamespace(**fields))
    lines = [line for line in Authority(run).notes(EtcdMember(run, name(1))) if "does not include" in line]
    assert [line.split()[6].rstrip(".") for line in lines] == missing_names
