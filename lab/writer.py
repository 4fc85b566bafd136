"""Write keys and record every acknowledgement, then compare the members key by key.

A write is acknowledged if etcd returned a revision. A write that returned an error may or may not have happened. Each
write is flushed to the record as one JSON line before the next begins.
"""

import json
import os
import re
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from itertools import cycle
from pathlib import Path

from lab import wait
from lab.client import Client, KeyValue
from lab.errors import LabError
from lab.hosts import LabHosts
from lab.parallel import in_parallel
from lab.spec import Host

CATCH_UP = 10.0
"""Seconds that a member gets to catch up with the others."""
VALUE = re.compile(rb"value \d+ [0-9a-f]{16}")


@dataclass(frozen=True, slots=True)
class Write:
    """One write. `revision` is the acknowledged revision, or None if the outcome is unknown."""

    key: str
    value: str
    revision: int | None
    endpoint: str
    error: str = ""

    @staticmethod
    def unsent(endpoint: str, error: LabError) -> Write:
        """Return a write that failed before it had a key, because the client could not connect or log in."""
        return Write("", "", None, endpoint, str(error))


class Writer:
    """A client that writes to the members in turn and records each result."""

    def __init__(
        self, lab: LabHosts, path: Path, hosts: Iterable[str | Host] | None = None, timeout: float = 5
    ) -> None:
        """Append records to the JSON-lines file `path`. Write to `hosts` (default: all), with `timeout` in seconds."""
        self.path = path
        wanted = lab.hosts if hosts is None else tuple(map(lab.host, hosts))
        self._clients: list[Client] = [lab.client(host, timeout) for host in wanted]
        self._turn = cycle(self._clients)
        self._next = len(read(path)) if path.exists() else 0

    def write(self, count: int, prefix: str = "/rehearsal/") -> list[Write]:
        """Write `count` new keys and return the results in order."""
        done = []
        with open(self.path, "a", encoding="utf-8") as stream:
            for _ in range(count):
                number, self._next = self._next, self._next + 1
                write = write_numbered(next(self._turn), prefix, number)
                stream.write(json.dumps(asdict(write)) + "\n")
                stream.flush()
                done.append(write)
        return done

    def close(self) -> None:
        """Close all connections."""
        for client in self._clients:
            client.close()


def write_numbered(client: Client, prefix: str, number: int) -> Write:
    """Write one key, with a value that no other write has. `VALUE` matches that value."""
    return write_key(client, f"{prefix}{number:06d}", f"value {number} {os.urandom(8).hex()}")


def write_key(client: Client, key: str, value: str) -> Write:
    """Write one key, and return the outcome instead of raising LabError."""
    try:
        return Write(key, value, client.put(key.encode(), value.encode()), client.address)
    except LabError as error:
        return Write(key, value, None, client.address, str(error))


def read(path: Path) -> list[Write]:
    """Return the writes recorded in a JSON-lines file."""
    return [Write(**json.loads(line)) for line in path.read_text(encoding="utf-8").splitlines()]


def read_all(lab: LabHosts, host: str | Host) -> dict[bytes, KeyValue]:
    """Return all keys of the member on `host` (see `Client.read_all`)."""
    client = lab.client(host)
    try:
        return client.read_all()
    finally:
        client.close()


def missing(writes: Iterable[Write], held: dict[bytes, KeyValue]) -> list[str]:
    """Describe each acknowledged write that is missing or different in `held`. The list is empty if none was lost."""
    last = {write.key: write for write in writes if write.revision is not None}
    wrong = []
    for write in last.values():
        seen = held.get(write.key.encode())
        if seen is None:
            wrong.append(f"{write.key}: acknowledged at revision {write.revision} by {write.endpoint}, but missing")
        elif (seen.value, seen.mod_revision) != (write.value.encode(), write.revision):
            wrong.append(f"{write.key}: acknowledged {write.value!r} at revision {write.revision}, found {seen}")
    return wrong


def differences(lab: LabHosts, hosts: Iterable[str | Host] | None = None) -> list[str]:
    """Compare the members' keys, values and revisions, and describe each difference.

    Other clients may write meanwhile, so all members are read at the highest revision that any of them has at the
    start. A member that does not reach that revision counts as a difference.
    """
    wanted = list(lab.hosts) if hosts is None else [lab.host(host) for host in hosts]
    clients = [lab.client(host) for host in wanted]
    try:
        revision = max(in_parallel(Client.revision, clients))
        try:
            wait.until(lambda: min(in_parallel(Client.revision, clients)) >= revision, "all members catch up", CATCH_UP)
        except LabError:
            at = zip(wanted, in_parallel(Client.revision, clients), strict=True)
            return [
                f"{host.short} is at revision {reached}, not {revision}" for host, reached in at if reached < revision
            ]
        all_held = in_parallel(lambda client: client.read_all(revision=revision), clients)
    finally:
        for client in clients:
            client.close()
    wrong = []
    for host, held in zip(wanted[1:], all_held[1:], strict=True):
        for key in sorted(all_held[0].keys() | held.keys()):
            here, there = all_held[0].get(key), held.get(key)
            if here != there:
                wrong.append(f"{key!r}: {wanted[0].short} has {here}, {host.short} has {there}")
    return wrong
