"""Time `requorum explain` on generated logs, next to grep. Run `python -m bench.explain`; it needs no lab and no root.

grep only counts the lines that have any of the same phrases. Exits with 1 if a log takes over 10 s of CPU for each 100 MB.
"""

import argparse
import os
import random
import string
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from requorum.offline.logs.situations import SITUATIONS

SECONDS_PER_MEGABYTE = 0.1
PHRASES = [sign if isinstance(sign, str) else sign[0] for situation in SITUATIONS for sign in situation.signs]
RECORD = '{"level":"warn","ts":"2026-01-01T10:00:00.%06dZ","caller":"etcdserver/util.go:170","msg":"%s","id":"%s"}\n'


def make_word() -> str:
    return "".join(random.choices(string.ascii_lowercase, k=8))


def make_record(message: str) -> bytes:
    """Return a line that differs from all others in more than its numbers, which is the slower case."""
    return (RECORD % (random.randrange(10**6), message, make_word())).encode()


LOGS: dict[str, Callable[[], bytes]] = {
    "no match": lambda: make_record("finished scheduled compaction"),
    "a match on every line": lambda: make_record(random.choice(PHRASES)),
    "short matching lines": lambda: f"no leader {make_word()}\n".encode(),
    "one huge line": lambda: make_record(random.choice(PHRASES)).rstrip(),
    "binary": lambda: random.randbytes(4096),
}


@dataclass(frozen=True)
class Cost:
    seconds: float
    megabytes: float


def write_log(path: Path, make_piece: Callable[[], bytes], megabytes: int) -> None:
    sample = bytearray()
    while len(sample) < 10**6:
        sample += make_piece()
    with path.open("wb") as log:
        for _ in range(megabytes):
            log.write(sample)


def measure(command: list[str], log: Path) -> Cost:
    """Run a command on a log. Its output goes to a file, because grep stops early if that is /dev/null."""
    with log.open("rb") as source, log.with_suffix(".out").open("wb") as output:
        process = subprocess.Popen(command, stdin=source, stdout=output, env={**os.environ, "LC_ALL": "C"})
        _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode not in (0, 1) or not log.with_suffix(".out").stat().st_size:
        sys.exit(f"{command[0]} failed with status {process.returncode}.")
    return Cost(usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1000)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.explain", description=__doc__)
    parser.add_argument("--megabytes", type=int, default=100, help="the size of each log (default: %(default)s)")
    megabytes = parser.parse_args().megabytes
    random.seed(0)
    slowest = 0.0
    with TemporaryDirectory(prefix="rq-bench-") as directory:
        log = Path(directory, "etcd.log")
        for name, make_piece in LOGS.items():
            write_log(log, make_piece, megabytes)
            grep = measure(["grep", "-aciF", "-e", "\n".join(PHRASES)], log)
            own = measure([sys.executable, "-m", "requorum", "explain", "-"], log)
            ratio = own.seconds / grep.seconds
            print(
                f"{name:22} {own.seconds:5.1f} s, {own.megabytes:3.0f} MB, {ratio:5.1f} times grep ({grep.seconds:.2f} s)"
            )
            slowest = max(slowest, own.seconds)
    return int(slowest > max(megabytes, 100) * SECONDS_PER_MEGABYTE)


if __name__ == "__main__":
    sys.exit(main())
