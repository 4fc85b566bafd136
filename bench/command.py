"""The command line and output of the recovery benchmark."""

from __future__ import annotations

import argparse
import json
import statistics
import sys
from collections.abc import Callable, Sequence
from dataclasses import asdict
from pathlib import Path
from tempfile import TemporaryDirectory

from bench import evidence, runbook
from bench.rounds import Bench, Round
from bench.runbook import Spent
from lab import Lab, LabError, Spec, requirements, state

RATIO, OUTLINE = 1.25, 1.0
"""The limits: runbook time divided by floor time, and the seconds that --collect-only adds to pytest's startup."""


def main(words: Sequence[str]) -> int:
    """Run the benchmark. Return 0 if it is within the limits, 1 if it is not or failed, and 130 after Ctrl-C."""
    arguments = _parser().parse_args(words)
    return with_lab(arguments.name, lambda folder: _measure(arguments, folder))


def with_lab(name: str, measure: Callable[[Path], int]) -> int:
    """Call `measure` with a temporary directory, take the lab `name` down afterwards, and return the exit code."""
    try:
        requirements.require()
        # Keep a lab that existed before.
        ours = name not in state.all_names()
        try:
            with TemporaryDirectory(prefix="rq-bench-") as folder:
                return measure(Path(folder))
        finally:
            if ours and name in state.all_names():
                Lab.attach(name).down()
    except LabError as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("bench: interrupted", file=sys.stderr)
        return 130


def _measure(arguments: argparse.Namespace, folder: Path) -> int:
    evidence.prepare(folder)
    lab = Lab.up(Spec(name=arguments.name, members=arguments.members), say=_print)
    lab.restore("whole")
    ours, theirs = runbook.outline_seconds(lab)
    _print(
        f"\n--collect-only on a healthy lab: {ours:.2f} s; on an empty directory: {theirs:.2f} s; added: {ours - theirs:.2f}"
    )
    bench = Bench(
        lab, folder, arguments.reports.absolute() if arguments.reports else folder / "reports", tail=arguments.tail
    )
    rounds: list[Round] = []
    sealing: list[float] = []
    _print("\nround   load  floor  first write    load  runbook   cpu  first write   ratio")
    for number in range(arguments.rounds):
        one = bench.round(floor_first=number % 2 == 0)
        rounds.append(one)
        sealing.append(evidence.seconds(bench.reports))
        bare, whole = one.floor, one.runbook
        _print(
            f"{number + 1:5}  {bare.load:5.2f}  {bare.seconds:5.1f}  {bare.first_write:11.1f}"
            f"   {whole.load:5.2f}  {whole.seconds:7.1f}  {whole.cpu:4.1f}  {whole.first_write:11.1f}  {one.ratio:6.2f}"
        )
    ratio = statistics.median(one.ratio for one in rounds)
    _print(f"median ratio {ratio:.2f} (limit {RATIO}), --collect-only adds {ours - theirs:.2f} s (limit {OUTLINE})")
    share = statistics.median(spent / one.runbook.seconds for spent, one in zip(sealing, rounds, strict=True))
    _print(
        f"sealing and reports take {statistics.median(sealing):.2f} s, "
        f"{share:.1%} of a recovery (limit {evidence.SHARE:.0%})"
    )
    quickest = min(rounds, key=lambda one: one.runbook.seconds)
    print_table("Where the floor's time went, in the runbook's quickest round:", quickest.floor.spent)
    print_table("Where the runbook's time went, in the same round:", quickest.runbook.spent)
    if arguments.out is not None:
        outline = {"ours": ours, "empty": theirs}
        result = {
            "tail": arguments.tail,
            "ratio": ratio,
            "sealing_and_reports": {"seconds": sealing, "share": share},
            "collect_only": outline,
            "rounds": [asdict(one) for one in rounds],
        }
        arguments.out.write_text(json.dumps(result, indent=1) + "\n", encoding="utf-8")
    return 0 if ratio <= RATIO and ours - theirs <= OUTLINE and share <= evidence.SHARE else 1


def print_table(title: str, parts: Sequence[Spent]) -> None:
    """Print the time per step."""
    _print(f"\n{title}\nseconds  on hosts  commands")
    for one in parts:
        _print(f"{one.seconds:7.2f}  {one.remote:8.2f}  {one.commands:8}  {one.step}")


def _print(text: str) -> None:
    print(text, flush=True)


def _parser() -> argparse.ArgumentParser:
    text = (
        "Recover a lab from quorum loss, alternating between the manual procedure's plain commands over OpenSSH (the "
        "floor) and pytest runbook/. The lab is restored and broken in the same way each time. Each recovery is "
        "verified: all members are healthy, their data is equal, and no acknowledged write is missing. Without --tail "
        "the survivor has no uncommitted WAL entries, so the times exclude the runbook's test of them on a copy."
    )
    parser = argparse.ArgumentParser(prog="python bench/recovery.py", description=text)
    parser.add_argument("--rounds", type=positive, default=4, help="number of rounds (default: 4)")
    parser.add_argument("--members", type=int, default=3, choices=(3, 5, 7), help="all but one are lost (default: 3)")
    parser.add_argument("--tail", action="store_true", help="give the survivor uncommitted WAL entries")
    parser.add_argument("--name", default="bench", help="name of the lab; it is taken down unless it existed before")
    parser.add_argument("--reports", type=Path, metavar="DIR", help="save the runbook's reports in DIR")
    parser.add_argument("--out", type=Path, metavar="FILE", help="write every number to FILE, as JSON")
    return parser


def positive(text: str) -> int:
    """Parse a number of at least 1, for argparse."""
    number = int(text) if text.isdecimal() else 0
    if number < 1:
        raise argparse.ArgumentTypeError(f"{text}: must be at least 1")
    return number
