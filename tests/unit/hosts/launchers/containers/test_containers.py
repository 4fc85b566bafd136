"""Which containers run etcd, and which Compose project a host has with and without one."""

import base64
import json
from dataclasses import replace

import pytest

from requorum.etcd.config.compose.project import Created, Project
from requorum.hosts.launchers.containers import docker as containers
from requorum.hosts.launchers.containers.docker import FORCE, FORCE_LABEL, LABEL
from requorum.hosts.launchers.facts import compose_settings, discovery
from requorum.hosts.launchers.facts import resolve as deployment
from requorum.hosts.launchers.facts.compose_settings import like_peers
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError
from requorum.remote.probes.files import Files
from tests.unit.hosts.launchers.facts.compose_reports import reported

PROJECT = Project("db", "etcd1", "/srv/db", ("/srv/db/compose.yaml",))
ONE_ETCD = "services:\n  etcd2: {image: 'coreos/etcd:v3.5'}\n  app: {image: patroni, ports: !reset []}\n"


def stored_line() -> str:
    """Return what discovery prints for a forced container while Docker is stopped."""
    labels = {
        "project": "db",
        "service": "etcd1",
        "project.working_dir": "/srv/db",
        "project.config_files": f"compose.yaml,{FORCE}",
    }
    config = {
        "ID": "abc",
        "Name": "/etcd",
        "State": {"Running": True},
        "HostnamePath": "/disk/docker/containers/abc/hostname",
        "Config": {
            "Image": "etcd",
            "Env": ["PASSWORD=secret", "ETCD_FORCE_NEW_CLUSTER=true"],
            "Labels": {FORCE_LABEL: "true", **{f"{LABEL}.{name}": value for name, value in labels.items()}},
        },
        "MountPoints": {
            "/data": {"Type": "volume", "Name": "db_data", "Source": "", "Destination": "/data"},
            "/force": {"Type": "bind", "Source": FORCE, "Destination": "/force"},
        },
    }
    files = config, {"RestartPolicy": {"Name": "always"}}
    return " ".join(base64.b64encode(json.dumps(one).encode()).decode() for one in files)


def test_a_stored_container_is_read_without_the_force() -> None:
    found = containers.parse(stored_line())
    assert found is not None
    assert (found.project, found.is_running, found.is_in_use) == (PROJECT, False, True)
    assert found.created.mounts == (("/disk/docker/volumes/db_data/_data", "/data"),)
    assert list(found.created.environment) == ["PASSWORD"]


def test_only_the_name_image_and_state_of_a_container_are_recorded() -> None:
    rest = "runtime=service etcd.service\nend=yes\n"
    output = f"container={stored_line()}\ncontainer=damaged\n{rest}"
    assert discovery.recorded(output) == f"container=etcd etcd unknown\n{rest}"


@pytest.mark.parametrize(
    ("image", "command", "expected"),
    [
        ("coreos/etcd:v3.5", "/usr/local/bin/etcd", True),
        ("patroni", "/bin/sh /entrypoint.sh etcd --name a", True),
        ("own", "sh -c exec etcd --name a", True),
        ("bitnami/etcd:3.5", "/opt/bitnami/scripts/etcd/entrypoint.sh", True),
        ("coreos/etcd:v3.5", "etcd grpc-proxy start", False),
        ("coreos/etcd:v3.5", "etcdctl snapshot save /backup/etcd", False),
        ("busybox", "chown 1000 /var/lib/etcd", False),
        ("patroni", "patroni --etcd etcd:2379", False),
        ("coredns", "/coredns --backend etcd", False),
        ("etcdkeeper", "/entrypoint.sh", False),
    ],
)
def test_which_commands_start_a_member(image: str, command: str, expected: bool) -> None:
    assert containers.is_member_command(image, command.split()) is expected


def test_a_host_without_a_container_has_its_own_files_and_service() -> None:
    files = {"/srv/db/docker-compose.yml": ONE_ETCD, "/srv/db/docker-compose.override.yml": "services: {}"}
    assert like_peers([PROJECT], files.get) == replace(PROJECT, service="etcd2", files=tuple(files))


