"""Seeded stores with every kind of value, and their way into a backup and back through each command."""

import base64
import json
import os
import random
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path

import pytest

from requorum import cli
from requorum.common.parsing.backup_names import SNAPSHOT
from requorum.common.parsing.location import Location
from requorum.offline.backups.catalog import open_backups
from requorum.offline.backups.format import Manifest, SavedFile
from requorum.offline.backups.snapshot_file import read_file
from requorum.offline.backups.staging import Staging
from requorum.run.snapshots.source import SnapshotSource

SEED = os.environ.get("REQUORUM_SEED", "1")
KINDS = ("random", "empty", "repeated", "large", "mixed")


def make_store(kind: str) -> dict[bytes, bytes]:
    """Return keys with values of one kind. Random and large ones do not compress, as ciphertext does not."""
    chance = random.Random(f"{SEED} {kind}")
    repeated = chance.randbytes(chance.randint(1, 40)) * 50
    makers = {
        "random": lambda: chance.randbytes(chance.randint(1500, 2500)),
        "empty": lambda: b"",
        "repeated": lambda: repeated,
        "large": lambda: chance.randbytes(chance.randint(300_000, 1_200_000)),
    }
    count = {"large": 3, "mixed": 8}.get(kind, chance.randint(100, 300))
    store = {}
    for number in range(count):
        make_value = chance.choice(list(makers.values())) if kind == "mixed" else makers[kind]
        store[b"/k/%04d" % number] = make_value()
    return store


def store_backup(snapshot: Path, to: Location, recipients: tuple[str, ...]) -> Location:
    """Store a snapshot with the writer of `requorum backup`, and return the backup's location."""
    read = read_file(snapshot, snapshot.name)
    store = open_backups(to, "prod")
    with store.locked(), store.begin() as new, closing(Staging(new, recipients)) as staging:
        files = {SNAPSHOT: SavedFile.of(snapshot.copy(staging.directory / SNAPSHOT))}
        manifest = Manifest("prod", "c1", new.taken_at, "a", "3.5.16", read.revision, read.key_count, files)
        return staging.publish(manifest).location


def read_back(
    backup: Location,
    keys: list[Path],
    store: Mapping[bytes, bytes],
    directory: Path,
    capfd: pytest.CaptureFixture[bytes],
) -> Path:
    """Assert that `verify`, `extract` and `get` read a backup. Return a copy of the snapshot that a restore would use."""
    identities = [f"--identity={key}" for key in keys]

    def output_of(*words: str) -> bytes:
        capfd.readouterr()
        code = cli.main([*words, *identities])
        captured = capfd.readouterr()
        assert code == 0, f"REQUORUM_SEED={SEED}: {captured.out[:2000]!r} {captured.err!r}"
        return captured.out

    output_of("verify", str(backup))
    extracted = directory / "extracted.db"
    extracted.write_bytes(output_of("extract", str(backup), "--file", SNAPSHOT))
    # `get` reads only local files.
    readable = backup if isinstance(backup, Path) else extracted
    assert decode_pairs(json.loads(output_of("get", str(readable), "/k/", "--prefix", "-w", "json"))) == store

    with closing(SnapshotSource(str(backup), "prod", {}, identities=keys)) as source:
        snapshot, problems = source.result()
        assert snapshot is not None, problems
        restorable = Path(snapshot.local_path).copy(directory / "restorable.db")
    assert restorable.read_bytes() == extracted.read_bytes()
    return restorable


def decode_pairs(response: dict) -> dict[bytes, bytes]:
    """Return the keys and values in etcd's JSON response to a range request."""
    return {base64.b64decode(pair["key"]): base64.b64decode(pair.get("value", "")) for pair in response["kvs"]}
