"""A host with `connection: local`: which machine it is, and what is refused."""

import socket
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.cli import main
from requorum.hosts.diagnosis.health import reachability
from requorum.hosts.diagnosis.unreachable import unreachable_host_problem
from requorum.hosts.recovery.backups.fetch import check_reports_location
from requorum.inventory import InventoryError, find_misplaced, load, this_machine
from requorum.inventory.this_machine import own_addresses
from requorum.run.unknown import UnreachableHost
from tests.unit.builders import conf, facts

RECORDS = {"alias.example.com": "192.0.2.1", "cp-0.other.example.com": "192.0.2.2", "localhost": "127.0.0.1"}


@pytest.fixture(autouse=True)
def fake_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    def resolve(name: str, seconds: float) -> list[str]:
        if name[0].isdigit() or name in RECORDS:
            return [RECORDS.get(name, name)]
        raise socket.gaierror

    monkeypatch.setattr(socket, "gethostname", lambda: "cp-0")
    monkeypatch.setattr(this_machine, "own_addresses", lambda: {"127.0.0.1", "192.0.2.1"})
    monkeypatch.setattr(this_machine, "resolve_within", resolve)


def text(name: str, address: str) -> str:
    return f"cluster: one\netcd:\n  hosts:\n    {name}: {{address: {address}, connection: local}}\n"


def test_addresses_are_read_from_the_kernel() -> None:
    assert {"127.0.0.1", "127.0.0.0", "127.255.255.255"} & own_addresses() == {"127.0.0.1"}


@pytest.mark.parametrize(
    ("name", "address", "is_here"),
    [
        ("a", "192.0.2.1", True),
        ("a", "CP-0", True),
        ("a", "alias.example.com", True),
        ("a", "cp-0.unresolved.example.com", True),
        ("cp-0", "127.0.0.1", True),
        ("cp-0", "192.0.2.2", False),
        ("cp-0", "cp-0.other.example.com", False),
        ("cp-1", "cp-1", False),
        ("cp-1", "127.0.0.1", False),
        ("localhost", "localhost", False),
    ],
)
def test_the_address_identifies_the_machine(name: str, address: str, is_here: bool) -> None:
    assert bool(find_misplaced(load(Path("i.yaml"), text(name, address).encode()))) != is_here


def test_a_command_refuses_another_machines_inventory(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "i.yaml").write_text(text("cp-1", "192.0.2.2"))
    assert main(["history", "-i", str(tmp_path / "i.yaml")]) == 4
    assert "etcd.hosts[cp-1].connection" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("more", "says"),
    [
        ("    b: {connection: local}", "at most one host"),
        ("masters: {hosts: {b: {connection: local}}}", "at most one host"),
        ("masters: {hosts: {a: {connection: ssh}}}", "the connection that this host has"),
        ("    b: {connection: docker}", "write local"),
    ],
)
def test_invalid_connections(more: str, says: str) -> None:
    with pytest.raises(InventoryError, match=says):
        load(Path("i.yaml"), (text("a", "cp-0") + more).encode())


def test_ansibles_local_connection_is_copied_only_for_this_machine(tmp_path: Path) -> None:
    source, output = tmp_path / "hosts.ini", tmp_path / "i.yaml"
    source.write_text("[etcd]\nlocalhost ansible_connection=local\ncp-1 ansible_connection=local\n")
    assert main(["init", "--from-ansible", str(source), "--no-connect", "-o", str(output)]) == 0
    assert [(host.address, host.is_local) for host in load(output).etcd.hosts] == [("cp-0", True), ("cp-1", False)]


def test_reports_must_be_outside_the_data(tmp_path: Path) -> None:
    host = replace(facts(0), conf=conf(0, ETCD_DATA_DIR=str(tmp_path / "link")))
    (tmp_path / "link").symlink_to(tmp_path / "etcd")
    assert [one.code for one in check_reports_location(host, tmp_path / "etcd/reports")] == ["backup-inside-data"]
    assert check_reports_location(host, tmp_path / "etcd-reports") == []


def test_a_failure_is_not_blamed_on_ssh() -> None:
    host = UnreachableHost("a", "sudo refused", "Give the password.", alive=True, is_local=True)
    for problem in (*reachability(host, lost=False), unreachable_host_problem(host, (), {})):
        assert "sudo refused" in problem.summary
        assert "SSH" not in problem.summary
        assert problem.remedy == "Give the password."
