"""Members whose data is only in their container, so that the host shows none and a restart may destroy it."""

import re
from string import Template

from requorum.common.problems import Problem
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers.mounts import Volumes
from requorum.hosts.launchers.facts.container_data import data_in_pod, data_in_unit, find_unmounted


def check_data_on_host(facts: HostFacts) -> list[Problem]:
    """Check that a container's data directory and WAL directory are in volumes of the host."""
    conf = facts.conf
    pod = facts.unit.pod
    volumes = _volumes_of(facts)
    if volumes is None:
        return []
    unmounted = find_unmounted(conf, volumes, directory="/" if pod and conf.launch else "")
    if not unmounted:
        return []
    if pod:
        return [data_in_pod(facts.name, conf, unmounted, pod.manifest, facts.unit.runtime.manifest)]
    return [data_in_unit(facts.name, facts.unit.runtime.unit, unmounted)]


def _volumes_of(facts: HostFacts) -> Volumes | None:
    """Return the volumes of etcd's container; None if it has no container, or they are not all known."""
    conf = facts.conf
    unit = facts.unit
    if unit.pod:
        return unit.pod.manifest.volumes
    if not facts.image or "--volumes-from" in " ".join((unit.exec_start, *conf.texts.values())):
        return None
    if conf.launch:
        return conf.launch.volumes if conf.launch.image else None
    # systemd expands the variables of etcd.conf at the start, but `systemctl show` does not.
    volumes = tuple((source, Template(target).safe_substitute(conf.environment)) for source, target in unit.volumes)
    has_unknown_options = re.search(r"\s\$\w", unit.exec_start) or any("$" in target for _, target in volumes)
    return None if has_unknown_options else volumes
