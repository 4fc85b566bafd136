"""What follows from Compose's report about a service. The reports here are fakes."""

import json
import subprocess
from dataclasses import replace
from typing import Any

import pytest

from requorum.etcd.config import bitnami
from requorum.etcd.config.compose.project import Created
from requorum.etcd.config.compose.source import ComposeSource
from requorum.etcd.config.model import ConfigError, Port
from requorum.hosts.diagnosis.wording import etcdctl
from requorum.hosts.launchers.facts import compose_settings, config_files, preamble
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError
from requorum.remote.probes.files import Files, parse_files
from requorum.remote.recording import recorded_output
from tests.unit.hosts.launchers.facts.compose_reports import COMMAND, PROJECT, container, read, reported, volume

ANONYMOUS = f"/docker/volumes/{'a' * 64}/_data"
PORTS = [{"published": "2379", "target": 2379}]


@pytest.mark.parametrize(
    ("volumes", "created", "path"),
    [
        (volume("/srv"), container("/srv"), "/srv"),
        (volume("/srv"), replace(container("/srv"), image="renamed", image_id="new"), "/srv"),
        (volume("plain"), None, "/docker/volumes/kv_plain/_data"),
        (volume("plain"), container("/linked/volumes/kv_plain/_data"), "/docker/volumes/kv_plain/_data"),
        (volume("bound"), container("/docker/volumes/kv_bound/_data"), "/ssd"),
        (volume("external"), container("/docker/volumes/kv_external/_data"), "/external"),
        (volume(), container(ANONYMOUS), ANONYMOUS),
        ([], container(ANONYMOUS), ANONYMOUS),
    ],
)
def test_data_is_found_on_the_host(volumes: object, created: Created | None, path: str) -> None:
    assert read(reported(volumes=volumes), created).data_dir == path


