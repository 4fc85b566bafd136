"""Snapshot files, packed and damaged, and whether `--restore` accepts them."""

import bz2
import gzip
import hashlib
import importlib
import io
import lzma
import tarfile
import zipfile
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import cast

from requorum.common.parsing.backup_names import MANIFEST, SNAPSHOT
from requorum.common.problems import Problem
from requorum.etcd.snapshot import Snapshot
from requorum.offline.backups.file_types import ZSTD
from requorum.offline.backups.format import Manifest, SavedFile
from requorum.remote import Remote
from requorum.run.snapshots.source import SnapshotSource
from tests.unit.hosts.facts.samples import RECORDED, Sample, unpack

HOST = "etcd-0.example.com"
GOOD = Sample("3.5.16").snapshot()
WIDE = unpack(RECORDED / "3.4.23-wide/snapshot.db.xz")
TAKEN = datetime(2026, 3, 1, 2, 0, tzinfo=UTC)


def outcome(value: object) -> tuple[Snapshot | None, tuple[Problem, ...]]:
    source = SnapshotSource(str(value), "prod", {HOST: cast(Remote, None)})
    try:
        return source.result()
    finally:
        source.close()


def accepted(value: object) -> Snapshot:
    snapshot, problems = outcome(value)
    assert snapshot is not None, problems
    return snapshot


def refused(value: object) -> Problem:
    snapshot, [problem] = outcome(value)
    assert snapshot is None
    assert problem.remedy
    return problem


def write(path: Path, content: bytes) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    return path


def flipped(content: bytes, at: int) -> bytes:
    return content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :]


def backup(directory: Path, content: bytes = GOOD, cluster: str = "prod") -> Path:
    files = {
        name: SavedFile.of(write(directory / name, data)) for name, data in ((SNAPSHOT, content), ("a.tar.gz", b"a"))
    }
    write(directory / MANIFEST, Manifest(cluster, "1", TAKEN, HOST, "3.5.16", 1, 1, files, v2_keys=4).text().encode())
    return directory


def zipped(**files: bytes) -> bytes:
    with zipfile.ZipFile(buffer := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as packed:
        for name, content in files.items():
            packed.writestr(name, content)
    return buffer.getvalue()


def tarred(**files: bytes) -> bytes:
    with tarfile.open(fileobj=(buffer := io.BytesIO()), mode="w") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(f"../{name}")
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


PACKERS: dict[str, Callable[[bytes], bytes]] = {
    "a.zip": lambda content: zipped(state=b"{}", snapshot=content),
    "a.gz": gzip.compress,
    "a.xz": lzma.compress,
    "a.bz2": bz2.compress,
    "a.zst": importlib.import_module(ZSTD).compress,
    "a.tar": lambda content: tarred(snapshot=content),
    "a.tgz": lambda content: gzip.compress(tarred(snapshot=gzip.compress(content), pki=gzip.compress(tarred(a=b"a")))),
    "etcd-data.tar.gz": lambda content: gzip.compress(tarred(snapshot=content)),
}


def archive(path: Path, content: bytes, listed: bytes | None = None) -> Path:
    name = "./member/snap/db" if path.name.endswith("-data.tar.gz") else "./snapshot.db"
    sums = f"{hashlib.sha256(listed or content).hexdigest()}  {name}\n".encode()
    path.parent.mkdir(parents=True, exist_ok=True)
    with tarfile.open(path, "w:gz", compresslevel=1) as tar:
        for member, data in ((name, content), ("./SHA256SUMS", sums)):
            entry = tarfile.TarInfo(member)
            entry.size, entry.mtime = len(data), int(TAKEN.timestamp())
            tar.addfile(entry, io.BytesIO(data))
    return path
