"""Write the data of a cluster with a past through a client, however etcd is deployed."""

import base64
import subprocess
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path

from lab import writer
from lab.client import ROOT, Client, Login
from lab.errors import LabError
from lab.settings import SHORT_RETENTION

PREFIX = "/shop/"
"""The prefix of the keys of the past."""
WITNESS_PREFIX = "/witness/"
WITNESS = Login("witness", "lab-witness-password")
"""A user who may use only the keys below WITNESS_PREFIX."""
LEASES = (7001, 7002)

_LEASE_SECONDS = 365 * 24 * 3600
_WAL_SEGMENT_MEGABYTES = 64
_PROJECT = Path(__file__).resolve().parents[2]


def add_root_users(client: Client, names: Iterable[str]) -> None:
    """Add users who have the role `root` and its password."""
    for name in names:
        client.call("/auth/user/add", name=name, password=ROOT.password)
        client.call("/auth/user/grant", user=name, role="root")


def add_applications(client: Client) -> None:
    """Add users with roles of their own, a user who is deleted again, and leases with keys."""
    for login, prefix in ((Login("shop", "lab-shop-password"), PREFIX), (WITNESS, WITNESS_PREFIX)):
        end = prefix.removesuffix("/") + "0"
        permission = {"permType": "READWRITE", "key": _encode(prefix.encode()), "range_end": _encode(end.encode())}
        client.call("/auth/role/add", name=login.user)
        client.call("/auth/role/grant", name=login.user, perm=permission)
        client.call("/auth/user/add", name=login.user, password=login.password)
        client.call("/auth/user/grant", user=login.user, role=login.user)
    client.call("/auth/user/add", name="leaver", password="lab-leaver-password")
    client.call("/auth/user/delete", name="leaver")
    for lease in LEASES:
        client.call("/lease/grant", ID=str(lease), TTL=str(_LEASE_SECONDS))
        client.put(f"{PREFIX}sessions/{lease}".encode(), b"open", lease)


def write_orders(client: Client, period: str) -> None:
    """Write so many keys that each member saves a Raft snapshot. Then overwrite one, and delete another."""
    prefix = f"{PREFIX}{period}/"
    numbers = range(int(SHORT_RETENTION["snapshot-count"]) + 10)
    for number in (*numbers, 0):
        write = writer.write_numbered(client, prefix, number)
        if write.error:
            raise LabError(f"the past could not be written: {write.error}")
    client.call("/kv/deleterange", key=_encode(write.key.replace("000000", "000001").encode()))


def fill_wal_segment(client: Client) -> None:
    """Make each member begin a new WAL segment. The transactions fail their comparison, so the database does not grow."""
    key = _encode(f"{PREFIX}never-written".encode())
    exists = {"key": key, "target": "VERSION", "result": "GREATER", "version": "0"}
    put = {"request_put": {"key": key, "value": _encode(bytes(1_000_000))}}
    client.revision()  # This finds the gateway's prefix. etcd 3.3 hangs up on a large request to a wrong one.
    for _ in range(_WAL_SEGMENT_MEGABYTES):
        client.call("/kv/txn", compare=[exists], success=[put])


def compact(client: Client) -> None:
    """Drop all old revisions."""
    client.call("/kv/compaction", revision=str(client.revision()), physical=True)


def run_requorum(*arguments: str | Path, environment: Mapping[str, str] | None = None) -> None:
    """Run the `requorum` command of this checkout. Raises LabError with its output if it fails."""
    done = subprocess.run(
        [sys.executable, "-m", "requorum", *map(str, arguments)],
        cwd=_PROJECT,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        check=False,
    )
    if done.returncode:
        raise LabError(f"the past could not be built, because `requorum {arguments[0]}` failed:\n{done.stdout}")


def _encode(raw: bytes) -> str:
    return base64.b64encode(raw).decode("ascii")
