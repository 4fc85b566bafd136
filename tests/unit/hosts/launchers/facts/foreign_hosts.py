"""Add services and containers to a fake host."""

import json

from tests.unit.hosts.facts.fake_systemd_host import FakeSystemdHost
from tests.unit.local_shell import stand_in


def add_container(
    host: FakeSystemdHost, name: str, labels: dict[str, str], image: str = "coreos/etcd:v3", *, is_retired: bool = False
) -> None:
    stand_in(host.root / "fakes", "docker", "exit 1")
    state, policy = ({"Status": "exited"}, "unless-stopped") if is_retired else ({}, "always")
    config = {"ID": f"id-{name}", "Name": f"/{name}", "State": state, "Config": {"Image": image, "Labels": labels}}
    files = {"config.v2.json": config, "hostconfig.json": {"RestartPolicy": {"Name": policy}}}
    host.write({f"/var/lib/docker/containers/{name}/{file}": json.dumps(value) for file, value in files.items()})


def service(name: str) -> dict[str, str]:
    labels = {"project": "kv", "service": name, "project.working_dir": "/kv"}
    return {f"com.docker.compose.{key}": value for key, value in labels.items()}
