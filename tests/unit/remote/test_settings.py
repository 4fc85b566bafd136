"""The settings of a login: the inventory's, then those that the real `ssh -G` reports for the name or the address."""

import os
import pwd
import shutil
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from requorum.inventory import EtcdHost, Ssh, ssh_client, ssh_config
from requorum.remote import RemoteError
from requorum.remote.credentials import CredentialsError
from requorum.remote.endpoint import Endpoint, resolve
from requorum.remote.prepare import prepare_logins

Resolve = Callable[..., Endpoint]


def host(name: str = "e0", address: str = "", **ssh: object) -> EtcdHost:
    return EtcdHost(name, address or name, False, Ssh(**ssh))  # type: ignore[arg-type]


@pytest.fixture
def config(operator_home: Path) -> Path:
    return operator_home / ".ssh/config"


@pytest.fixture
def with_config(config: Path) -> Resolve:
    def run(text: str, name: str = "e0", address: str = "", **ssh: object) -> Endpoint:
        config.write_text(text)
        ssh_config.forget()
        return resolve(host(name, address, **ssh))

    return run


@pytest.mark.parametrize(
    ("text", "name", "user", "port"),
    [
        ("Host e0\n HostName x.dom\nHost *.dom\n User ops\nMatch final all\n Port 23\n", "e0", "ops", 23),
        ("Host e0\n HostName %h.dom\nMatch host e0.dom\n User ops\n", "e0", "ops", 22),
        ("Host e[0-9]\n User ops\nHost e0,b\n Port 23\n", "e0", "root", 22),
        ("Match host=e0\n User ops\n", "e0", "ops", 22),
        ("Host e0\n Port ssh\nHost *\n Port 23\n", "e0", "root", 22),
        ('Match exec "read x"\n User never\nMatch exec "test %h = e0"\n User ops\n', "e0", "ops", 22),
        ("Host e0 # not *\n User ops # the team's\n", "e1", "root", 22),
    ],
    ids=["final pass", "Match host", "literal patterns", "host=", "service name", "exec", "comments"],
)
def test_the_file_is_read_as_by_ssh(with_config: Resolve, text: str, name: str, user: str, port: int) -> None:
    found = with_config(text, name)
    assert (found.user, found.port) == (user, port)


@pytest.mark.parametrize("condition", ["tagged office", "localnetwork 192.0.2.0/24"])
def test_a_newer_condition_is_never_taken_as_met(with_config: Resolve, condition: str) -> None:
    """OpenSSH evaluates it from 9.4 on, and refuses it before that."""
    try:
        outcome = str(with_config(f"Match {condition}\n ProxyJump jump\n").jumps)
    except RemoteError as error:
        outcome = error.found
    assert outcome == "()" or "Unsupported Match attribute" in outcome


@pytest.mark.parametrize("value", ["yes", "Yes", "true"])
def test_identities_only(with_config: Resolve, value: str) -> None:
    assert with_config(f"IdentitiesOnly {value}\n").only_identities


