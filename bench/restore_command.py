"""The command line and output of the restore benchmark."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Sequence
from dataclasses import asdict
from pathlib import Path

from bench import command, evidence
from bench.command import positive, say
from bench.restore_replay import ReplayBench
from bench.restore_rescue import RescueBench
from bench.restore_rounds import Bench
from bench.rounds import Leg, in_turns, median_ratio
from bench.values import VALUE_BYTES
from lab import Lab, Spec

RATIO = 2.0
"""The limit at 200 MB: Requorum's time divided by that of the bare commands."""
SALVAGE_RATIO, SALVAGE_MEMORY = 2.0, {"replay": 300_000_000, "rescue": 500_000_000}
"""The limits of a salvage at 2 GB: its time divided by that of a plain restore, and the bytes on the control node."""


def main(words: Sequence[str]) -> int:
    """Run the benchmark. Return 0 if it is within the limit, 1 if it is not or failed, and 130 after Ctrl-C."""
    arguments = _parser().parse_args(words)
    measure = _measure_rescue if arguments.rescue else _measure_replay if arguments.replay else _measure
    return command.with_lab(arguments.name, lambda folder: measure(arguments, folder))


def _measure(arguments: argparse.Namespace, folder: Path) -> int:
    evidence.prepare(folder)
    lab = Lab.up(Spec(name=arguments.name), say=say)
    reports = command.reports_directory(arguments, folder)
    say(f"writing {arguments.megabytes} MB")
    bench = Bench(lab, folder, reports, arguments.megabytes)
    size = bench.snapshot.stat().st_size
    say(f"\nsnapshot: {size / 1e6:.0f} MB, {bench.keys:,} values of {VALUE_BYTES:,} bytes")
    say("\nround   load   bare    load  Requorum   cpu   ratio")
    rounds = []
    for number, round_ in enumerate(in_turns(bench.floor, bench.runbook, arguments.rounds)):
        rounds.append(round_)
        bare, ours = round_.floor, round_.runbook
        say(
            f"{number + 1:5}  {bare.load:5.2f}  {bare.seconds:5.1f}"
            f"   {ours.load:5.2f}  {ours.seconds:8.1f}  {ours.cpu:4.1f}  {round_.ratio():6.2f}"
        )
    ratio = median_ratio(rounds)
    say(f"median ratio {ratio:.2f} (limit {RATIO} at 200 MB)")
    quickest = min(rounds, key=lambda round_: round_.runbook.seconds)
    command.print_table("The bare commands on the first host, in Requorum's quickest round:", quickest.floor.spent)
    command.print_table(
        "Requorum in that round (the time on the hosts is the sum over all hosts):", quickest.runbook.spent
    )
    result = {"bytes": size, "keys": bench.keys, "ratio": ratio, "rounds": [asdict(round_) for round_ in rounds]}
    command.write_result(arguments, result)
    return 0 if ratio <= RATIO else 1


def _measure_replay(arguments: argparse.Namespace, folder: Path) -> int:
    evidence.prepare(folder)
    lab = Lab.up(Spec(name=arguments.name), say=say)
    say(f"writing {arguments.megabytes} MB, and {arguments.replay:,} entries after the snapshot")
    bench = ReplayBench(
        lab, folder, command.reports_directory(arguments, folder), arguments.megabytes, arguments.replay
    )
    size = bench.snapshot.stat().st_size
    say(f"\nsnapshot: {size / 1e6:.0f} MB, {bench.keys:,} values of {VALUE_BYTES:,} bytes")
    facts = {"bytes": size, "keys": bench.keys, "entries": arguments.replay}
    return _compare(arguments, "replay", bench.plain, bench.replay, facts)


def _measure_rescue(arguments: argparse.Namespace, folder: Path) -> int:
    evidence.prepare(folder)
    lab = Lab.up(Spec(name=arguments.name, members=1), say=say)
    bench = RescueBench(lab, folder, command.reports_directory(arguments, folder), arguments.megabytes)
    return _compare(arguments, "rescue", bench.plain, bench.rescue, {"megabytes": arguments.megabytes})


def _compare(
    arguments: argparse.Namespace,
    name: str,
    plain: Callable[[], Leg],
    salvage: Callable[[], Leg],
    facts: dict[str, int],
) -> int:
    say(f"\nround   load   plain    load  {name}   ratio")
    rounds = []
    for number, round_ in enumerate(in_turns(plain, salvage, arguments.rounds), 1):
        rounds.append(round_)
        legs = "   ".join(f"{leg.load:5.2f}  {leg.seconds:6.1f}" for leg in (round_.floor, round_.runbook))
        say(f"{number:5}  {legs}  {round_.ratio():6.2f}")
    ratio, memory = median_ratio(rounds), max(round_.runbook.memory for round_ in rounds)
    say(f"median ratio {ratio:.2f} (limit {SALVAGE_RATIO} at 2 GB)")
    say(f"peak memory on the control node {memory / 1e6:.0f} MB (limit {SALVAGE_MEMORY[name] / 1e6:.0f} MB)")
    command.print_table(f"The quickest {name}:", min(rounds, key=lambda round_: round_.runbook.seconds).runbook.spent)
    result = {**facts, "ratio": ratio, "memory": memory}
    command.write_result(arguments, {**result, "rounds": [asdict(round_) for round_ in rounds]})
    return 0 if ratio <= SALVAGE_RATIO and memory <= SALVAGE_MEMORY[name] else 1


def _parser() -> argparse.ArgumentParser:
    text = (
        "Restore a snapshot on three hosts that have lost all their data, alternating between the bare commands over "
        "OpenSSH (copy, snapshot restore and start, on all hosts at once) and pytest runbook/ --restore. Each restore "
        "is verified: the members form one new, healthy cluster, and each has the snapshot's keys and hash."
    )
    parser = command.parser("python bench/restore.py", text)
    parser.add_argument("--megabytes", type=positive, default=200, help="size of the snapshot (default: 200)")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument(
        "--rescue", action="store_true", help="damage the database of one member, and compare --rescue with --restore"
    )
    kind.add_argument(
        "--replay",
        type=positive,
        metavar="ENTRIES",
        help="write this many entries after the snapshot, keep the WALs, and compare --to-revision latest with --restore alone",
    )
    return parser
