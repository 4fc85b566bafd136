"""The amount of data in a benchmark, and its keys and values."""

from __future__ import annotations

import argparse
import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass

from bench import values
from lab import Lab, LabError
from lab.spec import Host

PREFIX = b"/bench/data/"
STORED_BYTES = 4130
"""What one key adds to etcd's database: a page, and its share of the branch pages."""
BATCH = 100
"""Keys per transaction. etcd allows 128."""
_UNITS = {"MB": 10**6, "GB": 10**9}


@dataclass(frozen=True, slots=True)
class Size:
    """A number of keys, with the name under which it was requested."""

    name: str
    keys: int

    @property
    def bytes(self) -> int:
        """The expected size of the database."""
        return self.keys * STORED_BYTES


def parse(text: str) -> Size:
    """Parse a number of keys or the size of a database, for argparse."""
    match = re.fullmatch(r"(\d+(?:\.\d+)?) ?([MG]B)|(\d+)(?: ?KEYS)?", text.upper())
    if match and match[3]:
        size = Size(f"{int(match[3])} keys", int(match[3]))
    elif match:
        size = Size(f"{match[1]} {match[2]}", round(float(match[1]) * _UNITS[match[2]] / STORED_BYTES))
    if not match or size.keys < 1:
        raise argparse.ArgumentTypeError(
            f"{text}: must be a number of keys, such as 200, or a size, such as 200MB or 2GB"
        )
    return size


def key(number: int) -> bytes:
    """Return the key with this number."""
    return b"%s%09d" % (PREFIX, number)


def write(
    lab: Lab, host: Host, numbers: range, batch: int, value: Callable[[int], bytes] = values.random_value
) -> None:
    """Write these keys through one member, `batch` in each request. Raises LabError if a request fails."""
    connections = 32 if batch == 1 else 4
    starts = iter(range(0, len(numbers), batch))

    def work() -> None:
        with closing(lab.client(host, 60)) as client:
            for start in starts:
                pairs = [(key(number), value(number)) for number in numbers[start : start + batch]]
                for remaining in (2, 1, 0):  # etcd times out on a request while the disk is saturated
                    try:
                        _ = client.put(*pairs[0]) if batch == 1 else client.put_all(pairs)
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