def test_tokens_are_expanded(with_config: Resolve, operator_home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KEYS", "/keys")
    found = with_config(
        'HostName e0.dom\nPort 23\nUser ops\nUserKnownHostsFile %d/.ssh/%h "/a b/%n"\nGlobalKnownHostsFile none\n'
        "ProxyCommand nc %n %h %p %r 100%% # x\nIdentityFile ~/%p-%n\nCertificateFile ${KEYS}/%r\nIdentityAgent ~/.ssh/%h\n"
    )
    assert found.known_hosts == (operator_home / ".ssh/e0.dom", Path("/a b/e0"))
    assert found.proxy_command == "nc e0 e0.dom 23 ops 100% # x"
    assert (found.identities, found.certificates) == ((operator_home / "23-e0",), (Path("/keys/ops"),))
    assert found.agent == str(operator_home / ".ssh/e0.dom")


def test_settings_for_the_name_and_for_the_address_are_combined(with_config: Resolve) -> None:
    text = (
        "Host e0\n Port 23\n IdentityFile /name\n"
        "Host 192.0.2.*\n Port 24\n User ops\n IdentityFile /address\n ProxyCommand nc %n\n"
        "Host *\n User anyone\n ProxyJump jump\n"
    )
    found = with_config(text, "e0", "192.0.2.1")
    assert (found.address, found.port, found.user) == ("192.0.2.1", 23, "ops")
    assert found.identities == (Path("/name"), Path("/address"))
    assert (found.proxy_command, found.jumps) == ("nc 192.0.2.1", ())


def test_the_inventory_wins_and_match_sees_its_values(with_config: Resolve) -> None:
    text = "Match user ada host 192.0.2.1\n IdentityFile /ada\nHost *\n HostName other\n User ops\n Port 23\n"
    found = with_config(text, "e0", "192.0.2.1", user="ada", port=24)
    assert (found.address, found.user, found.port, found.identities) == ("192.0.2.1", "ada", 24, (Path("/ada"),))


def test_the_address_may_be_an_alias(with_config: Resolve) -> None:
    assert with_config("Host alias\n HostName 192.0.2.7\n", "e0", "alias").address == "192.0.2.7"
    assert with_config("Host *\n HostName 192.0.2.7\n", "e0", "e0.dom").address == "e0.dom"


@pytest.mark.parametrize(
    ("text", "user"),
    [
        ("", "root"),
        ("Host e0\n User anna\n", "anna"),
        ("Host e1\n User anna\n", "root"),
        ("Match final\n User anna\n", "anna"),
    ],
)
def test_root_is_the_default_for_an_operator_who_is_not_root(
    with_config: Resolve, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str, user: str
) -> None:
    """ssh prints the local user if no User is set. A wrapper around the real ssh makes that user anna."""
    wrapper = tmp_path / "bin/ssh"
    wrapper.parent.mkdir()
    local = pwd.getpwuid(os.getuid()).pw_name
    rename = f'case " $* " in *" -l "*) cat;; *) sed "s/^user {local}$/user anna/";; esac'
    wrapper.write_text(f'#!/bin/sh\n{shutil.which("ssh")} "$@" | {rename}\n')
    wrapper.chmod(0o755)
    monkeypatch.setenv("PATH", f"{wrapper.parent}:{os.environ['PATH']}")
    monkeypatch.setenv("LOGNAME", "anna")
    assert with_config(text).user == user
    assert with_config(text, "e0", "192.0.2.1").user == user


def test_a_chain_of_jump_hosts(with_config: Resolve) -> None:
    text = "Host e0\n ProxyJump a,ops@b:23,ssh://c:24\nHost a\n ProxyJump outer\nHost b\n ProxyJump unused\nHost *\n User u\n"
    found = [(jump.host, jump.user, jump.port) for jump in with_config(text).jumps]
    assert found == [("outer", "u", 22), ("a", "u", 22), ("b", "ops", 23), ("c", "u", 24)]


def test_jump_hosts_that_lead_to_each_other(with_config: Resolve) -> None:
    with pytest.raises(RemoteError, match="more than 8 hosts"):
        with_config("Host e0 b\n ProxyJump a\nHost a\n ProxyJump b\n")


@pytest.mark.parametrize("first", ["ProxyCommand none", "ProxyJump none"])
def test_a_jump_host_may_be_excepted_from_a_catch_all(with_config: Resolve, first: str) -> None:
    assert [jump.host for jump in with_config(f"Host way\n {first}\nHost *\n ProxyJump way\n").jumps] == ["way"]


def test_lookups_are_concurrent_and_not_repeated(config: Path, tmp_path: Path) -> None:
    """Each `Match exec` waits until all four have started."""
    log = tmp_path / "log"
    config.write_text(
        f'Match exec "echo %n >> {log}; until [ $(wc -l < {log}) -ge 4 ]; do sleep 0.02; done"\n Port 23\n'
    )
    hosts = [host(f"e{number}", user="ops") for number in range(4)]
    prepare_logins(hosts)
    assert [resolve(one).port for one in hosts] == [23] * 4
    assert sorted(log.read_text().split()) == ["e0", "e1", "e2", "e3"]


def test_a_hanging_lookup_fails_only_its_host(config: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ssh_config, "LOOKUP_SECONDS", 2)
    config.write_text('Match host e0 exec "sleep 60"\n Port 23\n')
    began = time.monotonic()
    prepare_logins([host("e0"), host("e1")])
    assert time.monotonic() - began < 30
    assert resolve(host("e1")).port == 22
    with pytest.raises(RemoteError, match=r"timed out.*Match exec"):
        resolve(host("e0"))


def test_a_missing_client_is_reported_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(CredentialsError, match="no `ssh` in PATH") as caught:
        prepare_logins([host("e0"), host("e1", "192.0.2.1")])
    assert str(caught.value).count("Install the package openssh-client") == 1


def test_an_invalid_file_is_reported_with_its_line(config: Path) -> None:
    config.write_text("Host *\n Prot 22\n")
    with pytest.raises(CredentialsError, match=f"{config}: line 2: Bad configuration option: prot"):
        prepare_logins([host("e0"), host("e1")])


def test_a_uid_without_a_name_needs_no_client(config: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """ssh does not start in a container whose uid is not in its image."""
    config.unlink()
    for name in ("LOGNAME", "USER", "LNAME", "USERNAME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr(os, "getuid", lambda: 4242424)
    monkeypatch.setenv("PATH", "")
    found = resolve(host("e0", "192.0.2.1", port=23))
    assert (found.address, found.port, found.user, ssh_config.current_user()) == ("192.0.2.1", 23, "root", "4242424")


def test_a_home_without_ssh_files_is_ignored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    assert ssh_client.home() == Path(pwd.getpwuid(os.getuid()).pw_dir)


@pytest.mark.parametrize("names", [[], ["id_ecdsa"], ["id_work", "id_rsa", "id_ecdsa", "id_ed25519"]])
@pytest.mark.parametrize("address", ["", "192.0.2.1"])
def test_key_files_with_the_usual_names_are_kept(with_config: Resolve, names: list[str], address: str) -> None:
    found = with_config("".join(f"IdentityFile ~/.ssh/{name}\n" for name in names), address=address)
    assert [path.name for path in found.identities] == names
    assert bool(found.default_identities) == (not names)
