"""Create ConfigMaps through Kubernetes' API, and check afterwards that every acknowledged one is served."""

import contextlib
import itertools
import os
from collections.abc import Iterable, Iterator, Mapping

from lab import kubernetes
from lab.errors import LabError
from lab.hosts import LabHosts
from lab.load import Load, Writes
from lab.spec import Host
from lab.writer import Write

Objects = dict[str, tuple[str, int]]
"""The value and resource version of ConfigMaps, by name."""


@contextlib.contextmanager
def load(lab: LabHosts, host: Host, at_least: int) -> Iterator[Objects]:
    """Keep writing through one API server during the block, which begins after `at_least` acknowledged writes.

    Yields a dictionary that gets the acknowledged objects when the block ends.
    """
    acknowledged: Objects = {}
    with Load([config_map_writes(lab, host, "rehearsal-")], pause=0.02) as running:
        running.wait_for(at_least, within=120)
        yield acknowledged
    acknowledged.update(as_objects(running.acknowledged))


def config_map_writes(lab: LabHosts, host: Host, prefix: str, timeout: float = 5) -> Writes:
    """Create numbered ConfigMaps through one API server. A write's key is the name, and its revision the version."""
    with contextlib.closing(kubernetes.api(lab, host, timeout=timeout)) as client:
        for number in itertools.count():
            name = f"{prefix}{number}"
            value = os.urandom(8).hex()
            try:
                write = Write(name, value, client.create_config_map(name, value), host.address)
            except LabError as error:
                write = Write(name, value, None, host.address, str(error))
            yield write


def as_objects(writes: Iterable[Write]) -> Objects:
    """Return the ConfigMaps whose creation was acknowledged."""
    return {write.key: (write.value, write.revision) for write in writes if write.revision is not None}


def missing(acknowledged: Mapping[str, tuple[str, int]], listed: Mapping[str, tuple[str, int]]) -> list[str]:
    """Describe each acknowledged object that is missing or different in `listed`."""
    return [
        f"{name}: acknowledged {value!r} at version {version}, found {listed.get(name, 'nothing')}"
        for name, (value, version) in acknowledged.items()
        if listed.get(name) != (value, version)
    ]


def faults(lab: LabHosts, acknowledged: Objects) -> list[str]:
    """Describe each API server that is not ready, refuses a write, or does not list an acknowledged object."""
    problems = []
    for host in lab.record.control_planes:
        with contextlib.closing(kubernetes.api(lab, host, timeout=15)) as client:
            try:
                if not client.ready():
                    raise LabError("the API server is not ready")
                client.create_config_map(f"after-{host.short}", "written after the recovery")
                problems += [f"{host.short}: {loss}" for loss in missing(acknowledged, client.config_maps())]
            except LabError as error:
                problems.append(f"{host.short}: {error}")
    return problems
