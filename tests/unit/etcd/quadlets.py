"""A Quadlet file, and the unit that is generated from it."""

from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.config.unit import UnitSource
from tests.unit.etcd.units import IMAGE, variables

FOLDER = "/etc/containers/systemd"
QUADLET, DROP_IN = f"{FOLDER}/etcd.container", f"{FOLDER}/etcd.container.d/site.conf"
GENERATED = "/run/systemd/generator/etcd.service"
VOLUMES = "/var/lib/containers/storage/volumes"
ENVIRONMENT = variables("Environment={}={}\n")


def quadlet(lines: str, more: dict[str, str] | None = None) -> EtcdConfig:
    texts = {GENERATED: "", QUADLET: f"# Ours\n[Container]\nImage={IMAGE}\n{lines}\n", **(more or {})}
    paths = tuple(path for path in (GENERATED, QUADLET, DROP_IN) if path in texts)
    return UnitSource("etcd.service", paths, {"H": "m1"}, "3.5.16").parse(texts)
