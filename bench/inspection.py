"""Compare `requorum inspect` with `etcdutl snapshot status`, or with another checkout.

It needs no lab, but root for measuring the memory. A real etcd writes each data set once, and later runs reuse them.
"""

from __future__ import annotations

import argparse
import base64
import http.client
import json
import math
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from statistics import median

from bench import full_wal, sizes, values
from bench.timed import PROJECT, Timed, timed
from lab import LabError, binaries, wait

MAX_RATIO, MAX_SLOWDOWN, MAX_BYTES = 3, 1.2, 300e6
CASES = ("large", "small-keys", "full-wal")
SMALL_VALUE = b"v" * 32
_ENVIRONMENT = {name: text for name, text in os.environ.items() if not name.startswith("ETCD")}


def main() -> int:
    """Print a table of the results. Return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="python -m bench.inspection", description=__doc__)
    parser.add_argument("directory", type=Path, help="where the data is kept")
    parser.add_argument("--etcd", default="3.5.30", help="a directory with etcd, etcdctl and etcdutl")
    parser.add_argument("--against", type=Path, metavar="CHECKOUT", help="compare with its `inspect`, not etcdutl")
    parser.add_argument("--cases", nargs="+", choices=CASES, default=CASES)
    parser.add_argument("--size", type=sizes.parse, default="2GB")
    parser.add_argument("--small-keys", type=int, default=1_000_000)
    parser.add_argument("--segments", type=float, default=4.9, help="how many segments the full WAL fills")
    parser.add_argument("--rounds", type=int, default=3, help="0 only writes the data")
    args = parser.parse_args()
    programs, directory = Path(binaries.directory(args.etcd)), args.directory.absolute()
    inputs: list[tuple[Path, int, float]] = []  # the path, its number of keys, and the highest ratio to etcdutl
    if "large" in args.cases:
        fill(programs, large := directory / args.size.name.replace(" ", ""), args.size.keys, values.random_value)
        inputs += [(large / name, args.size.keys, MAX_RATIO) for name in ("snapshot.db", "data")]
    if "small-keys" in args.cases:
        fill(programs, small := directory / f"{args.small_keys}-small-keys", args.small_keys, lambda _: SMALL_VALUE)
        inputs.append((small / "snapshot.db", args.small_keys, math.inf))
    if "full-wal" in args.cases:
        fill_wal(programs, wal := directory / f"{args.segments:g}-segments", args.segments)
        inputs.append((wal / "data", full_wal.KEYS, math.inf))
    if not args.rounds:
        return 0
    print(f"| Input | `inspect` / `{args.against or 'etcdutl'}` | Peak memory |\n| --- | --- | --- |")
    is_met = True
    for path, keys, limit in inputs:
        ratio, peak = measure(programs, path, keys, args.rounds, args.against)
        is_met &= ratio <= (MAX_SLOWDOWN if args.against else limit) and peak <= MAX_BYTES
    return int(not is_met)


def measure(programs: Path, path: Path, keys: int, rounds: int, checkout: Path | None) -> tuple[float, float]:
    """Run `inspect` in turns with that of a checkout or with etcdutl. Print a row, and return the ratio and the memory."""
    status = [str(programs / "etcdutl"), "snapshot", "status", str(path / "member/snap/db" if path.is_dir() else path)]
    inspect = [sys.executable, "-m", "requorum", "inspect", "--json", str(path)]  # `-m` prefers the current directory
    timed(["find", str(path), "-type", "f", "-exec", "cksum", "{}", "+"])  # fills the page cache
    runs = ((timed(inspect), timed(inspect if checkout else status, folder=checkout or PROJECT)) for _ in range(rounds))
    ours, theirs = zip(*runs, strict=True)
    if (counted := json.loads(ours[0].output)["inputs"][0]["keys"]) != keys:
        raise LabError(f"inspect counts {counted} keys in {path}, not {keys}")
    return print_row(f"{path.parent.name}/{path.name}", ours, theirs)


def print_row(label: str, ours: Sequence[Timed], theirs: Sequence[Timed]) -> tuple[float, float]:
    """Print the times and the memory of both sides. Return the median ratio and our peak memory."""
    ratio = median(run.seconds / other.seconds for run, other in zip(ours, theirs, strict=True))
    seconds = " / ".join(f"{median(run.seconds for run in runs):.1f}" for runs in (ours, theirs))
    peak, their_peak = (max(run.memory.peak() for run in runs) for runs in (ours, theirs))
    memory = f"{peak / 1e6:.0f} / {their_peak / 1e6:.0f} MB"
    print(f"| {label} | {seconds} s = **{ratio:.2f}** | {memory} |", flush=True)
    return ratio, peak


def fill(programs: Path, directory: Path, keys: int, value: Callable[[int], bytes]) -> None:
    """Write `data` and `snapshot.db` in a directory, unless they exist."""
    snapshot, data = directory / "snapshot.db", directory / "data"
    if snapshot.exists():
        return
    shutil.rmtree(data, ignore_errors=True)
    with serving(programs, directory, "--snapshot-count=500") as client:
        write_keys(client, range(keys), value)
        wait.until(lambda: len(list(data.glob("member/wal/*.wal"))) <= 5, "etcd has purged its WAL", 90)
        run_etcdctl(programs, client, "snapshot", "save", str(snapshot)).check_returncode()


def write_keys(client: str, numbers: range, value: Callable[[int], bytes]) -> None:
    """Write the keys with these numbers to the etcd at an address."""

    def write(start: int) -> None:
        puts = b",".join(
            b'{"request_put":{"key":"%s","value":"%s"}}' % (base64.b64encode(sizes.key(n)), base64.b64encode(value(n)))
            for n in numbers[start : start + sizes.BATCH]
        )
        with closing(http.client.HTTPConnection(client, timeout=60)) as connection:
            connection.request("POST", "/v3/kv/txn", b'{"success":[%s]}' % puts)
            if (response := connection.getresponse()).status != 200:
                raise LabError(f"etcd refused a write: {response.read()!r}")

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(write, range(0, len(numbers), sizes.BATCH)))


def fill_wal(programs: Path, directory: Path, segments: float) -> None:
    """Write `data` in a directory, with a WAL of small writes that etcd has applied, unless that was done."""
    if (done := directory / "done").exists():
        return
    shutil.rmtree(directory / "data", ignore_errors=True)
    with serving(programs, directory):
        pass
    full_wal.extend(directory / "data/member/wal", segments)
    with serving(programs, directory):
        done.touch()


@contextmanager
def serving(programs: Path, directory: Path, *flags: str) -> Iterator[str]:
    """Run etcd on `data` in a directory, and yield its address once it has applied its WAL."""
    directory.mkdir(parents=True, exist_ok=True)
    client, peer = free_address(), free_address()
    command = [
        str(programs / "etcd"), f"--data-dir={directory / 'data'}", f"--quota-backend-bytes={16 << 30}", *flags,
        f"--listen-client-urls=http://{client}", f"--advertise-client-urls=http://{client}",
        f"--listen-peer-urls=http://{peer}", "--unsafe-no-fsync",
    ]  # fmt: skip
    with (directory / "etcd.log").open("wb") as log, subprocess.Popen(command, env=_ENVIRONMENT, stderr=log) as etcd:
        try:
            wait.until(lambda: not run_etcdctl(programs, client, "endpoint", "health").returncode, "etcd serves", 300)
            yield client
        finally:
            etcd.terminate()


def run_etcdctl(programs: Path, client: str, *words: str) -> subprocess.CompletedProcess[bytes]:
    command = [str(programs / "etcdctl"), f"--endpoints={client}", *words]
    return subprocess.run(command, env=_ENVIRONMENT, capture_output=True, check=False, timeout=600)


def free_address() -> str:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{listener.getsockname()[1]}"


if __name__ == "__main__":
    sys.exit(main())
