"""Address resolution, tested with a fake resolver."""

import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from requorum.inventory import Inventory, find_duplicates, load, ssh_config

NAMES = {"a.example.com": "192.0.2.1", "b.example.com": "192.0.2.2", "also-a.example.com": "192.0.2.1"}


def resolver(name: str) -> frozenset[str]:
    if name not in NAMES:
        raise socket.gaierror(-2, "Name or service not known")
    return frozenset({NAMES[name]})


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / ".ssh").mkdir()
    (tmp_path / ".ssh/config").touch()
    ssh_config.forget()
    yield tmp_path
    ssh_config.forget()


def inventory(directory: Path, *hosts: str) -> Inventory:
    path = directory / "prod.yaml"
    path.write_text("cluster: a\netcd:\n  hosts:\n" + "".join(f"    {host}\n" for host in hosts))
    return load(path)


def test_all_resolve(home: Path) -> None:
    assert find_duplicates(inventory(home, "a.example.com: {}", "b: {address: b.example.com}"), resolver=resolver) == ()


def test_a_name_that_is_gone_from_dns_leaves_the_inventory_valid(home: Path) -> None:
    found = inventory(home, "a.example.com: {}", "x.example.com: {}", "b: {address: y.example.com}")
    assert find_duplicates(found, resolver=resolver) == ()


def test_a_lost_host_need_not_resolve_but_must_be_distinct(home: Path) -> None:
    assert find_duplicates(inventory(home, "a.example.com: {}", "x.example.com: {lost: true}"), resolver=resolver) == ()
    (problem,) = find_duplicates(
        inventory(home, "a.example.com: {}", "also-a.example.com: {lost: true}"), resolver=resolver
    )
    assert "'a.example.com'" in problem.found


def test_two_names_for_one_machine_are_reported(home: Path) -> None:
    (problem,) = find_duplicates(inventory(home, "a.example.com: {}", "also-a.example.com: {}"), resolver=resolver)
    assert problem.line == 5
    assert "192.0.2.1 like 'a.example.com' in line 4" in problem.found


def test_a_hanging_resolver_times_out(home: Path) -> None:
    end = threading.Event()

    def hanging(name: str) -> frozenset[str]:
        if name == "x.example.com":
            end.wait(30)
        return frozenset({"192.0.2.1"})

    found = inventory(home, "x.example.com: {}", "a.example.com: {}", "also-a.example.com: {}")
    (problem,) = find_duplicates(found, deadline=1, resolver=hanging)
    end.set()
    assert "like 'a.example.com'" in problem.found


def test_ssh_config_says_what_to_resolve_and_where(home: Path) -> None:
    (home / ".ssh/config").write_text(
        "Host short\n HostName b.example.com\nHost far.*\n ProxyJump a.example.com\n"
        "Host vagrant-*\n HostName a.example.com\nHost vagrant-1\n Port 2200\nHost vagrant-2\n Port 2201\n"
    )
    hosts = ("short: {}", "far.example.com: {}", "vagrant-1: {}", "vagrant-2: {}", "b.example.com: {}")
    (problem,) = find_duplicates(inventory(home, *hosts), resolver=resolver)
    assert "192.0.2.2 like 'short'" in problem.found


def test_names_behind_a_jump_host_are_not_resolved(home: Path) -> None:
    """The ProxyJump may be in an included file, and may match the host's name instead of its address."""
    (home / ".ssh/config").write_text("Include prod\n")
    (home / ".ssh/prod").write_text("Host *.internal near\n ProxyJump a.example.com\n")
    found = inventory(home, "x.internal: {}", "near: {address: y.example.com}", "a.example.com: {}")
    assert find_duplicates(found, resolver=lambda _: ["192.0.2.1"]) == ()


def test_a_broken_ssh_config_is_not_reported_as_a_wrong_address(home: Path) -> None:
    """The name may be an alias in that file. `prepare_logins` reports the file itself."""
    (home / ".ssh/config").write_text("what is this\x00\nMatch\n")
    assert find_duplicates(inventory(home, "a.example.com: {}", "also-a.example.com: {}"), resolver=resolver) == ()


def test_the_systems_resolver_takes_addresses_as_they_are(home: Path) -> None:
    hosts = ("a: {address: 192.0.2.1}", "b: {address: '2001:db8::1'}", "c: {address: localhost}")
    assert find_duplicates(inventory(home, *hosts)) == ()


def test_client_only_hosts_are_resolved_too(home: Path) -> None:
    path = home / "prod.yaml"
    path.write_text(
        "cluster: a\netcd:\n  hosts:\n    a.example.com: {}\nmasters:\n  hosts:\n    also-a.example.com: {}\n"
        "nodes:\n  hosts:\n    node-0: {address: x.example.com}\n"
    )
    (first,) = find_duplicates(load(path), resolver=resolver)
    assert (first.line, first.field) == (7, "masters.hosts[also-a.example.com].address")
    assert "192.0.2.1 like 'a.example.com' in line 4" in first.found
