"""What Compose and Docker report about a member."""

import json

from requorum.etcd.config.compose.project import Created, Project
from requorum.etcd.config.model import EtcdConfig
from requorum.hosts.launchers.facts import compose_settings
from requorum.remote.probes.files import Files

PROJECT = Project("kv", "etcd", "/kv", ("/kv/compose.yaml",))
COMMAND = ("etcd", "--data-dir=/data", "--advertise-client-urls=http://kv:2379")
VOLUMES = {
    "plain": {"name": "kv_plain"},
    "external": {"name": "kv_external", "external": True},
    "bound": {"name": "kv_bound", "driver_opts": {"o": "bind", "device": "/ssd"}},
    "nfs": {"name": "kv_nfs", "driver_opts": {"type": "nfs", "device": ":/export"}},
}
NETWORKS = {"lan": {"driver": "macvlan"}, "shared": {"external": True}}


def volume(source: str = "") -> list[dict[str, str]]:
    return [{"type": "bind" if source.startswith("/") else "volume", "source": source, "target": "/data"}]


def container(source: str = "") -> Created:
    names = (("/data", source.split("/")[-2]),) if source.endswith("/_data") else ()
    return Created("etcd:3", command=COMMAND, mounts=((source, "/data"),) if source else (), volume_names=names)


def reported(**keys: object) -> Files:
    service = {"image": "etcd:3", "command": COMMAND, "network_mode": "host", "volumes": volume("/srv"), **keys}
    answers = {
        "compose": json.dumps({"services": {"etcd": service}, "volumes": VOLUMES, "networks": NETWORKS}),
        **{f"volume kv_{name}": f"absent\n/docker/volumes/kv_{name}/_data\n" for name in VOLUMES},
        "volume kv_external": 'reported\n\n{"Options": {"o": "bind", "device": "/external"}}',
        "image old": '{"Id": "old"}',
        "image etcd:2": "",
    }
    texts = {"/kv/compose.yaml": f"services:\n  etcd:\n    command: {' '.join(COMMAND)}\n"}
    return Files(texts, ("/kv/.env",), answers={**answers, "image etcd:3": '{"Id": "new"}'})


def read(files: Files, created: Created | None = None) -> EtcdConfig:
    return compose_settings.read_settings("a", PROJECT, created, files)
