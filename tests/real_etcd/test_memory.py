"""A WAL is read without loading it into memory. The tests limit its peak, counting mapped pages.

They use a gigabyte of large entries, and as many small entries as time allows.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from bench import log_made
from requorum.etcd.storage.bootstrap import EVERY
from requorum.etcd.storage.wal.segment import crc32c
from tests.unit.etcd.wal_writer import Writer, field, number

MIB = 1 << 20
LIMIT = 160 * MIB
"""The limit on resident memory, including that of the interpreter and its libraries."""

CHILD = """
import resource, sys, threading, time
from dataclasses import replace
from pathlib import Path
from requorum.hosts.storage.member_data import read_data
from requorum.etcd.storage.backend import read_image
from tests.real_etcd.tail_cluster import Etcd
from tests.real_etcd.tail_host import LocalHost
from tests.unit.builders import conf, facts
from tests.unit.hosts.facts.samples import Sample
peak, done = 0, threading.Event()
def look():
    global peak
    while not done.wait(0.02):
        with open("/proc/self/status") as status:
            peak = max(peak, *(int(line.split()[1]) for line in status if line.startswith("VmHWM")))
threading.Thread(target=look).start()
database = replace(read_image(Sample("3.4.23").db("m0")), consistent_index=1)
resource.setrlimit(resource.RLIMIT_DATA, (int(sys.argv[2]), int(sys.argv[2])))
began = time.monotonic()
try:
    where = conf(0, ETCD_DATA_DIR=sys.argv[1])
    data = read_data(LocalHost(Etcd(Path("/usr/bin"))), where.wal_dir, where.snap_dir, database)
finally:
    done.set()
print(data.error or data.log.last_index, data.tail.count, data.log.first_index, len(data.samples))
print(f"{time.monotonic() - began:.1f} s, {peak >> 10} MiB of resident memory at most", file=sys.stderr)
sys.exit(peak << 10 > int(sys.argv[2]))
"""


def write_log(folder: Path, segments: int) -> int:
    """Write chained 64 MiB segments with 1 MiB entries, and return the last index."""
    folder.mkdir(parents=True)
    crc, index = 0, 0
    for segment in range(segments):
        writer = Writer(crc)
        content, first = [writer.content], index + 1
        bodies = []
        for _ in range(63):
            index += 1
            data = b"\x22\x06" + number(index).ljust(4, b"\0") + b"k" * (MIB - 6)
            bodies.append(field(1, 0) + field(2, 2) + field(3, index) + b"\x22" + number(len(data)) + data)
        crc = writer.crc
        for body in bodies:
            crc = crc32c(body, crc)
            frame = Writer()
            frame.content = b""
            frame.frame(field(1, 2) + field(2, crc) + b"\x1a" + number(len(body)) + body)
            content.append(frame.content)
        last = Writer()
        last.content, last.crc = b"", crc
        last.state(2, 1)
        crc = last.crc
        content.append(last.content)
        name = f"{segment:016x}-{first if segment else 0:016x}.wal"
        (folder / name).write_bytes(b"".join(content).ljust(64 * MIB, b"\0"))
    return index


def read_in_child(folder: Path, last: int, tail: int) -> str:
    """Read the WAL in a child process, check its `last` index and `tail` length, and return its time and memory use."""
    (folder / "member/snap").mkdir(exist_ok=True)  # The child fakes the database, but its directory is listed.
    here = Path(__file__).parent
    words = [sys.executable, "-c", CHILD, str(folder), str(LIMIT)]
    environment = {**os.environ, "PYTHONPATH": str(here.parents[1])}
    done = subprocess.run(words, capture_output=True, text=True, check=False, env=environment)
    samples = min(last, EVERY) + max(0, last // EVERY - 1)
    assert done.stdout.split() == [str(last), str(tail), "1", str(samples)], done.stdout + done.stderr
    assert done.returncode == 0, done.stderr
    return done.stderr.strip()


def test_two_segments(tmp_path: Path) -> None:
    last = write_log(tmp_path / "member/wal", 2)
    print(read_in_child(tmp_path, last, last - 1))


def test_a_gigabyte(tmp_path: Path) -> None:
    last = write_log(tmp_path / "member/wal", 16)
    print(read_in_child(tmp_path, last, last - 1))


@pytest.mark.parametrize("mib", [4, 48])
def test_small_entries(tmp_path: Path, mib: int) -> None:
    """Entries of a few hundred bytes. The database has applied none of them, so the position of each is kept."""
    folder = tmp_path / "member/wal"
    folder.mkdir(parents=True)
    last = log_made.write_log(folder, segments=2, size=mib * MIB, value=40, commits=True)
    print(f"{last} entries:", read_in_child(tmp_path, last, 0))
