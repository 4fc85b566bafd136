"""The data on which the benchmarks run: how much there is, its shape, and how it is written."""

import argparse
import base64
import re
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, replace

from bench import values
from lab import Lab, LabError
from lab.client import Client
from lab.spec import Host

PREFIX = b"/bench/data/"
BATCH = 100
"""Keys per transaction. etcd allows 128."""
_PAGE_BYTES = 4130
"""What a key with a large value adds to etcd's database: a page, and its share of the branch pages."""
_LEASE_SECONDS = 30 * 24 * 3600
_UNITS = {"MB": 10**6, "GB": 10**9}


@dataclass(frozen=True, slots=True)
class Store:
    """A number of keys of one shape."""

    name: str
    keys: int
    shape: str = "half"
    value: Callable[[int], bytes] = values.hexadecimal_value
    bytes_per_key: int = _PAGE_BYTES
    rewritten_share: float = 0
    """The share of the keys that also have an older version."""
    has_leases: bool = False
    """Each key has a lease of its own."""

    @property
    def database_bytes(self) -> int:
        """The expected size of the database."""
        return self.keys * self.bytes_per_key


_NAMED = {
    "usual": Store("objects", 10_000, "usual", values.object_value, 5300, rewritten_share=0.3),
    "small": Store("small keys", 500_000, "small", values.small_value, 110),
    "leases": Store("leases", 100_000, "leases", values.small_value, 160, has_leases=True),
}


def parse(text: str) -> Store:
    """Parse a number of keys, the size of a database, or a shape with an optional number of keys, for argparse."""
    store = None
    if match := re.fullmatch(r"(\d+(?:\.\d+)?) ?([MG]B)", text.upper()):
        store = Store(f"{match[1]} {match[2]}", round(float(match[1]) * _UNITS[match[2]] / _PAGE_BYTES))
    elif text.isdecimal():
        store = Store(f"{int(text):,} keys", int(text))
    elif match := re.fullmatch(rf"({'|'.join(_NAMED)})(?::(\d+))?", text):
        named = _NAMED[match[1]]
        keys = int(match[2] or named.keys)
        store = replace(named, name=f"{keys:,} {named.name}", keys=keys)
    if store is None or store.keys < 1:
        raise argparse.ArgumentTypeError(
            f"{text}: must be a number of keys, a size such as 200MB or 2GB, or one of {', '.join(_NAMED)}"
        )
    return store


def key(number: int) -> bytes:
    """Return the key with this number."""
    return b"%s%09d" % (PREFIX, number)


def write(lab: Lab, host: Host, store: Store, numbers: range, batch: int) -> None:
    """Write these keys through one member, `batch` in each request. Raises LabError if a request fails."""

    def put(client: Client, part: Sequence[int]) -> None:
        requests = []
        for number in part:
            request = {"key": _encode(key(number)), "value": _encode(store.value(number))}
            if store.has_leases:
                request["lease"] = _lease_id(number)
            requests.append(request)
        if batch == 1:
            client.call("/kv/put", **requests[0])
        else:
            client.call("/kv/txn", success=[{"request_put": request} for request in requests])

    _send_all(lab, host, put, numbers, batch)


def grant_leases(lab: Lab, host: Host, store: Store) -> None:
    """Grant the lease of each key. Raises LabError if a request fails."""

    def grant(client: Client, part: Sequence[int]) -> None:
        client.call("/lease/grant", ID=_lease_id(part[0]), TTL=_LEASE_SECONDS)

    _send_all(lab, host, grant, range(store.keys), 1)


def _lease_id(number: int) -> str:
    return str(number + 1)  # 0 would let etcd choose


def _encode(raw: bytes) -> str:
    return base64.b64encode(raw).decode("ascii")


def _send_all(lab: Lab, host: Host, send: Callable[[Client, Sequence[int]], None], numbers: range, batch: int) -> None:
    """Call `send` for each batch of the numbers, over several connections."""
    connections = 32 if batch == 1 else 4
    starts = iter(range(0, len(numbers), batch))

    def work() -> None:
        with closing(lab.client(host, 60)) as client:
            for start in starts:
                for remaining in (2, 1, 0):  # etcd times out on a request while the disk is saturated
                    try:
                        send(client, numbers[start : start + batch])
                        break
                    except LabError:
                        if not remaining:
                            raise

    with ThreadPoolExecutor(connections) as pool:
        try:
            for job in [pool.submit(work) for _ in range(connections)]:
                job.result()
        finally:
            list(starts)  # after an error or Ctrl-C, leave no work for the other connections
