"""Keep clients writing in the background, and record the outcome and the time of every write.

A client is a generator that tries one write each time it is resumed. It decides what it writes, and over which
connection. `Load` runs the clients, paces them, and closes them at the end.

Example:
    with Load([numbered_writes(lab, lab.hosts, "/load/", timeout=5)], pause=0.1) as load:
        load.wait_for(10)
        lab.power_off("etcd-2")
    lost = writer.missing(load.acknowledged, writer.read_all(lab, "etcd-0"))
"""

import itertools
import threading
import time
from collections.abc import Callable, Generator, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass

from lab import wait
from lab.hosts import LabHosts
from lab.spec import Host
from lab.writer import Write, write_numbered

Writes = Generator[Write]
"""A client. It never ends by itself, and yields a failed write instead of raising LabError."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TimedWrite(Write):
    """A write, and the monotonic times at which it was sent and at which it was acknowledged or failed."""

    began: float
    ended: float


class Load:
    """A context manager that runs each client in its own thread. An exception in a client is raised in the caller."""

    def __init__(
        self, clients: Iterable[Writes], pause: float, *, pause_after_error: float | None = None, warm_up: int = 0
    ) -> None:
        """Prepare the load, which begins with the `with` block.

        Args:
            clients: each tries its first write at once.
            pause: seconds between two writes of a client.
            pause_after_error: replaces `pause` after a write that has failed.
            warm_up: how many writes of each client must be acknowledged before the block begins.
        """
        self._writes_of: dict[Writes, list[TimedWrite]] = {client: [] for client in clients}
        self._pause = pause
        self._pause_after_error = pause if pause_after_error is None else pause_after_error
        self._warm_up = warm_up
        self._finished = threading.Event()
        self._pool = ThreadPoolExecutor(max_workers=len(self._writes_of))
        self._threads: list[Future[None]] = []

    def __enter__(self) -> Load:
        with ExitStack() as on_error:
            on_error.callback(self._stop)
            self._threads = [self._pool.submit(self._run, client) for client in self._writes_of]
            self._wait_for_counts(dict.fromkeys(self._writes_of, self._warm_up), within=60)
            on_error.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop()
        self._raise_client_error()

    @property
    def writes(self) -> list[TimedWrite]:
        """All writes so far, in the order in which they ended."""
        return sorted(itertools.chain(*self._writes_of.values()), key=lambda write: write.ended)

    @property
    def acknowledged(self) -> list[TimedWrite]:
        """The writes that have been acknowledged so far, in that order."""
        return [write for write in self.writes if write.revision is not None]

    @property
    def failed(self) -> list[TimedWrite]:
        """The writes that have failed so far. Each may or may not have happened."""
        return [write for write in self.writes if write.revision is None]

    def wait_for(self, more: int, within: float = 60) -> None:
        """Wait until `more` further writes are acknowledged, to any clients. Raises LabError after `within` seconds."""
        wanted = len(self.acknowledged) + more
        self._wait(lambda: len(self.acknowledged) >= wanted, f"{more} more writes are acknowledged", within)

    def wait_for_each(self, more: int, within: float = 60) -> None:
        """Like `wait_for`, but every client needs that many."""
        wanted = {client: self._count_acknowledged(client) + more for client in self._writes_of}
        self._wait_for_counts(wanted, within)

    def wait_until_tried(self, within: float = 60) -> None:
        """Wait until the first write of every client has been acknowledged or has failed."""
        self._wait(lambda: all(self._writes_of.values()), "every client has tried to write", within)

    def _run(self, client: Writes) -> None:
        with closing(client):
            while True:
                began = time.monotonic()
                write = next(client)
                ended = time.monotonic()
                self._writes_of[client].append(
                    TimedWrite(
                        write.key, write.value, write.revision, write.endpoint, write.error, began=began, ended=ended
                    )
                )
                if self._finished.wait(self._pause_after_error if write.revision is None else self._pause):
                    return

    def _count_acknowledged(self, client: Writes) -> int:
        return sum(write.revision is not None for write in self._writes_of[client])

    def _wait_for_counts(self, wanted: dict[Writes, int], within: float) -> None:
        def is_reached() -> bool:
            return all(self._count_acknowledged(client) >= count for client, count in wanted.items())

        self._wait(is_reached, "enough writes of each client are acknowledged", within)

    def _wait(self, condition: Callable[[], bool], what: str, within: float) -> None:
        def is_met() -> bool:
            self._raise_client_error()
            return condition()

        wait.until(is_met, what, within)

    def _stop(self) -> None:
        self._finished.set()
        self._pool.shutdown()

    def _raise_client_error(self) -> None:
        for thread in self._threads:
            if thread.done():
                thread.result()


def numbered_writes(lab: LabHosts, hosts: Iterable[str | Host], prefix: str, timeout: float) -> Writes:
    """Write new keys to the members in turn, over connections that stay open. `timeout` is in seconds."""
    with ExitStack() as opened:
        connections = [opened.enter_context(closing(lab.client(host, timeout))) for host in hosts]
        for number, connection in enumerate(itertools.cycle(connections)):
            yield write_numbered(connection, prefix, number)
