"""A name that only etcd's container defines leads to the same address for Requorum. Only loopback is contacted."""

import os
import socket
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.cli.init.from_host import find_members
from requorum.etcd.config.model import EtcdConfig, Launch, parse_hosts
from requorum.hosts.changes.membership import PromoteMember
from requorum.hosts.diagnosis.endpoints import host_addresses
from requorum.hosts.diagnosis.lineage import host_of
from requorum.hosts.facts.network.addresses import parse_resolved, resolve_command
from requorum.hosts.facts.shell import CTL
from requorum.hosts.launchers.facts import preamble
from requorum.remote.probes import ports
from tests import needs
from tests.unit import builders as b
from tests.unit import kubeadm_manifest
from tests.unit.etcd.quadlets import FOLDER, quadlet
from tests.unit.hosts.launchers.facts.compose_reports import read, reported
from tests.unit.local_shell import LocalShell, stand_in

ALIASES = "\nspec:\n  hostAliases:\n  - {ip: 192.0.2.1, hostnames: [a, B]}\n"
# The host knows this name too, by another address.
BOUND = preamble.variables(quadlet("AddHost=localhost:127.0.0.9"), "etcd.service")


@pytest.fixture
def url() -> Iterator[str]:
    with socket.create_server(("127.0.0.9", 0)) as server:
        yield f"http://localhost:{server.getsockname()[1]}"


def output(script: str, **variables: str) -> str:
    result = LocalShell(variables=BOUND | variables).run(script, seconds=20)
    return result.stdout + result.stderr


@pytest.mark.parametrize(
    "conf",
    [
        read(reported(extra_hosts=["b=192.0.2.1", "a:192.0.2.1"])),
        read(reported(extra_hosts={"a": "192.0.2.1", "b": "192.0.2.1"})),
        quadlet("PodmanArgs=--add-host a:192.0.2.1 --add-host=b=192.0.2.1"),
        quadlet("AddHost=a;b:192.0.2.1"),
        quadlet("Pod=kv.pod", {f"{FOLDER}/kv.pod": "[Pod]\nAddHost=a:192.0.2.1\nAddHost=b:192.0.2.1\n"}),
        kubeadm_manifest.parsed(kubeadm_manifest.MANIFEST.replace("\nspec:\n", ALIASES)),
    ],
)
def test_every_runtime_defines_names(conf: EtcdConfig) -> None:
    assert conf.hosts == (("a", "192.0.2.1"), ("b", "192.0.2.1"))
    assert conf.resolve_url("https://B.:2380") == "https://192.0.2.1:2380"


def test_only_plain_names_with_an_address_count() -> None:
    entries = ["a:::1", "b=[::2]", "c:host-gateway", "d", "e:$(id)", "*:192.0.2.1", ":192.0.2.1"]
    assert parse_hosts(entries) == (("a", "::1"), ("b", "::2"), ("c", "127.0.0.1"))


def test_a_listening_member_is_noticed(url: str) -> None:
    assert ports.parse(output(ports.command([url]))) == (url,)
    assert ports.parse(output(ports.command([url]), etcd_hosts="")) == ()


def test_a_listening_learner_is_promoted(url: str) -> None:
    fake = f'ctl() {{ case $* in "member list") echo "7, {url}, ";; "member promote 7") ;; *) return 1;; esac; }}'
    assert output(f"{fake}\nact() {{\n{PromoteMember('h', 'm', (url,)).act()}\n}}\nact && echo done") == "done\n"


def test_a_move_is_judged_by_the_containers_names() -> None:
    assert parse_resolved(output(resolve_command(["localhost"]))) == {"localhost": ("127.0.0.9",)}


@pytest.mark.skipif(os.geteuid() != 0, reason="a mount namespace needs root")
def test_with_tls_etcdctl_keeps_the_name(tmp_path: Path) -> None:
    needs.require_namespaces("--mount")
    before = Path("/etc/hosts").read_text()
    fake = stand_in(tmp_path, "etcdctl", 'echo "$1"; getent ahosts localhost | cut -d " " -f 1 | sort -u') / "etcdctl"
    found = output(CTL + "ctl version", etcd_client_urls="https://localhost:2379", etcdctl_path=str(fake))
    assert found.split() == ["--endpoints=https://localhost:2379", "127.0.0.9"]
    assert Path("/etc/hosts").read_text() == before


def test_a_member_is_matched_to_its_host_by_a_defined_name() -> None:
    inventory, other = b.inventory(2), replace(b.member(1), peer_urls=("http://pg1:2380",))
    address = inventory.host(b.name(1)).address
    conf = replace(b.conf(0), launch=Launch("etcd", hosts=(("pg1", address),)))
    facts = replace(b.healthy(0, (b.member(0), other)), conf=conf)
    survey = b.survey(facts, b.unreachable(1))
    assert host_of(other, inventory, survey) == host_addresses(inventory, survey)["pg1"] == b.name(1)
    assert find_members(facts).peers[1].peer_hosts == (address,)
