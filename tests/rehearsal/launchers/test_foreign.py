"""Containers that Requorum cannot recover are named by every command, with real Docker and Podman."""

from pathlib import Path

from lab import Lab, compose
from requorum.plugin.output.layout import flatten
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import put, refused
from tests.rehearsal.helpers.init_runs import requorum
from tests.rehearsal.helpers.runbook_runs import run

IMAGE = "registry.example.com/etcd:lab"
BY_HAND = f"run -d --name kv --network host --entrypoint /usr/local/bin/etcd {IMAGE}"


def assert_named(lab: Lab, directory: Path, *says: str) -> None:
    keys = ("--identity-file", str(lab.secrets / "id_ed25519"), "--known-hosts", str(lab.secrets / "known_hosts"))
    init = requorum(directory, "init", "--from-host", f"root@{lab.hosts[0].address}", *keys)
    check = run(lab, "checks/")
    for code, output in ((init.returncode, flatten(init.stdout)), (check.exit, check.flat)):
        assert code != 0
        assert all(phrase in output for phrase in says), output
    refused(lab, "", list(says))


def test_docker(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="compose")
    lab.run("etcd-0", f"{compose.COMMAND} down && docker {BY_HAND}")
    assert_named(lab, tmp_path, "data-in-container", "docker pause kv")

    put(lab, "etcd-0", "/srv/kv/join.sh", '#!/bin/sh\netcdctl member add "$NAME"\nexec etcd\n', mode="0755")
    service = f"{{image: '{IMAGE}', network_mode: host, entrypoint: /join.sh, volumes: ['./join.sh:/join.sh']}}"
    put(lab, "etcd-0", "/srv/kv/compose.yaml", f"services: {{etcd: {service}}}\n")
    lab.run("etcd-0", "docker rm -f kv && cd /srv/kv && docker compose create")
    assert_named(lab, tmp_path, "entry-script-changes-members", "the script /join.sh", "etcdutl snapshot restore")


def test_podman(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="podman")
    lab.run("etcd-0", "systemctl stop etcd && rm /etc/containers/systemd/etcd* && systemctl daemon-reload")
    lab.run("etcd-0", f"podman create --name kv {IMAGE} /usr/local/bin/etcd")
    assert_named(lab, tmp_path, "data-in-container", "podman cp kv:")
