"""A fake host with a WAL that tests can extend and damage."""

import os
from dataclasses import replace
from pathlib import Path

from requorum.etcd.storage.backend import Db, read_image
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.storage import wal_cache
from requorum.hosts.storage.member_data import read_data
from tests.unit.etcd.request_writer import put
from tests.unit.etcd.wal_writer import FIRST, Writer
from tests.unit.hosts.facts.samples import Sample
from tests.unit.local_shell import LocalShell

SIZE = 1 << 20
DB = replace(read_image(Sample("3.4.23").db("m0")), consistent_index=2)


class Member(LocalShell):
    """A host with a WAL of two segments. It counts the bytes of the last transfer."""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.wal, self.transferred, self.last = directory / "wal", 0, 0
        self.wal.mkdir()
        self.writer, self.segment = Writer(), FIRST
        self.append(100)
        self.cut()
        self.append(100)

    def append(self, count: int) -> None:
        for self.last in range(self.last + 1, self.last + count + 1):  # noqa: B020
            self.writer.entry(self.last, 2, put(b"%d" % self.last, b"v" * 2000))
        self.writer.state(2, self.last - 1)
        self.save()

    def cut(self) -> None:
        os.truncate(self.wal / self.segment, len(self.writer.content))
        self.writer = Writer(self.writer.crc)
        self.segment = f"{len(list(self.wal.iterdir())):016x}-{self.last + 1:016x}.wal"
        self.writer.state(2, self.last - 1)
        self.save()

    def save(self, torn: bytes = b"") -> None:
        (self.wal / self.segment).write_bytes((self.writer.content + torn).ljust(SIZE, b"\0"))

    def fetch(self, script: str, to: Path, *, seconds: float, size: int = 0) -> str:
        super().fetch(f"PATH={self.stands_in}:$PATH\n{script}" if self.stands_in else script, to, seconds=seconds)
        self.transferred = to.stat().st_size
        return ""

    def read(self, db: Db = DB) -> DataDir:
        return read_data(self, str(self.wal), str(self.wal.parent), db)  # type: ignore[arg-type]

    def assert_as_if_fresh(self, db: Db = DB) -> DataDir:
        cached = self.read(db)
        wal_cache._copies, kept = {}, wal_cache._copies
        transferred, fresh = self.transferred, self.read(db)
        wal_cache._copies, self.transferred = kept, transferred
        assert cached == fresh
        return cached
