"""What follows from Compose's report about a service. The reports here are fakes."""

from __future__ import annotations

import json
import subprocess
from dataclasses import replace

import pytest

from requorum.etcd.config.compose.project import Created, Project
from requorum.etcd.config.model import ConfigError, EtcdConfig
from requorum.facts import compose_settings, config_files
from requorum.facts.config_files import Files
from requorum.facts.discovery_errors import DiscoveryError
from requorum.remote.recording import recorded_output

PROJECT = Project("kv", "etcd", "/kv", ("/kv/compose.yaml",))
COMMAND = ("etcd", "--data-dir=/data", "--advertise-client-urls=http://kv:2379")
ANONYMOUS = f"/docker/volumes/{'a' * 64}/_data"
VOLUMES = {
    "plain": {"name": "kv_plain"},
    "bound": {"name": "kv_bound", "driver_opts": {"o": "bind", "device": "/ssd"}},
    "nfs": {"name": "kv_nfs", "driver_opts": {"type": "nfs", "device": ":/export"}},
}
NETWORKS = {"lan": {"driver": "macvlan"}, "shared": {"external": True}}
PORTS = [{"published": "2379", "target": 2379}]


def volume(source: str = "") -> list[dict[str, str]]:
    return [{"type": "bind" if source.startswith("/") else "volume", "source": source, "target": "/data"}]


def container(source: str = "") -> Created:
    return Created("etcd:3", command=COMMAND, mounts=((source, "/data"),) if source else ())


def reported(**keys: object) -> Files:
    service = {"image": "etcd:3", "command": COMMAND, "network_mode": "host", "volumes": volume("/srv"), **keys}
    answers = {
        "compose": json.dumps({"services": {"etcd": service}, "volumes": VOLUMES, "networks": NETWORKS}),
        "root": "/docker",
    }
    texts = {"/kv/compose.yaml": f"services:\n  etcd:\n    command: {' '.join(COMMAND)}\n"}
    return Files(texts, ("/kv/.env",), answers={**answers, "image etcd:3": '{"Id": "new"}'})


def read(files: Files, created: Created | None = None) -> EtcdConfig:
    return compose_settings.read_settings("a", PROJECT, created, files)


@pytest.mark.parametrize(
    ("volumes", "created", "path"),
    [
        (volume("/srv"), container("/srv"), "/srv"),
        (volume("/srv"), replace(container("/srv"), image="renamed", image_id="new"), "/srv"),
        (volume("plain"), None, "/docker/volumes/kv_plain/_data"),
        (volume("plain"), container("/linked/volumes/kv_plain/_data"), "/docker/volumes/kv_plain/_data"),
        (volume("bound"), container("/docker/volumes/kv_bound/_data"), "/ssd"),
        (volume(), container(ANONYMOUS), ANONYMOUS),
        ([], container(ANONYMOUS), ANONYMOUS),
    ],
)
def test_data_is_found_on_the_host(volumes: object, created: Created | None, path: str) -> None:
    assert read(reported(volumes=volumes), created).data_dir == path


@pytest.mark.parametrize(
    ("files", "created", "code", "says"),
    [
        (reported(volumes=[]), container(), "data-in-container", "docker cp -a kv-etcd-1:/data"),
        (reported(), container(), "data-in-container", "Do not remove"),
        (reported(), replace(container("/srv"), command=("etcd",)), "data-in-container", "/default.etcd"),
        (reported(volumes=volume()), None, "data-in-container", "docker volume ls"),
        (reported(volumes=volume("nfs")), container("/docker/volumes/kv_nfs/_data"), "data-in-container", "local"),
        (reported(), container("/home/op/data"), "settings-not-applied", "would use /srv"),
        (reported(command=[*COMMAND, "--name=b"]), None, "config-unreadable", "another value of ETCD_NAME"),
        (reported() | Files(answers={"compose": ""}), None, "config-unreadable", "-f /kv/compose.yaml config"),
        (reported() | Files(answers={"no-plugin": "1.29.2"}), None, "compose-missing", "docker-compose 1.29.2"),
        (replace(reported(), texts={}, missing=PROJECT.files), None, "config-missing", "/kv/compose.yaml"),
        (reported(network_mode="bridge"), None, "port-not-published", "127.0.0.1:2379:2379"),
        (reported(network_mode="bridge", networks=["shared"]), None, "port-not-published", "127.0.0.1:2379:2379"),
        (reported(network_mode="bridge", networks=["lan"], ports=PORTS), None, "port-not-published", "macvlan"),
        (reported(), replace(container("/srv"), image="etcd:2"), "settings-not-applied", "name etcd:2 in"),
        (reported(), replace(container("/srv"), image_id="old"), "settings-not-applied", "docker tag old etcd:3"),
        (reported(), replace(container("/srv"), command=(*COMMAND, "--wal-dir=/w")), "data-in-container", "/w,"),
    ],
)
def test_refusals(files: Files, created: Created | None, code: str, says: str) -> None:
    with pytest.raises(DiscoveryError) as raised:
        read(files, created)
    problem = raised.value.problem
    assert (problem.code, raised.value.is_blank) == (code, False)
    assert says in problem.summary + problem.remedy


@pytest.mark.parametrize(("address", "reached"), [("", "127.0.0.1"), ("192.0.2.1", "192.0.2.1"), ("::", "[::1]")])
def test_member_is_reached_through_its_published_port(address: str, reached: str) -> None:
    conf = read(reported(network_mode="bridge", ports=[{"host_ip": address, "published": "12379", "target": 2379}]))
    assert conf.local_client_urls == ("http://kv:12379", f"http://{reached}:12379")
    assert (conf.client_urls, conf.client_ports) == (("http://kv:2379",), {12379})


def test_name_from_extra_hosts_is_resolved() -> None:
    conf = read(reported(extra_hosts=["kv=192.0.2.1"]))
    assert conf.local_client_urls == ("http://192.0.2.1:2379",)


def test_compose_must_confirm_an_edit() -> None:
    conf = read(reported())
    edited = Files(conf.edits({"name": "b"}))
    assert compose_settings.updated(conf.source, reported(command=[*COMMAND, "--name=b"]) | edited) == conf.source
    assert compose_settings.updated(conf.source, reported(volumes=volume("/other"))) is None
    with pytest.raises(ConfigError, match="another value of --name"):
        compose_settings.updated(conf.source, reported() | edited)


def test_answers_are_not_recorded() -> None:
    command = config_files.command([], "answer compose s3cret")
    output = subprocess.run(["bash", "-c", command], capture_output=True, text=True, check=True).stdout
    assert config_files.parse(output).answers == {"compose": "s3cret"}
    assert recorded_output(command, output) == ""
