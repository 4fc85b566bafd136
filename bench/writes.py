"""Measure the time without writes, with a client that is independent of the recovery."""

import itertools
import os
import time
from collections.abc import Iterable, Sequence
from contextlib import closing

from lab import Lab, LabError
from lab.load import Load, Writes
from lab.spec import Host
from lab.writer import write_key

PREFIX = "/bench/client/"
EVERY, RETRY = 0.1, 0.05
"""Seconds before the next put on a connection, after a success and after a failure."""
PATIENCE = 0.5
"""The timeout of a put. One that is pending completes as soon as etcd has a leader."""
GAP = 0.5
"""More seconds than this between two acknowledgements, by any members, count as time without writes."""


def writing(lab: Lab, hosts: Sequence[Host], every: float = EVERY) -> Load:
    """Return a load that writes new keys, over one connection per entry of `hosts`."""
    return Load([_write_to(lab, host) for host in hosts], every, pause_after_error=RETRY)


def _write_to(lab: Lab, host: Host) -> Writes:
    prefix = f"{PREFIX}{os.urandom(4).hex()}/"
    with closing(lab.client(host, PATIENCE)) as client:
        for number in itertools.count():
            yield write_key(client, f"{prefix}{number}", "1")


def acknowledged_at(load: Load, host: Host) -> list[float]:
    """Return the Unix time of each acknowledgement by a host's member."""
    offset = time.time() - time.monotonic()
    return [write.ended + offset for write in load.acknowledged if write.endpoint == host.address]


def gaps(times: Iterable[float], began: float, seconds: float) -> tuple[tuple[float, float], ...]:
    """Return the start and the length of each period without writes, during a command that began at a Unix time.

    The first period always ends with the first write. Raises LabError if there was none.
    """
    during = sorted(at - began for at in times if began <= at <= began + seconds)
    if not during:
        raise LabError("no write was acknowledged while the recovery ran")
    later = [(at, after - at) for at, after in itertools.pairwise([*during, seconds]) if after - at > GAP]
    return ((0.0, during[0]), *later)


def full_membership(times: Iterable[Sequence[float]], began: float) -> float:
    """Return the seconds until each member has acknowledged a write, given the times of each. A learner refuses writes."""
    return max(min(at for at in member if at >= began) for member in times) - began
