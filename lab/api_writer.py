"""Create ConfigMaps through Kubernetes' API, and check afterwards that every acknowledged one is served."""

from __future__ import annotations

import contextlib
import os
import threading
from collections.abc import Iterator, Mapping

from lab import kubernetes, wait
from lab.errors import LabError
from lab.hosts import LabHosts
from lab.spec import Host

Objects = dict[str, tuple[str, int]]
"""The value and resource version of ConfigMaps, by name."""


@contextlib.contextmanager
def load(lab: LabHosts, host: Host, at_least: int) -> Iterator[Objects]:
    """Keep writing through one API server during the block, which begins after `at_least` acknowledged writes.

    Yields the acknowledged objects. They are complete when the block has ended.
    """
    acknowledged: Objects = {}
    ended = threading.Event()

    def write() -> None:
        number = 0
        with contextlib.closing(kubernetes.api(lab, host)) as client:
            while not ended.wait(0.02):
                name, value, number = f"rehearsal-{number:06d}", os.urandom(8).hex(), number + 1
                with contextlib.suppress(LabError):
                    acknowledged[name] = (value, client.create_config_map(name, value))

    thread = threading.Thread(target=write)
    thread.start()
    try:
        wait.until(lambda: len(acknowledged) >= at_least, f"{at_least} API writes are acknowledged", within=120)
        yield acknowledged
    finally:
        ended.set()
        thread.join()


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
