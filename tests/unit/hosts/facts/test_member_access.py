"""Which URL and certificate are used to reach a host's own member."""

import socket
import subprocess
from pathlib import Path

import pytest

from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.shell import CTL
from requorum.hosts.facts.state.api import API_COMMAND, NOT_ACCEPTING
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.run.verdict import Verdict
from tests.unit.builders import THREE, conf, facts, healthy_api, inventory, members, survey
from tests.unit.local_shell import LocalShell, stand_in, variables_of

pytestmark = pytest.mark.slow

SERVER = "ETCD_CERT_FILE=/s.crt\nETCD_KEY_FILE=/s.key\n"
PEER = "ETCD_PEER_CERT_FILE=/p.crt\nETCD_PEER_KEY_FILE=/p.key\nETCD_PEER_TRUSTED_CA_FILE=/p-ca.crt\n"
CA = "ETCD_TRUSTED_CA_FILE=/ca.crt\n"


def etcdctl_arguments(tmp_path: Path, text: str) -> list[str]:
    """Return the arguments that etcdctl gets on a host with this etcd.conf."""
    shell = LocalShell(stand_in(tmp_path / "bin", "etcdctl", r'printf "%s\n" "$@"'), variables=variables_of(text))
    result = shell.run(f"{CTL}ctl member list", seconds=20)
    assert result.exit == 0, result.stderr
    return result.stdout.splitlines()


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        (SERVER + PEER + CA, ["--cacert=/ca.crt", "--cert=/p.crt", "--key=/p.key"]),
        (SERVER + CA, ["--cacert=/ca.crt", "--cert=/s.crt", "--key=/s.key"]),  # peers speak plain http
        (SERVER + PEER, ["--cacert=/s.crt", "--cert=/p.crt", "--key=/p.key"]),  # clients need no certificate
        ("", []),
    ],
)
def test_client_certificate_is_chosen(tmp_path: Path, text: str, shown: list[str]) -> None:
    found = etcdctl_arguments(tmp_path, f"ETCD_ADVERTISE_CLIENT_URLS=https://127.0.0.1:2379\n{text}")
    assert found == ["--endpoints=https://127.0.0.1:2379", "--command-timeout=5s", *shown, "member", "list"]


@pytest.mark.parametrize(("peer_issuer", "chosen"), [("other", "s"), ("ca", "p")])
def test_the_certificate_that_the_client_ca_accepts_is_chosen(tmp_path: Path, peer_issuer: str, chosen: str) -> None:
    new = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"]
    for file, issuer in (("ca", ""), ("other", ""), ("s", "ca"), ("p", peer_issuer)):
        signer = ["-CA", f"{issuer}.crt", "-CAkey", f"{issuer}.key"] if issuer else []
        output = ["-subj", f"/CN={file}", "-out", f"{file}.crt", "-keyout", f"{file}.key"]
        subprocess.run([*new, *signer, *output], cwd=tmp_path, check=True, capture_output=True)
    found = etcdctl_arguments(tmp_path, (SERVER + PEER + CA).replace("=/", f"={tmp_path}/"))
    assert found[3:5] == [f"--cert={tmp_path}/{chosen}.crt", f"--key={tmp_path}/{chosen}.key"]


@pytest.mark.parametrize("quoted", ["{}", '"{}"'])
def test_first_reachable_url_is_used(tmp_path: Path, quoted: str) -> None:
    """With one of several endpoints down, `etcdctl endpoint status` prints a result but fails."""
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        silent, open_ = (f"https://127.0.0.1:{one.getsockname()[1]}" for one in (closed, server))
        for urls, asked in (
            (f"{silent},{open_}", open_),
            (f"{open_}, {silent}", open_),
            (f"{silent},{silent}/", silent),
        ):
            found = etcdctl_arguments(tmp_path, f"ETCD_ADVERTISE_CLIENT_URLS={quoted.format(urls)}\n")
            assert found[0] == f"--endpoints={asked}"


def test_url_of_another_machine_is_not_used(tmp_path: Path) -> None:
    """Behind a load balancer, another host's member would respond and be mistaken for this one."""
    stand_in(
        tmp_path / "bin", "ip", '[[ $3 == 127.0.0.2 ]] && echo "$3 via 10.0.0.1 dev eth0" || echo "local $3 dev lo"'
    )
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_server(("127.0.0.2", 0)) as balancer,
        socket.socket() as closed,
    ):
        closed.bind(("127.0.0.1", 0))
        own, silent = (f"https://127.0.0.1:{one.getsockname()[1]}" for one in (server, closed))
        common = f"https://127.0.0.2:{balancer.getsockname()[1]}"
        for urls, asked in ((f"{common},{own}", own), (f"{silent},{common}", silent)):
            found = etcdctl_arguments(tmp_path, f"ETCD_ADVERTISE_CLIENT_URLS={urls}\n")
            assert found[0] == f"--endpoints={asked}"


