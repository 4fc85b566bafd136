"""The command line and output of the restore benchmark."""

from __future__ import annotations

import argparse
import json
import statistics
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

from bench.command import positive, print_table, with_lab
from bench.restore_rounds import VALUE_BYTES, Bench, Round
from lab import Lab, Spec

RATIO = 1.5
"""The limit at 200 MB: Requorum's time divided by that of the bare commands."""


def main(words: Sequence[str]) -> int:
    """Run the benchmark. Return 0 if it is within the limit, 1 if it is not or failed, and 130 after Ctrl-C."""
    arguments = _parser().parse_args(words)
    return with_lab(arguments.name, lambda folder: _measure(arguments, folder))


def _measure(arguments: argparse.Namespace, folder: Path) -> int:
    lab = Lab.up(Spec(name=arguments.name), say=_print)
    reports = arguments.reports.absolute() if arguments.reports else folder / "reports"
    _print(f"writing {arguments.megabytes} MB")
    bench = Bench(lab, folder, reports, arguments.megabytes)
    size = bench.snapshot.stat().st_size
    _print(f"\nsnapshot: {size / 1e6:.0f} MB, {bench.keys:,} values of {VALUE_BYTES:,} bytes")
    _print("\nround   load   bare    load  Requorum   cpu   ratio")
    rounds: list[Round] = []
    for number in range(arguments.rounds):
        one = bench.round(floor_first=number % 2 == 0)
        rounds.append(one)
        bare, ours = one.floor, one.runbook
        _print(
            f"{number + 1:5}  {bare.load:5.2f}  {bare.seconds:5.1f}"
            f"   {ours.load:5.2f}  {ours.seconds:8.1f}  {ours.cpu:4.1f}  {one.ratio:6.2f}"
        )
    ratio = statistics.median(one.ratio for one in rounds)
    _print(f"median ratio {ratio:.2f} (limit {RATIO} at 200 MB)")
    quickest = min(rounds, key=lambda one: one.runbook.seconds)
    print_table("The bare commands on the first host, in Requorum's quickest round:", quickest.floor.spent)
    print_table("Requorum in that round (the time on the hosts is the sum over all hosts):", quickest.runbook.spent)
    if arguments.out is not None:
        result = {"bytes": size, "keys": bench.keys, "ratio": ratio, "rounds": [asdict(one) for one in rounds]}
        arguments.out.write_text(json.dumps(result, indent=1) + "\n", encoding="utf-8")
    return 0 if ratio <= RATIO else 1


def _print(text: str) -> None:
    print(text, flush=True)


def _parser() -> argparse.ArgumentParser:
    text = (
        "Restore a snapshot on three hosts that have lost all their data, alternating between the bare commands over "
        "OpenSSH (copy, snapshot restore and start, on all hosts at once) and pytest runbook/ --restore. Each restore "
        "is verified: the members form one new, healthy cluster, and each has the snapshot's keys and hash."
    )
    parser = argparse.ArgumentParser(prog="python bench/restore.py", description=text)
    parser.add_argument("--megabytes", type=positive, default=200, help="size of the snapshot (default: 200)")
    parser.add_argument("--rounds", type=positive, default=4, help="number of rounds (default: 4)")
    parser.add_argument("--name", default="bench", help="name of the lab; it is taken down unless it existed before")
    parser.add_argument("--reports", type=Path, metavar="DIR", help="save Requorum's reports in DIR")
    parser.add_argument("--out", type=Path, metavar="FILE", help="write every number to FILE, as JSON")
    return parser