@pytest.mark.parametrize(
    ("peers", "text"),
    [
        ([PROJECT], ONE_ETCD + "  etcd1: {image: etcd}\n"),
        ([PROJECT], "services: ["),
        ([PROJECT, replace(PROJECT, name="other")], ONE_ETCD),
        ([replace(PROJECT, env_files=("/srv/db/first.env",))], ONE_ETCD),
        ([replace(PROJECT, files=("/srv/db/first.yaml",))], ONE_ETCD),
    ],
)
def test_no_project_is_guessed(peers: list[Project], text: str) -> None:
    assert like_peers(peers, {"/srv/db/compose.yaml": text}.get) is None


def service(name: str, command: str, status: str = "exited", project: str = "db", **env: str) -> containers.Container:
    labels = {f"{LABEL}.project": project, f"{LABEL}.service": name, f"{LABEL}.project.working_dir": "/srv/db"}
    created = Created("etcd:3", command=tuple(command.split()), environment=env)
    return containers.Container(f"id-{name}", name, status, "always", created, labels)


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (service("a", "etcd"), service("b", "sh /backup.sh"), "a"),
        (service("a", "etcd"), service("b", "sh /backup.sh", "running", "other"), "a"),
        (service("a", "/start.sh", "running"), service("b", "/backup.sh", "running"), "a"),
        (service("a", "/start.sh", ETCD_INITIAL_CLUSTER="a"), service("b", "/backup.sh"), "a"),
        (service("a", "/entrypoint.sh /opt/bitnami/scripts/etcd/run.sh"), service("b", "/entrypoint.sh cron"), "a"),
        (service("a", "etcd", "running"), service("b", "etcd --name b"), "ab"),
        (service("a", "/start.sh 1", "running"), service("b", "/start.sh 2"), "ab"),
        (service("a", "etcd"), service("b", "/start.sh", ETCD_INITIAL_CLUSTER="b"), "ab"),
        (service("a", "etcd", "running"), service("b", "/start.sh", project="other"), "ab"),
    ],
)
def test_a_sidecar_is_no_member(first: containers.Container, second: containers.Container, expected: str) -> None:
    groups = ["/docker/id-a"] if first.is_running else []
    assert "".join(one.name for one in containers.members([first, second], groups)) == expected


def test_a_sidecar_in_the_files_is_no_member() -> None:
    files = {"/srv/db/compose.yaml": ONE_ETCD + "  backup: {image: etcd, command: sh /backup.sh}\n"}
    assert like_peers([PROJECT], files.get) == replace(PROJECT, service="etcd2")


def test_a_sidecar_does_not_replace_a_removed_container() -> None:
    sidecar, files = service("backup", "/backup.sh", "running"), reported()
    text = files.texts["/kv/compose.yaml"] + "  backup: {image: etcd, command: /backup.sh}\n"
    sidecar = replace(sidecar, labels={**sidecar.labels, f"{LABEL}.project.config_files": "kv.yaml"})
    files = replace(files, texts={"/srv/db/kv.yaml": text}, missing=("/srv/db/.env",))
    found = deployment.interpret("a", discovery.Discovered(files=files, has_docker=True, containers=(sidecar,)))
    assert containers.project_of(found.conf) == Project("db", "etcd", "/srv/db", ("/srv/db/kv.yaml",))


@pytest.mark.parametrize("paths", [("/data/compose/12/docker-compose.yml",), ()])
def test_portainer_is_named(paths: tuple[str, ...]) -> None:
    project = Project("db", "etcd", "/data/compose/12", paths)
    with pytest.raises(DiscoveryError) as raised:
        compose_settings.read_settings("a", project, None, Files(missing=paths, answers={"compose": ""}))
    assert "docker cp portainer:/data/compose/12/. /data/compose/12" in raised.value.problem.remedy
