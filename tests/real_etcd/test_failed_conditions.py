"""Data that a real etcd has written is never called damaged, however many of its transactions have failed.

An application sends the same requests at each start, most of them in vain. The WAL begins after an earlier start, because
the member was restored, or because the older entries are left out as a purge does. etcd's replies say what was applied.
"""

import os
import random
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from requorum.etcd.storage.ancestry import is_produced_by
from requorum.etcd.storage.wal.remains import read_remains
from requorum.etcd.storage.wal.stretch import Stretch
from tests.real_etcd.members import restored, save
from tests.real_etcd.stops import stop
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, b64

ROUNDS = int(os.environ.get("REQUORUM_CONDITION_ROUNDS", "3"))
STARTS = 12
SIZE = 80
MISSING_LEASE = "77"
type Json = dict[str, Any]


class Application:
    """Sends a fixed list of transactions at each start. Some of their values are new each time."""

    def __init__(self, chance: random.Random) -> None:
        self._chance = chance
        self._keys = [b64(b"/app/%02d" % number) for number in range(chance.choice([2, 12, 30]))]
        self._seeds = {key: chance.random() for key in self._keys}
        self.failures = 0

    def start(self, member: Member) -> None:
        client = member.client(30)
        for key, seed in self._seeds.items():
            with suppress(
                ValueError
            ):  # etcd refuses a missing lease, a compacted revision and a key that is put twice.
                reply = client.call("kv/txn", **self._transaction(random.Random(seed), key, depth=0))
                self.failures += not reply.get("succeeded")
        self.failures += not create(member, b"/schema", b"1")
        self.failures += not create(member, b"/id", self._chance.randbytes(SIZE))
        for _ in range(self._chance.randrange(3)):
            client.call("kv/put", key=b64(b"/heartbeat"), value=b64(self._chance.randbytes(SIZE)))
        if self._chance.random() < 0.3:
            client.call("kv/deleterange", key=self._chance.choice(self._keys))
        if self._chance.random() < 0.4:
            revision = client.call("kv/range", key=self._keys[0])["header"]["revision"]
            with suppress(ValueError):  # It is already compacted.
                client.call("kv/compaction", revision=revision, physical=True)

    def _transaction(self, fixed: random.Random, key: str, depth: int) -> Json:
        other = fixed.choice(self._keys)
        conditions = [
            [{"key": key, "target": "CREATE", "create_revision": 0}],
            [{"key": key, "target": "MOD", "mod_revision": 0}],
            [{"key": key, "target": "VERSION", "result": "LESS", "version": 2}],
            [{"key": key, "target": "MOD", "mod_revision": self._chance.randrange(30)}],
            [{"key": other, "target": "MOD", "mod_revision": fixed.randrange(10)}],
            [{"key": other, "target": "VALUE", "result": "NOT_EQUAL", "value": b64(bytes(SIZE))}],
            [],
        ]
        [compare] = fixed.choices(conditions, weights=[6, 4, 2, 1, 1, 1, 2])
        success = [self._operation(fixed, key, depth)]
        if fixed.random() < 0.1:
            success.append({"request_range": {"key": key, "revision": fixed.randrange(5)}})
        failure = [self._operation(fixed, other, depth)] if fixed.random() < 0.1 else []
        return {"compare": compare, "success": success, "failure": failure}

    def _operation(self, fixed: random.Random, key: str, depth: int) -> Json:
        kind = fixed.random()
        if kind < 0.3 and depth < 3:
            return {"request_txn": self._transaction(fixed, key, depth + 1)}
        if kind > 0.95:
            return {"request_delete_range": {"key": key}}
        changing = self._chance.choice([bytes(SIZE), self._chance.randbytes(SIZE)])
        value = fixed.choice([fixed.randbytes(SIZE), changing])
        return {"request_put": {"key": key, "value": b64(value), "lease": MISSING_LEASE if kind > 0.92 else "0"}}


def create(member: Member, key: bytes, value: bytes) -> bool:
    """Put a key unless it exists, and return whether etcd did."""
    is_absent = {"key": b64(key), "target": "CREATE", "create_revision": 0}
    put = {"request_put": {"key": b64(key), "value": b64(value)}}
    return bool(member.client(30).call("kv/txn", compare=[is_absent], success=[put]).get("succeeded"))


def read_wal(member: Member) -> Stretch:
    segments = [(path.name, path.read_bytes()) for path in sorted(member.data.rglob("*.wal"))]
    [stretch] = read_remains("", segments).stretches
    return stretch


def live(application: Application, member: Member, folder: Path) -> list[bytes]:
    """Start the application several times, and return a snapshot of the data after each."""
    images = []
    for number in range(STARTS):
        application.start(member)
        save(member, folder / f"{number}.db")
        images.append((folder / f"{number}.db").read_bytes())
    return images


def assert_intact(images: list[bytes], wal: Stretch) -> None:
    """Compare each database with the WAL, and with what a purge would leave of it at every few entries."""
    for number, image in enumerate(images):
        for first in range(wal.first, wal.last, 1 + len(wal) // 40):
            assert is_produced_by(image, wal.between(first, wal.last)) is not False, (number, first)


@pytest.mark.parametrize("number", range(ROUNDS))
def test_only_a_changed_value_is_damage(etcds: list[Etcd], seed: str, number: int, tmp_path: Path) -> None:
    etcd = etcds[-1 - number % len(etcds)]
    chance = random.Random(f"{seed}/{number}")
    application = Application(chance)
    with Cluster.of(etcd, tmp_path / "first", 1) as cluster:
        [member] = cluster.members
        application.start(member)
        snapshot = save(member, tmp_path / "snapshot.db")
        images = live(application, member, tmp_path)
        stop(member)
        assert_intact(images, read_wal(member))

    with restored(etcd, snapshot, tmp_path / "second") as member:
        images = live(application, member, tmp_path)
        member.client(30).call("kv/put", key=b64(b"/certain"), value=b64(b"applied"))
        assert create(member, b"/created", b"true value")
        stop(member)
        wal = read_wal(member)
        database = (member.data / "member/snap/db").read_bytes()
    assert application.failures
    assert_intact([*images, database], wal)
    assert is_produced_by(database.replace(b"true value", b"fake value"), wal) is False
