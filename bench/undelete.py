"""`python -m bench.undelete`: compare `--undelete` with a script of batched `etcdctl txn` calls."""

from __future__ import annotations

import argparse
import os
import statistics
import sys
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import asdict
from pathlib import Path

from bench import command, floor
from bench.command import positive, say
from bench.rounds import Leg, in_turns, settle
from bench.timed import Timed, timed
from lab import Lab, LabError, Spec

RATIO = 2
"""Requorum may take this many times as long as the script, plus the time of a check."""
_SCRIPT = Path(__file__).with_name("undelete_floor.sh")
_PREFIX, _VALUE_BYTES, _BATCH = "/deleted/", 1000, 128


class Bench:
    """A lab in which each leg writes the same keys, deletes them and brings them back."""

    def __init__(self, lab: Lab, keys: int, reports: Path) -> None:
        self._lab, self._host, self._reports = lab, lab.hosts[0], reports
        pairs = [(f"{_PREFIX}{at:08}".encode(), os.urandom(_VALUE_BYTES // 2).hex().encode()) for at in range(keys)]
        self._pairs, self._values, self._revision = pairs, dict(pairs), ""

    def check(self) -> float:
        """Return the seconds of one `requorum check`."""
        return self._run("check").seconds

    def floor(self) -> Leg:
        """Measure the script."""
        return self._leg(lambda: floor.run_script(self._lab, _SCRIPT, self._host.name, _PREFIX, self._revision))

    def requorum(self) -> Leg:
        """Measure `requorum recover --undelete`."""
        options = ("--confirm", self._lab.record.spec.name, "--undelete", _PREFIX, "--from-revision")
        return self._leg(lambda: self._run("recover", *options, self._revision))

    def _run(self, *arguments: str) -> Timed:
        where = ("-i", str(self._lab.inventory_path), "--reports", str(self._reports))
        return timed([sys.executable, "-m", "requorum", *arguments, *where])

    def _leg(self, undelete: Callable[[], Timed]) -> Leg:
        self._lab.restore("whole")  # or the database would grow with every leg
        with closing(self._lab.client(self._host)) as client:
            for at in range(0, len(self._pairs), _BATCH):
                client.put_all(self._pairs[at : at + _BATCH])
            self._revision = str(client.revision())
        self._lab.etcdctl(self._host, "del", "--prefix", _PREFIX)
        load, done = settle(), undelete()
        with closing(self._lab.client(self._host)) as client:
            restored = {key: stored.value for key, stored in client.read_all(prefix=_PREFIX.encode()).items()}
        if restored != self._values:
            raise LabError(f"the {len(restored)} keys that came back differ from the {len(self._values)} deleted ones")
        return Leg(done.seconds, done.cpu, done.memory.peak(), load, ())


def main(words: Sequence[str]) -> int:
    """Run the benchmark. Return 0 if it is within the limit, 1 if it is not or failed, and 130 after Ctrl-C."""
    parser = command.parser("python -m bench.undelete", "Time `--undelete`, in turns with a script of etcdctl.")
    parser.add_argument("--keys", type=positive, default=10_000, help="number of deleted keys (default: 10000)")
    arguments = parser.parse_args(words)
    return command.with_lab(arguments.name, lambda folder: _measure(arguments, folder))


def _measure(arguments: argparse.Namespace, folder: Path) -> int:
    lab = Lab.up(Spec(name=arguments.name), say=say)
    bench = Bench(lab, arguments.keys, command.reports_directory(arguments, folder))
    bench.check()  # The first run also compiles Python's bytecode.
    rounds, shares = [], []
    say("\nround    script     check     limit  Requorum")
    for number, round_ in enumerate(in_turns(bench.floor, bench.requorum, arguments.rounds), 1):
        check = bench.check()
        limit = RATIO * round_.floor.seconds + check
        rounds.append({**asdict(round_), "check": check})
        shares.append(round_.runbook.seconds / limit)
        say(f"{number:5}{round_.floor.seconds:10.1f}{check:10.1f}{limit:10.1f}{round_.runbook.seconds:10.1f}")
    share = statistics.median(shares)
    say(f"Requorum takes {share:.2f} times the limit (median)")
    command.write_result(arguments, {"share_of_limit": share, "rounds": rounds})
    return 0 if share <= 1 else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
