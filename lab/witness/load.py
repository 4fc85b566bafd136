"""Write to every member throughout a run, and note when each write is acknowledged."""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from lab import writer
from lab.client import Client
from lab.errors import LabError
from lab.past import history
from lab.witness.scene import Scene
from lab.writer import Write

_TIMEOUT = 2
_INTERVAL = 0.5
_WRITES_PER_CONNECTION = 6
"""An open connection would hide a bad certificate, but a handshake for each write slows the lab down."""


@dataclass(frozen=True, slots=True)
class Acknowledged:
    """A write, and the monotonic time at which etcd acknowledged it."""

    write: Write
    time: float


class Load:
    """The writes of one witness. Each has a new key."""

    def __init__(self) -> None:
        self._numbers = itertools.count()

    @contextmanager
    def writing(self, scene: Scene) -> Iterator[list[Acknowledged]]:
        """Write for as long as the block runs, and yield the growing list of acknowledged writes.

        Each member has been tried once before the block begins.
        """
        acknowledged: list[Acknowledged] = []
        finished = threading.Event()
        members = scene.list_members()
        tried = threading.Barrier(len(members) + 1)

        def keep_writing(member: str) -> None:
            client = self._write(scene, member, None, acknowledged)
            tried.wait(60)
            for count in itertools.count(1):
                is_finished = finished.wait(_INTERVAL)
                if client and (is_finished or count % _WRITES_PER_CONNECTION == 0):
                    client.close()
                if is_finished:
                    return
                client = self._write(scene, member, client, acknowledged)

        with ThreadPoolExecutor(max_workers=len(members)) as pool:
            threads = [pool.submit(keep_writing, member) for member in members]
            try:
                tried.wait(60)
                yield acknowledged
            finally:
                finished.set()
            for thread in threads:
                thread.result()

    def _write(self, scene: Scene, member: str, client: Client | None, to: list[Acknowledged]) -> Client | None:
        """Write one key. Return the client if it can be used again, which spares a login."""
        with suppress(LabError):
            if client is None:
                client = scene.connect(member, history.WITNESS, _TIMEOUT)
                client.try_log_in(history.WITNESS)
            write = writer.write_numbered(client, history.WITNESS_PREFIX, next(self._numbers))
            if write.revision is not None:
                to.append(Acknowledged(write, time.monotonic()))
                return client
        if client:
            client.close()
        return None
