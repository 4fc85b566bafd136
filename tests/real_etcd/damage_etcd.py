"""Start a real etcd on a data directory, and read its keys."""

import base64
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from lab import binaries
from tests.real_etcd import etcd_versions
from tests.real_etcd.rescue_member import EVERYTHING
from tests.real_etcd.tail_cluster import Client, Etcd, Member, until

VERSIONS = ("3.2", "3.4", "3.5")
PATIENCE = 60
"""The seconds after which an etcd that neither exits nor responds has failed."""


class Record(NamedTuple):
    """A key as etcd serves it."""

    key: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int
    value: bytes


Keys = frozenset[Record]


class StartError(Exception):
    """etcd exited before it served a request."""


def get_etcd(version: str) -> Etcd:
    if version == "3.2":
        return Etcd(Path(binaries.directory(version)))
    return etcd_versions.get({"3.4": "bookworm", "3.5": "trixie"}[version])


def read_keys(client: Client) -> Keys:
    return frozenset(
        Record(
            base64.b64decode(one.get("key", "")),
            *(int(one.get(field, 0)) for field in Record._fields[1:-1]),
            base64.b64decode(one.get("value", "")),
        )
        for one in client.call("kv/range", **EVERYTHING).get("kvs", [])
    )


@contextmanager
def running(etcd: Etcd, data: Path, *flags: str) -> Iterator[Member]:
    """Run a single member, whose service log is `m0.log` beside `data`. Raises StartError or TimeoutError."""
    log = data.with_name("m0.log")
    while True:
        member = Member(etcd, data.parent, "m0", directory=data.name)
        log.unlink(missing_ok=True)
        member.start([member], "--heartbeat-interval=5", "--election-timeout=50", *flags)
        try:
            if _wait_for_start(member, log):
                yield member
                return
        finally:
            member.kill()
        text = log.read_text(errors="replace")
        if "address already in use" not in text:  # Another process can take a free port before etcd does.
            lines = text.splitlines()
            raise StartError(next((line for line in lines if line.startswith(("panic", "fatal"))), lines[-1])[:200])


def _wait_for_start(member: Member, log: Path) -> bool:
    process = member.process
    assert process

    def is_serving() -> bool:
        # Until etcd has logged this, the port may belong to the etcd of another test.
        return b"ready to serve client requests" in log.read_bytes() and member.serves()

    until("etcd to start", lambda: process.poll() is not None or is_serving(), PATIENCE)
    return process.poll() is None