def test_ipv6_address_is_reached(tmp_path: Path) -> None:
    try:
        server = socket.create_server(("::1", 0), family=socket.AF_INET6)
    except OSError:
        pytest.skip("no IPv6 here")
    with server:
        url = f"http://[::1]:{server.getsockname()[1]}"
        found = etcdctl_arguments(tmp_path, f"ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:1,{url}\n")
        assert found[0] == f"--endpoints={url}"


@pytest.mark.parametrize(
    ("state", "lives", "asked"),
    [
        ("active", False, True),
        ("inactive", False, False),
        ("inactive", True, True),
        ("failed", True, True),
        ("activating", True, False),
    ],
)
def test_etcd_started_by_hand_is_queried(tmp_path: Path, state: str, lives: bool, asked: bool) -> None:
    """Its unit is down, but it may serve. An etcd whose unit is still activating has never had a leader."""
    folder = stand_in(tmp_path / "bin", "systemctl", f"echo ActiveState={state}")
    stand_in(folder, "etcdctl", "echo it was asked >&2; exit 1")
    (tmp_path / "etcd").symlink_to("/bin/sleep")
    script = f"({API_COMMAND})"
    if lives:
        script = f"{tmp_path}/etcd 20 > /dev/null 2>&1 & sleep 0.2\n{script}\nkill $!"
    result = LocalShell(folder, alone=True).run(script, seconds=20)
    assert ("it was asked" in result.stderr, "etcd is not active" in result.stderr) == (asked, not asked)


@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
def test_listener_that_accepts_no_connection_is_detected(family: socket.AddressFamily) -> None:
    """An etcd that has had no leader since it started behaves like this, and a request would only time out."""
    host = "127.0.0.1" if family == socket.AF_INET else "::1"
    with socket.create_server((host, 0), family=family) as server:
        variables = variables_of(f"ETCD_ADVERTISE_CLIENT_URLS=https://x:{server.getsockname()[1]}/\n")
        script = f"{CTL}{NOT_ACCEPTING}is_not_accepting 2"

        def is_not_accepting() -> bool:
            return LocalShell(variables=variables).run(script, seconds=20).exit == 0

        assert not is_not_accepting(), "no client has connected"
        with socket.create_connection(server.getsockname()[:2]):
            assert is_not_accepting()
            with server.accept()[0]:
                assert not is_not_accepting()
                with socket.create_connection(server.getsockname()[:2]):
                    assert not is_not_accepting(), "it has accepted one before, so it is only slow"
    assert not is_not_accepting(), "nothing is listening"


def test_minimum_process_age_is_checked(tmp_path: Path) -> None:
    (tmp_path / "etcd").symlink_to("/bin/sleep")
    asked = "etcd_lives && etcd_lives 1 && ! etcd_lives 600"
    script = f"{tmp_path}/etcd 20 & sleep 1.2; {IS_RUNNING} {asked}; result=$?; kill $!; exit $result"
    assert LocalShell(alone=True).run(script, seconds=20).exit == 0


@pytest.mark.parametrize("among", [(0, 0, 2), (0, 1, 2)])
def test_members_behind_one_load_balancer_are_not_reported_as_clones(among: tuple[int, ...]) -> None:
    """Whichever member responds there, the advice must not move data or stop etcd."""
    common = "https://etcd.example.com:2379"

    def found(urls: str) -> HostDiagnosis:
        hosts = [
            facts(n, api=healthy_api(who, members(*THREE)), conf=conf(n, ETCD_ADVERTISE_CLIENT_URLS=urls.format(n)))
            for n, who in zip(THREE, among, strict=True)
        ]
        return diagnose(inventory(), survey(*hosts))

    diagnosis = found(common)
    assert [problem.code for problem in diagnosis.problems] == ["shared-client-url"] * 3
    assert (diagnosis.verdict, diagnosis.may_continue) == (Verdict.UNPROVEN, False)
    assert all(common in problem.summary for problem in diagnosis.problems)
    assert "stop" not in diagnosis.advice[0]
    if among == THREE:
        for own in (f"https://10.0.0.1{{}}:2379,{common}", "http://localhost:2379"):
            assert found(own).verdict is Verdict.HEALTHY


@pytest.mark.parametrize(
    ("text", "skips"),
    [("ETCD_AUTO_TLS=true\n", True), (f"ETCD_AUTO_TLS=true\n{SERVER}", False), ("ETCD_PEER_AUTO_TLS=true\n", False)],
)
def test_only_a_certificate_that_etcd_generated_is_not_verified(tmp_path: Path, text: str, skips: bool) -> None:
    arguments = etcdctl_arguments(tmp_path, f"ETCD_ADVERTISE_CLIENT_URLS=https://a:2379\n{text}")
    assert ("--insecure-skip-tls-verify" in arguments) == skips
