"""`python -m bench.host_reads REVISION`: measure what the steps' `host` reads cost. See `--help`."""

from __future__ import annotations

import argparse
import statistics
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from bench import sizes
from bench.command import positive, say, with_lab
from bench.filled import Filled
from bench.recovery_rounds import Bench
from bench.timed import PROJECT
from lab import Lab, LabError, Spec
from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import CommandRan
from requorum.remote.testinfra import READ_TAG

LIMIT = 1.05
"""The limit of the working tree's time divided by the revision's."""


def main(words: Sequence[str]) -> int:
    """Run the benchmark. Return 0 if it is within the limit, 1 if it is not or failed, and 130 after Ctrl-C."""
    arguments = _parser().parse_args(words)
    return with_lab(arguments.name, lambda folder: _measure(arguments, folder))


def _measure(arguments: argparse.Namespace, folder: Path) -> int:
    before, after = _check_out(arguments.revision, folder / "revision"), PROJECT
    for project in (before, after):  # so that neither pays for compiling in its first round
        subprocess.run([sys.executable, "-m", "compileall", "-q", "requorum"], cwd=project, check=True)
    lab = Lab.up(Spec(name=arguments.name), say=say)
    bench = Bench(Filled(lab, sizes.parse("200"), say), folder / "reports")
    ratios, shares = [], []
    print("\nround  revision  working tree  ratio  host reads  seconds  share", flush=True)
    for number in range(arguments.rounds):
        seconds, reads = {}, {}
        for project in (before, after) if number % 2 == 0 else (after, before):
            seconds[project] = bench.runbook(project).seconds
            reads[project] = _host_reads(bench.reports)
        ratios.append(seconds[after] / seconds[before])
        shares.append(sum(reads[after]) / seconds[after])
        print(
            f"{number + 1:5}  {seconds[before]:8.1f}  {seconds[after]:12.1f}  {ratios[-1]:5.2f}"
            f"  {len(reads[after]):10}  {sum(reads[after]):7.2f}  {shares[-1]:5.1%}",
            flush=True,
        )
    ratio = statistics.median(ratios)
    print(f"median ratio {ratio:.2f} (limit {LIMIT}), median share of host reads {statistics.median(shares):.1%}")
    return 0 if ratio <= LIMIT else 1


def _check_out(revision: str, to: Path) -> Path:
    """Write a revision's files to `to`. Raises LabError for an unknown revision."""
    done = subprocess.run(["git", "archive", revision], cwd=PROJECT, capture_output=True, check=False)
    if done.returncode != 0:
        raise LabError(f"git archive {revision}: {done.stderr.decode().strip()}")
    to.mkdir()
    subprocess.run(["tar", "-x", "-C", str(to)], input=done.stdout, check=True)
    return to


def _host_reads(reports: Path) -> list[float]:
    """Return the seconds that each `host` read of the newest run took."""
    records = (entry.record for entry in Journal(max(reports.glob("*/*/journal.jsonl"))).entries())
    return [
        record.milliseconds / 1000
        for record in records
        if isinstance(record, CommandRan) and record.command.endswith(READ_TAG)
    ]


def _parser() -> argparse.ArgumentParser:
    text = (
        "Recover a lab from quorum loss, alternating between a git revision (its steps and its library) and the "
        "working tree. Elections add seconds of noise to the ratio, so the share of the wall "
        "time that the journal attributes to `host` reads is printed too. That share includes reads that replaced others."
    )
    parser = argparse.ArgumentParser(prog="python -m bench.host_reads", description=text)
    parser.add_argument("revision", help="the revision to compare with")
    parser.add_argument("--rounds", type=positive, default=4, help="number of rounds (default: 4)")
    parser.add_argument("--name", default="bench", help="name of the lab; it is taken down unless it existed before")
    return parser


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
