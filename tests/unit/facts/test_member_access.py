"""How a host's own member is asked: at which of its URLs, and with which certificate."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest

from requorum.diagnosis.verdict import Diagnosis, Verdict, diagnose
from requorum.etcd.config.env_file import PATH
from requorum.facts.api import API_COMMAND, DEAF
from requorum.facts.process import IS_RUNNING
from requorum.facts.shell import CTL
from tests.unit.builders import THREE, answers, conf, facts, inventory, members, name, survey
from tests.unit.local_shell import LocalShell, stand_in

SERVER = "ETCD_CERT_FILE=/s.crt\nETCD_KEY_FILE=/s.key\n"
PEER = "ETCD_PEER_CERT_FILE=/p.crt\nETCD_PEER_KEY_FILE=/p.key\nETCD_PEER_TRUSTED_CA_FILE=/p-ca.crt\n"
CA = "ETCD_TRUSTED_CA_FILE=/ca.crt\n"


def words(tmp_path: Path, text: str) -> list[str]:
    """What etcdctl is called with on a host with this etcd.conf."""
    conf = tmp_path / "etcd.conf"
    conf.write_text(text)
    shell = LocalShell(stand_in(tmp_path / "bin", "etcdctl", r'printf "%s\n" "$@"'))
    said = shell.run(f"{CTL}ctl member list".replace(PATH, str(conf)), seconds=20)
    assert said.exit == 0, said.stderr
    return said.stdout.splitlines()


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        (SERVER + PEER + CA, ["--cacert=/ca.crt", "--cert=/p.crt", "--key=/p.key"]),
        (SERVER + CA, ["--cacert=/ca.crt", "--cert=/s.crt", "--key=/s.key"]),  # peers speak plain http
        (SERVER + PEER, ["--cacert=/s.crt", "--cert=/p.crt", "--key=/p.key"]),  # clients need no certificate
        ("", []),
    ],
)
def test_the_certificate_that_is_shown(tmp_path: Path, text: str, shown: list[str]) -> None:
    found = words(tmp_path, f"ETCD_ADVERTISE_CLIENT_URLS=https://127.0.0.1:2379\n{text}")
    assert found == ["--endpoints=https://127.0.0.1:2379", "--command-timeout=5s", *shown, "member", "list"]


@pytest.mark.parametrize("quoted", ["{}", '"{}"'])
def test_of_several_urls_the_first_that_can_be_reached_is_asked(tmp_path: Path, quoted: str) -> None:
    """Of `endpoint status` etcdctl prints the one answer, and says that it failed."""
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        silent, open_ = (f"https://127.0.0.1:{one.getsockname()[1]}" for one in (closed, server))
        for urls, asked in (
            (f"{silent},{open_}", open_),
            (f"{open_}, {silent}", open_),
            (f"{silent},{silent}/", silent),
        ):
            found = words(tmp_path, f"ETCD_ADVERTISE_CLIENT_URLS={quoted.format(urls)}\n")
            assert found[0] == f"--endpoints={asked}"


def test_a_url_that_leads_to_another_machine_is_not_taken(tmp_path: Path) -> None:
    """Behind a balancer another host's member would answer, and count as this one's."""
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
            found = words(tmp_path, f"ETCD_ADVERTISE_CLIENT_URLS={urls}\n")
            assert found[0] == f"--endpoints={asked}"


def test_an_ipv6_address_is_reached(tmp_path: Path) -> None:
    try:
        server = socket.create_server(("::1", 0), family=socket.AF_INET6)
    except OSError:
        pytest.skip("no IPv6 here")
    with server:
        url = f"http://[::1]:{server.getsockname()[1]}"
        found = words(tmp_path, f"ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:1,{url}\n")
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
def test_an_etcd_that_was_started_by_hand_is_asked(tmp_path: Path, state: str, lives: bool, asked: bool) -> None:
    """Its unit is down, and it may serve; one that its own unit starts has had no leader yet."""
    folder = stand_in(tmp_path / "bin", "systemctl", f"echo ActiveState={state}")
    stand_in(folder, "etcdctl", "echo it was asked >&2; exit 1")
    (tmp_path / "etcd").symlink_to("/bin/sleep")
    script = f"({API_COMMAND})"
    if lives:
        script = f"{tmp_path}/etcd 20 > /dev/null 2>&1 & sleep 0.2\n{script}\nkill $!"
    said = LocalShell(folder, alone=True).run(script, seconds=20)
    assert ("it was asked" in said.stderr, "etcd is not active" in said.stderr) == (asked, not asked)


@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
def test_who_takes_no_connection_is_deaf(tmp_path: Path, family: socket.AddressFamily) -> None:
    """So is an etcd that has had no leader since it began; a question to it would only time out."""
    host = "127.0.0.1" if family == socket.AF_INET else "::1"
    with socket.create_server((host, 0), family=family) as server:
        (tmp_path / "etcd.conf").write_text(f"ETCD_ADVERTISE_CLIENT_URLS=https://x:{server.getsockname()[1]}/\n")
        script = f"{CTL}{DEAF}deaf 2".replace(PATH, str(tmp_path / "etcd.conf"))

        def deaf() -> bool:
            return LocalShell().run(script, seconds=20).exit == 0

        assert not deaf(), "nobody has tried"
        with socket.create_connection(server.getsockname()[:2]):
            assert deaf()
            with server.accept()[0]:
                assert not deaf()
                with socket.create_connection(server.getsockname()[:2]):
                    assert not deaf(), "it is slow: it has taken one before"
    assert not deaf(), "nobody listens"


def test_since_when_an_etcd_lives(tmp_path: Path) -> None:
    (tmp_path / "etcd").symlink_to("/bin/sleep")
    asked = "etcd_lives && etcd_lives 1 && ! etcd_lives 600"
    script = f"{tmp_path}/etcd 20 & sleep 1.2; {IS_RUNNING} {asked}; said=$?; kill $!; exit $said"
    assert LocalShell(alone=True).run(script, seconds=20).exit == 0


@pytest.mark.parametrize("among", [(0, 0, 2), (0, 1, 2)])
def test_members_behind_one_balancer_are_no_copies_of_each_other(among: tuple[int, ...]) -> None:
    """Whoever answers there, for whichever host: no data is to be moved, and no etcd to be stopped."""
    common = "https://etcd.example.com:2379"

    def found(urls: str) -> Diagnosis:
        hosts = [
            facts(n, api=answers(who, members(*THREE)), conf=conf(n, ETCD_ADVERTISE_CLIENT_URLS=urls.format(n)))
            for n, who in zip(THREE, among, strict=True)
        ]
        return diagnose(inventory(), survey(*hosts))

    told = found(common)
    assert (told.verdict, told.path) == (Verdict.UNPROVEN, False)
    assert told.proof == (
        f"{name(0)}, {name(1)}, {name(2)} advertise one client URL, {common}: whose member answers there is not known",
    )
    assert "stop" not in told.advice[0]
    if among == THREE:
        for own in (f"https://10.0.0.1{{}}:2379,{common}", "http://localhost:2379"):
            assert found(own).verdict is Verdict.HEALTHY
