"""Compare `requorum inspect` with `etcdutl snapshot status`. It needs no lab, but root for measuring the memory.

A real etcd writes each data set once, as a data directory and a snapshot. Later runs reuse them.
"""

from __future__ import annotations

import argparse
import base64
import http.client
import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from statistics import median

from bench import sizes
from bench.timed import timed
from lab import LabError, binaries, wait

MAX_RATIO, MAX_BYTES = 3, 300e6
_SMALL_VALUE = b"v" * 32


def main() -> int:
    """Print a table of the results. Return 1 if the large data misses a target."""
    parser = argparse.ArgumentParser(prog="python -m bench.inspection", description=__doc__)
    parser.add_argument("directory", type=Path, help="where the data is kept")
    parser.add_argument("--etcd", default="3.5.30", help="a directory with etcd, etcdctl and etcdutl")
    parser.add_argument("--size", type=sizes.parse, default="2GB")
    parser.add_argument("--small-keys", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=3, help="0 only writes the data")
    args = parser.parse_args()
    programs, directory = Path(binaries.directory(args.etcd)), args.directory.absolute()
    large, small = directory / args.size.name.replace(" ", ""), directory / f"{args.small_keys}-small-keys"
    fill(programs, large, args.size.keys, sizes.value)
    fill(programs, small, args.small_keys, lambda _: _SMALL_VALUE)
    if not args.rounds:
        return 0
    print("| Input | `inspect` / `etcdutl` | Peak memory |\n| --- | --- | --- |")
    met = [measure(programs, large / name, args.size.keys, args.rounds) for name in ("snapshot.db", "data")]
    measure(programs, small / "snapshot.db", args.small_keys, args.rounds)
    return int(not all(met))


def measure(programs: Path, path: Path, keys: int, rounds: int) -> bool:
    """Run both commands in turns, print a row, and return whether it meets the targets."""
    status = [str(programs / "etcdutl"), "snapshot", "status", str(path / "member/snap/db" if path.is_dir() else path)]
    inspect = [sys.executable, "-m", "requorum", "inspect", "--json", str(path)]
    timed(inspect)  # fills the page cache
    ours, theirs = zip(*((timed(inspect), timed(status)) for _ in range(rounds)), strict=True)
    if (found := json.loads(ours[0].output)["inputs"][0]["keys"]) != keys:
        raise LabError(f"inspect counts {found} keys in {path}, not {keys}")
    ratio = median(one.seconds / other.seconds for one, other in zip(ours, theirs, strict=True))
    seconds = " / ".join(f"{median(one.seconds for one in runs):.1f}" for runs in (ours, theirs))
    peak, their_peak = (max(one.memory.peak() for one in runs) for runs in (ours, theirs))
    memory = f"{peak / 1e6:.0f} / {their_peak / 1e6:.0f} MB"
    print(f"| {path.parent.name}/{path.name} | {seconds} s = **{ratio:.1f}** | {memory} |", flush=True)
    return bool(ratio <= MAX_RATIO and peak <= MAX_BYTES)


def fill(programs: Path, directory: Path, keys: int, value: Callable[[int], bytes]) -> None:
    """Write `data` and `snapshot.db` in a directory, unless they exist."""
    snapshot, data = directory / "snapshot.db", directory / "data"
    if snapshot.exists():
        return
    shutil.rmtree(data, ignore_errors=True)
    directory.mkdir(parents=True, exist_ok=True)
    client, peer = _free_address(), _free_address()
    environment = {name: text for name, text in os.environ.items() if not name.startswith("ETCD")}

    def etcdctl(*words: str, check: bool = True) -> bool:
        command = [str(programs / "etcdctl"), f"--endpoints={client}", *words]
        return not subprocess.run(command, env=environment, capture_output=True, check=check, timeout=600).returncode

    def write(start: int) -> None:
        puts = b",".join(
            b'{"request_put":{"key":"%s","value":"%s"}}' % (base64.b64encode(sizes.key(n)), base64.b64encode(value(n)))
            for n in range(start, min(keys, start + sizes.BATCH))
        )
        with closing(http.client.HTTPConnection(client, timeout=60)) as connection:
            connection.request("POST", "/v3/kv/txn", b'{"success":[%s]}' % puts)
            if (response := connection.getresponse()).status != 200:
                raise LabError(f"etcd refused a write: {response.read()!r}")

    command = [
        str(programs / "etcd"), f"--data-dir={data}", f"--quota-backend-bytes={16 << 30}", "--snapshot-count=500",
        f"--listen-client-urls=http://{client}", f"--advertise-client-urls=http://{client}",
        f"--listen-peer-urls=http://{peer}", "--unsafe-no-fsync",
    ]  # fmt: skip
    with (directory / "etcd.log").open("wb") as log, subprocess.Popen(command, env=environment, stderr=log) as etcd:
        try:
            wait.until(lambda: etcdctl("endpoint", "health", check=False), "etcd serves", 60)
            with ThreadPoolExecutor(3) as pool:
                list(pool.map(write, range(0, keys, sizes.BATCH)))
            wait.until(lambda: len(list(data.glob("member/wal/*.wal"))) <= 5, "etcd has purged its WAL", 90)
            etcdctl("snapshot", "save", str(snapshot))
        finally:
            etcd.terminate()


def _free_address() -> str:
    with socket.socket() as found:
        found.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{found.getsockname()[1]}"


if __name__ == "__main__":
    sys.exit(main())
