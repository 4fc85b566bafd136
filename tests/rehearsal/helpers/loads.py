"""The two kinds of load that rehearsals put on a cluster, and the errors that a client may see under it."""

import itertools
import random
from collections.abc import Iterable, Sequence
from contextlib import ExitStack, closing

from lab import Lab
from lab.client import Client
from lab.errors import LabError
from lab.load import Load, TimedWrite, Writes, numbered_writes
from lab.spec import Host
from lab.writer import Write

LEASED = "/leased/"
V2 = "/v2-load/"
"""The prefix of the keys that are written through the v2 API. All others use v3."""
STEADY_TIMEOUT = 12.0
"""Seconds. This exceeds etcd's own request timeout (5 s plus two election timeouts of 2.5 s)."""
LEADER_CHANGE = (
    "etcdserver: leader changed",
    "etcdserver: no leader",
    "etcdserver: request timed out, possibly due to previous leader failure",
    "etcdserver: request timed out",
)
"""The errors that etcd returns while it has no leader (api/v3rpc/rpctypes)."""
LEADER_CHANGE_SECONDS = 7.5
"""The longest time from the first to the last error of one leader change: three election timeouts of 2.5 s."""


def steady_load(lab: Lab, hosts: Sequence[str | Host], each: int = 2) -> Load:
    """Return `each` clients per host, which use only its member and wait long enough to see etcd's own errors."""
    clients = []
    for host in map(lab.host, hosts):
        for number in range(each):
            clients.append(numbered_writes(lab, [host], f"/steady/{host.short}-{number}/", STEADY_TIMEOUT))
    return Load(clients, pause=0.02, warm_up=50)


def mixed_load(lab: Lab, clients: int, chance: random.Random) -> Load:
    """Return clients that send each write to a random member. Every key is written only once.

    A tenth of the keys have a lease. If the lab serves the v2 API, a quarter of the writes use it.
    """
    return Load([_mixed_writes(lab, number, random.Random(chance.random())) for number in range(clients)], pause=0.04)


def _mixed_writes(lab: Lab, number: int, chance: random.Random) -> Writes:
    leases: list[int] = []
    with ExitStack() as opened:
        connections = [opened.enter_context(closing(lab.client(host, 1))) for host in lab.hosts]
        for count in itertools.count():
            connection = chance.choice(connections)
            prefix = LEASED if chance.random() < 0.1 else "/load/"
            if lab.record.spec.v2 and chance.random() < 0.25:
                prefix = V2
            key = f"{prefix}{number}/{count:06d}"
            value = f"value {chance.randrange(10**9)}"
            try:
                write = Write(key, value, _put(connection, key, value, leases), connection.address)
            except LabError as error:
                write = Write(key, value, None, connection.address, str(error))
                if prefix == LEASED and leases:
                    leases.pop(0)  # It may have expired.
            yield write


def _put(client: Client, key: str, value: str, leases: list[int]) -> int:
    """Write a key as its prefix demands, and return its revision or its v2 index."""
    if key.startswith(V2):
        return client.set_v2(key, value)
    if not key.startswith(LEASED):
        return client.put(key.encode(), value.encode())
    if len(leases) < 3:
        leases.append(client.grant(5))
    return client.put(key.encode(), value.encode(), leases[0])


def unexpected_errors(failed: Sequence[TimedWrite]) -> list[str]:
    """Describe the failed writes that a leader change does not explain, because of their error or their duration."""
    unexpected = []
    for write in failed:
        if not any(text in write.error for text in LEADER_CHANGE):
            unexpected.append(f"{write.endpoint}: {write.error}")
    times = [write.ended for write in failed]
    if times and (seconds := max(times) - min(times)) > LEADER_CHANGE_SECONDS:
        unexpected.append(f"errors over {seconds:.1f} s, but a leader change explains only {LEADER_CHANGE_SECONDS} s")
    return unexpected


def longest_wait(writes: Iterable[TimedWrite]) -> float:
    """Return the duration of the slowest acknowledged write, in seconds."""
    return max((write.ended - write.began for write in writes if write.revision is not None), default=0.0)
