"""Members whose data is only in their container, so that the host shows none and a restart may destroy it."""

import re
from dataclasses import replace
from string import Template

from requorum.common.problems import Problem
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers.mounts import Volumes
from requorum.hosts.launchers.facts.container_data import data_in_pod, data_in_unit, find_unmounted, prefer_data_on_host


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
        problem = data_in_pod(facts.name, conf, unmounted, pod.manifest, facts.unit.runtime.manifest)
    else:
        problem = data_in_unit(facts.name, facts.unit.runtime.unit, unmounted)
    revisions = {copy.folder: copy.data.revision for copy in facts.left_behind if copy.data.revision}
    if revisions and not pod:  # The advice for a pod copies nothing, and already leaves the choice to the operator.
        problem = prefer_data_on_host(problem, revisions, volumes)
    elif revisions:
        places = " and ".join(f"{folder} (revision {revision})" for folder, revision in revisions.items())
        problem = replace(problem, summary=f"{problem.summary} There is etcd data on the host in {places}.")
    return [problem]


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