@pytest.mark.parametrize(
    ("files", "created", "code", "says"),
    [
        (reported(volumes=[]), container(), "data-in-container", "docker cp kv-etcd-1:/data"),
        (reported(), container(), "data-in-container", "Do not remove"),
        (reported(), replace(container("/srv"), command=("etcd",)), "data-in-container", "/default.etcd"),
        (reported(volumes=volume()), None, "data-in-container", "docker volume ls"),
        (reported(volumes=volume("nfs")), container("/docker/volumes/kv_nfs/_data"), "data-in-container", "local"),
        (reported(), container("/home/op/data"), "settings-not-applied", "would use /srv"),
        (reported(command=[*COMMAND, "--name=b"]), None, "config-unreadable", "another value of ETCD_NAME"),
        (reported() | Files(answers={"compose": ""}), None, "config-unreadable", "-f /kv/compose.yaml config"),
        (reported() | Files(answers={"no-plugin": "1.29.2"}), None, "compose-missing", "docker-compose 1.29.2"),
        (replace(reported(), texts={}, missing=PROJECT.files), None, "config-missing", "/kv/compose.yaml"),
        (reported(network_mode="bridge") | Files(answers={"no-nsenter": "yes"}), None, "port-not-published", "nsenter"),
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
    assert f"{12379:04X}" in preamble.variables(conf, "docker.service")["etcd_published"].split("|")


@pytest.mark.parametrize("keys", [{}, {"networks": ["shared"]}, {"networks": ["lan"], "ports": PORTS}])
def test_member_without_a_published_port_is_queried_in_its_container(keys: dict) -> None:
    conf = read(reported(network_mode="bridge", **keys))
    assert conf.local_client_urls == ("http://127.0.0.1:2379",)
    assert not conf.client_ports | conf.peer_ports, "another program may have these ports on the host"
    assert preamble.variables(conf, "docker.service")["etcd_inner_data_dir"] == "/data"
    assert etcdctl(conf, "defrag").startswith("  docker exec -e ETCDCTL_API=3 kv-etcd-1 etcdctl defrag ")


def of_bitnami(**environment: str) -> Files:
    mounts = [{"type": "bind", "source": "/srv", "target": "/bitnami"}]
    image = {"Config": {"Entrypoint": [bitnami.ENTRY_SCRIPT], "Cmd": [bitnami.RUN_SCRIPT]}}
    text = f"services:\n  etcd:\n    environment: {json.dumps(environment)}\n"
    files = reported(command=None, volumes=mounts, environment=environment)
    return files | Files({"/kv/compose.yaml": text}, answers={"image etcd:3": json.dumps(image)})


def test_bitnamis_scripts_decide_the_data_directory_and_the_default_urls() -> None:
    conf = read(of_bitnami(ETCD_DATA_DIR="/ignored"))
    assert conf.data_dir == "/srv/etcd/data"
    assert conf.client_urls == ("http://127.0.0.1:2379",)


def test_no_edit_gives_bitnamis_scripts_a_second_member() -> None:
    conf = read(of_bitnami(ETCD_NAME="a"))
    assert conf.edits({"initial-cluster": "a=http://a:2380"})
    with pytest.raises(ConfigError):
        conf.edits({"initial-cluster": "a=http://a:2380,b=http://b:2380"})


def test_file_that_bitnamis_scripts_write_is_refused() -> None:
    with pytest.raises(DiscoveryError, match="ETCD_CFG_"):
        read(of_bitnami(ETCD_CFG_NAME="a"))


def test_name_from_extra_hosts_is_resolved() -> None:
    conf = read(reported(extra_hosts=["kv=192.0.2.1"]))
    assert conf.local_client_urls == ("http://192.0.2.1:2379",)


def compared(files: Files, **existing: Any) -> ComposeSource:
    source = read(files, replace(container("/srv"), **existing)).source
    assert isinstance(source, ComposeSource)
    return source


def with_variable(key: str, written: str, value: str, **keys: object) -> Files:
    files = reported(environment={key: value}, **keys)
    return files | Files({path: f"{text}    environment: ['{key}={written}']\n" for path, text in files.texts.items()})


def test_another_image_does_not_stop_the_survey() -> None:
    assert "name etcd:2 in" in compared(reported(), image="etcd:2").image_problems[0].remedy
    assert "docker tag old etcd:3" in compared(reported(), image_id="old").image_problems[0].remedy
    assert compared(reported(), image_id="new").image_problems == ()


@pytest.mark.parametrize(
    ("key", "old", "written", "new", "says"),
    [
        ("ETCD_CLIENT_CERT_AUTH", "true", "${AUTH:-false}", "false", ["ETCD_CLIENT_CERT_AUTH from true to false"]),
        ("ETCD_CLIENT_CERT_AUTH", "true", "${AUTH:-true}", "true", []),
        ("ETCD_AUTH_TOKEN", "s3cret", "$TOKEN", "", ["the value of ETCD_AUTH_TOKEN"]),
        ("PASSWORD", "s3cret", "$PASSWORD", "", ["the value of PASSWORD"]),
        ("ETCD_QUOTA_BACKEND_BYTES", "8", "${Q:-2}", "2", ["ETCD_QUOTA_BACKEND_BYTES from 8 to 2"]),
        ("ETCD_QUOTA_BACKEND_BYTES", "2", "8", "8", []),
        ("ETCD_INITIAL_CLUSTER_STATE", "new", "${STATE:-existing}", "existing", []),
    ],
)
def test_variables_are_compared_with_the_container(key: str, old: str, written: str, new: str, says: list[str]) -> None:
    source = compared(with_variable(key, written, new), environment={key: old, "NO_PROXY": "added-by-docker"})
    assert [one.text for one in source.differences] == says


def test_flags_mounts_ports_and_the_user_are_compared_with_the_container() -> None:
    source = compared(
        reported(network_mode="bridge", ports=PORTS, user="0"),
        command=(*COMMAND, "--client-cert-auth"),
        mounts=(("/srv/", "/data"), ("/home/op/dumps", "/dumps")),
        ports=(Port("127.0.0.1", 2379, 2379),),
        user="1000",
        hosts=(("kv", "192.0.2.1"),),
    )
    assert [one.text for one in source.differences] == [
        "--client-cert-auth from true to nothing",
        "the mount at /dumps from /home/op/dumps to nothing",
        "`user` from 1000 to 0",
        "`ports` from 127.0.0.1:2379:2379 to 0.0.0.0:2379:2379",
        "`extra_hosts` from kv=192.0.2.1 to nothing",
    ]


@pytest.mark.parametrize("key", ["ETCD_CERT_FILE", "ETCD_CONFIG_FILE"])
def test_a_file_in_the_operators_home_is_not_called_missing(key: str) -> None:
    volumes = [*volume("/srv"), {"type": "bind", "source": "/root/kv", "target": "/c"}]
    files = with_variable(key, "/c/file", "/c/file", volumes=volumes) | Files(missing=("/root/kv/file",))
    with pytest.raises(DiscoveryError, match="the mount at /c from /home/op/kv to /root/kv"):
        compared(files, mounts=(("/srv", "/data"), ("/home/op/kv", "/c")))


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
    assert parse_files(output).answers == {"compose": "s3cret"}
    assert recorded_output(command, output) == ""
