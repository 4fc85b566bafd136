"""A client that writes in the background and records what etcd acknowledges."""

from __future__ import annotations

import itertools
import os
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

from lab import writer
from lab.errors import LabError
from lab.statefulset.etcd import Etcd
from lab.writer import Write


class Load:
    """The writes of one client. It stays with a member until a request fails, and then tries the next.

    Attributes:
        acknowledged: the writes that etcd has acknowledged, in order.
        errors: the message of each failed connection or write.
    """

    def __init__(self, etcd: Etcd) -> None:
        self.acknowledged: list[Write] = []
        self.errors: list[str] = []
        self._etcd = etcd

    def missing(self) -> list[str]:
        """Describe each acknowledged write that a member lacks. The cluster must be whole."""
        acknowledged = list(self.acknowledged)
        self._etcd.wait_whole()
        lost = []
        for member in self._etcd.members:
            for line in writer.missing(acknowledged, self._etcd.read_all(member, "/load/")):
                lost.append(f"etcd-{member}: {line}")
        return lost

    def write_until(self, finished: threading.Event, every: float) -> None:
        """Write a new key every `every` seconds until the event is set."""
        for member in itertools.cycle(self._etcd.members):
            try:
                self._write_through(member, finished, every)
            except LabError as error:
                self.errors.append(str(error))
            if finished.wait(0.5):
                return

    def _write_through(self, member: int, finished: threading.Event, every: float) -> None:
        with closing(self._etcd.client(member, timeout=3)) as client:
            while not finished.wait(every):
                value = os.urandom(8).hex()
                key = f"/load/{value}"
                revision = client.put(key.encode(), value.encode())
                self.acknowledged.append(Write(key, value, revision, f"etcd-{member}"))


@contextmanager
def writing(etcd: Etcd, every: float = 0.1) -> Iterator[Load]:
    """Write keys below /load/ for as long as the block runs."""
    load = Load(etcd)
    finished = threading.Event()
    with ThreadPoolExecutor(max_workers=1) as pool:
        thread = pool.submit(load.write_until, finished, every)
        try:
            yield load
        finally:
            finished.set()
        thread.result()
