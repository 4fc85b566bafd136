"""Read generated WALs, each in a fresh process, and print speed and memory use."""

from __future__ import annotations

import argparse
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from mmap import ACCESS_READ, mmap
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.log_made import write_log
from requorum.etcd.storage.backend import Db
from requorum.etcd.storage.data_dir import inspect_data

MIB = 1 << 20
SIZES = (40, 400, 10_000)
"""Value sizes in bytes: small, medium and large."""
DATABASE = Db(4096, 1, 1, None, 1 << 20, 0, (), (), None, False, ())
"""A placeholder database. Only its consistent index matters here."""


def main(argv: Sequence[str]) -> int:
    """Measure and print. Returns 1 if a WAL was not read back as written, otherwise 0."""
    arguments = _parser().parse_args(argv)
    if arguments.read:
        return _read(*arguments.read)
    if arguments.make:
        return _make(*arguments.make)
    print(f"Two segments of {arguments.mib} MiB, timed in CPU seconds. Columns: value size, entries in the database.")
    for value, commits in ((value, commits) for value in SIZES for commits in (True, False)):
        with TemporaryDirectory(prefix="rq-bench-") as folder:
            last = _child("--make", folder, str(arguments.mib), str(value), "commits" * commits)
            for applied, what in ((last, "all"), ("1", "1, committed")) if commits else (("1", "1, uncommitted"),):
                print(f"{value:>6} bytes, {what:>14}: {_child('--read', folder, last, applied)}", flush=True)
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="bench/log.py", description=__doc__)
    parser.add_argument("--mib", type=int, default=16, help="size of a segment (default: %(default)s; etcd's are 64)")
    parser.add_argument("--make", nargs=4, help=argparse.SUPPRESS)
    parser.add_argument("--read", nargs=3, help=argparse.SUPPRESS)
    return parser


def _child(*argv: str) -> str:
    """Return this program's output for these arguments. A new process keeps earlier allocations out of the measurement."""
    script = Path(__file__).with_name("log.py")
    done = subprocess.run([sys.executable, str(script), *argv], stdout=subprocess.PIPE, encoding="utf-8", check=True)
    return done.stdout.rstrip("\n")


def _make(folder: str, mib: str, value: str, commits: str) -> int:
    size = int(mib) * MIB
    print(write_log(Path(folder), segments=2, size=size, value=int(value), commits=bool(commits)))
    return 0


def _read(folder: str, last: str, applied: str) -> int:
    paths = sorted(Path(folder).iterdir())
    size = sum(path.stat().st_size for path in paths)
    with ExitStack() as opened:
        files = [opened.enter_context(path.open("rb")) for path in paths]
        maps = [opened.enter_context(mmap(file.fileno(), 0, access=ACCESS_READ)) for file in files]
        segments = [(path.name, content) for path, content in zip(paths, maps, strict=True)]
        with Peak() as peak:
            began = time.process_time()
            data = inspect_data(segments, replace(DATABASE, consistent_index=int(applied)))
            seconds = time.process_time() - began
    if data.error or data.log is None or data.log.last_index != int(last):
        print(f"expected {last} entries, found {data.error or data.log}")
        return 1
    entries = f"{int(last) / seconds / 1000:6.1f} thousand entries"
    print(f"{size / 1e6 / seconds:6.1f} MB, {entries} per second; {peak.kib >> 10:4} MiB for {last} entries")
    return 0


class Peak:
    """Measures the peak growth of this process's anonymous memory, in KiB.

    Mapped files do not count, because the kernel can drop their pages at any time.
    """

    def __enter__(self) -> Peak:
        self.kib, self._first, self._ended = 0, _anonymous(), threading.Event()
        self._thread = threading.Thread(target=self._sample, name="peak", daemon=True)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        self._thread.join()

    def _sample(self) -> None:
        while not self._ended.wait(0.02):
            self.kib = max(self.kib, _anonymous() - self._first)


def _anonymous() -> int:
    lines = Path("/proc/self/status").read_text(encoding="utf-8").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("RssAnon:"))
