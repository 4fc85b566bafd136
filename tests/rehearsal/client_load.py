"""Clients that write before, during and after a loss of quorum and its recovery, and record every acknowledgement."""

from __future__ import annotations

import random
import threading
import time
from dataclasses import dataclass

from lab import Lab, wait
from lab.client import Client
from lab.errors import LabError

LEASED = "/leased/"
V2 = "/v2-load/"
"""The prefix of the keys that are written through the v2 API. All others use v3."""
PAUSE = 0.04
"""Seconds between two writes of a client. The clients share the CPUs with the hosts and the recovery."""


@dataclass(frozen=True, slots=True)
class Sent:
    """One write. Every key is written only once."""

    key: str
    value: str
    began: float
    ended: float
    revision: int | None
    """The revision (for v2, the index), or None if the write was not acknowledged."""


class Load:
    """A context manager that runs writing clients. Each write goes to a random member.

    If the lab serves the v2 API, a quarter of the writes use it.
    """

    def __init__(self, lab: Lab, clients: int, chance: random.Random) -> None:
        self._lab, self._stop = lab, threading.Event()
        self._sent: list[list[Sent]] = [[] for _ in range(clients)]
        seeds = [chance.random() for _ in range(clients)]
        self._threads = [
            threading.Thread(target=self._write, args=(number, random.Random(seed)))
            for number, seed in enumerate(seeds)
        ]

    def __enter__(self) -> Load:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    @property
    def sent(self) -> list[Sent]:
        """Every write so far."""
        return [one for each in self._sent for one in each.copy()]

    def acknowledged(self) -> int:
        """Return the number of writes acknowledged so far."""
        return len([one for one in self.sent if one.revision is not None])

    def wait_for(self, more: int) -> None:
        """Wait until `more` further writes have been acknowledged."""
        wanted = self.acknowledged() + more
        wait.until(lambda: self.acknowledged() >= wanted, f"{more} more acknowledged writes", 60)

    def _write(self, number: int, chance: random.Random) -> None:
        clients = [self._lab.client(host, 1) for host in self._lab.hosts]
        leases: list[int] = []
        for count in range(10**9):
            if self._stop.wait(PAUSE):
                break
            client = chance.choice(clients)
            kind = LEASED if chance.random() < 0.1 else "/load/"
            if self._lab.record.spec.v2 and chance.random() < 0.25:
                kind = V2
            key, value = f"{kind}{number}/{count:06d}", f"value {chance.randrange(10**9)}"
            began = time.monotonic()
            revision = _put(client, key, value, leases if kind == LEASED else None)
            self._sent[number].append(Sent(key, value, began, time.monotonic(), revision))
        for client in clients:
            client.close()


def _put(client: Client, key: str, value: str, leases: list[int] | None) -> int | None:
    """Write a key and return its revision, or None on an error. If `leases` is given, attach a short lease from it."""
    try:
        if key.startswith(V2):
            return client.set_v2(key, value)
        if leases is None:
            return client.put(key.encode(), value.encode())
        if len(leases) < 3:
            leases.append(client.grant(5))
        return client.put(key.encode(), value.encode(), leases[0])
    except LabError:
        if leases:
            leases.pop(0)  # it may have expired
        return None
