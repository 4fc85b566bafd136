"""Fake hosts that have databases and WALs for a replay."""

from pathlib import Path

from tests.unit.etcd.wal_writer import FIRST, Writer
from tests.unit.hosts.procedures.restore.fake_hosts import FakeHosts

ZEROS = bytes(4096)


def puts(
    first: int, last: int, term: int = 2, *, onto: Writer | None = None, commit: int = 999, key: bytes = b"k"
) -> Writer:
    """Write entries that each put a new key, so entry N makes revision N+1."""
    writer = onto or Writer()
    for index in range(first, last + 1):
        writer.entry(index, term, b"\x22\x06\x0a\x04" + key + b"%03d" % index)
        writer.state(term, min(index, commit))
    return writer


def hosts_with(root: Path, *writers: Writer) -> FakeHosts:
    for n, writer in enumerate(writers):
        (wal := root / f"m{n}/member/wal").mkdir(parents=True)
        (wal / FIRST).write_bytes(writer.content + ZEROS)
    return FakeHosts(root, len(writers))
