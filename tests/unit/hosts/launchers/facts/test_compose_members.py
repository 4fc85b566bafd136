"""Several members on one host are told from a Compose file that several hosts share."""

import json
from types import SimpleNamespace

import pytest

from requorum.etcd.config.compose.project import Created, Project
from requorum.hosts.launchers.containers.docker import Container, members
from requorum.hosts.launchers.facts.compose_members import check_single_member
from requorum.remote.probes.files import Files
from tests.unit.hosts.launchers.facts.foreign_hosts import service


def member(peer: str, published: int = 0, **keys: object) -> dict:
    return {
        "image": "coreos/etcd:v3",
        "environment": {
            "ETCD_INITIAL_ADVERTISE_PEER_URLS": f"http://{peer}",
            "ETCD_DATA_DIR": "/data/kv",
            "ETCD_INITIAL_CLUSTER": "a=A,b=B",
        },
        "ports": [{"published": str(published), "target": 2380}] if published else [],
        "volumes": [{"type": "bind", "source": "/my data", "target": "/data"}],
        **keys,
    }


def check(own: dict, other: dict, *containers: Container):
    files = Files(answers={"services": json.dumps({"services": {"a": own, "b": other}})})
    found = SimpleNamespace(member_containers=members(containers, ()), files=files)
    return check_single_member("host", found, Project("kv", "a", "/kv", ("/kv/compose.yaml",)))


FIXED = {"net": {"ipv4_address": "192.0.2.2"}}
TOGETHER = {
    "names of services": (member("a:2380"), member("b:2380")),
    "published too": (member("a:2380", 12380), member("b:2380", 2380)),
    "ports of the host": (member("192.0.2.1:1", 1), member("192.0.2.1:2", 2)),
    "fixed addresses": (member("192.0.2.1:2380", 1), member("192.0.2.2:2380", 2380, networks=FIXED)),
    "host's network": (member("localhost:1", network_mode="host"), member("localhost:2", network_mode="host")),
    "loopback": (member("127.0.0.1:1", network_mode="host"), member("127.0.0.2:1", network_mode="host")),
}
ALONE = {
    "cluster of its own": (member("a:2380"), {"image": "coreos/etcd:v3"}),
    "waits for etcd": (member("a:2380"), {"image": "app", "command": ["./wait-for.sh", "etcd", "--", "app"]}),
    "short host names": (member("node1:1", 1), member("node2:2", 2)),
    "a profile for each host": (member("a:2380", profiles=["a"]), member("b:2380", profiles=["b"])),
    "same ports": (member("a:2380", 2380), member("b:2380", 2380)),
    "other address": (member("192.0.2.1:1", 1), member("192.0.2.2:2", 2)),
    "host's network": (member("a:2380", network_mode="host"), member("b:2380", network_mode="host")),
    "client": (member("a:2380"), {"image": "coreos/etcd:v3", "command": ["etcdctl", "watch", "x"]}),
    "backup script": (member("a:2380"), {"image": "coreos/etcd:v3", "command": ["/backup.sh"]}),
    "proxy": (member("a:2380"), member("b:2380", command=["etcd", "grpc-proxy", "start"])),
}


@pytest.mark.parametrize("layout", TOGETHER)
def test_second_member_is_recognized_without_a_container(layout: str) -> None:
    problem = check(*TOGETHER[layout])
    assert problem.code == "several-members-on-host"
    assert "\n  cp -aT '/my data/kv' etcd-copies/b\n" in problem.remedy


@pytest.mark.parametrize(("status", "is_refused"), [("exited", True), ("created", False)])
def test_container_that_has_run_shows_where_its_member_is(status: str, is_refused: bool) -> None:
    definition = {"image": "coreos/etcd:v3", "command": ["etcd", "--config-file=/etcd.yaml"], "network_mode": "host"}
    container = Container("id", "kv-b-1", status, created=Created("coreos/etcd:v3"), labels=service("b"))
    assert bool(check(definition, definition, container)) is is_refused


@pytest.mark.parametrize("layout", ALONE)
def test_other_service_is_no_member_on_this_host(layout: str) -> None:
    assert check(*ALONE[layout]) is None


@pytest.mark.parametrize(
    ("command", "path"),
    [
        (["etcd", "--data-dir=/kv"], "/kv"),
        (["etcd", "--name=b"], "/b.etcd"),
        (["etcd", "--config-file=/y"], "DATA_DIR"),
    ],
)
def test_data_in_a_container_is_copied_from_its_path_if_that_is_known(command: list[str], path: str) -> None:
    other = member("b:2380", volumes=[], command=command)
    del other["environment"]["ETCD_DATA_DIR"]
    remedy = check(member("a:2380"), other).remedy
    assert f" cp b:{path} etcd-copies/b" in remedy
    assert ("DATA_DIR" in remedy) == (path == "DATA_DIR")
