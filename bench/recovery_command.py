"""The command line and output of the recovery benchmark."""

from __future__ import annotations

import argparse
import os
import shutil
import statistics
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from bench import command, evidence, runbook, sizes, targets, values
from bench.access import Access
from bench.command import print_table, say
from bench.filled import Filled, etcd_version
from bench.link import Distance, Link, add_link_option
from bench.recovery_rounds import BUMP, CASES, DEAD, EMPTY, POWER_LOSS, STOPPED, TAIL, WITH_BUMP, Bench, RecoveryLeg
from bench.rounds import in_turns
from bench.targets import Figure
from lab import Lab, Spec, state
from lab.spec import FETCHED_VERSIONS, RELEASES

SIZES = ("200", "200MB", "2GB")
OUTLINE = 1.0
"""The limit of the seconds that --collect-only adds to pytest's startup."""


def main(words: Sequence[str]) -> int:
    """Run the benchmark. Return 0 if it meets every target, 1 if it does not or failed, and 130 after Ctrl-C."""
    arguments = _parser().parse_args(words)
    return command.with_lab(arguments.name, lambda folder: _measure(arguments, folder))


def _measure(arguments: argparse.Namespace, folder: Path) -> int:
    evidence.prepare(folder)
    runbook.prepare()
    if arguments.against:
        runbook.prepare(arguments.against)
    etcd = arguments.etcd if arguments.etcd in ("", *FETCHED_VERSIONS) else str(Path(arguments.etcd).absolute())
    lab = Lab.up(Spec(name=arguments.name, members=arguments.members, etcd=etcd, release=arguments.release), say=say)
    result: dict[str, Any] = {
        "etcd": etcd_version(lab),
        "members": arguments.members,
        "machine": {"cores": os.cpu_count(), "memory": os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")},
        "sizes": [],
    }
    access = Access(lab, Link(arguments.link) if arguments.link else None, folder)
    for case in arguments.cases:
        for size in arguments.sizes or default_sizes(case):
            say(f"\n== {size.name}, {case}, {arguments.link or Distance()}, etcd {result['etcd']} ==")
            filled = Filled(lab, size, say, arguments.values)
            bench = Bench(filled, command.reports_directory(arguments, folder), case, access)
            result["sizes"].append(_Session(bench, arguments, folder).measure())
            command.write_result(arguments, result)  # after each size, because a later one may fail
    if arguments.no_baseline:
        return 0
    say(f"\n{'':57}{'bare':>10}{'Requorum':>12}{'ratio':>8}  target")
    for measurement in result["sizes"]:
        for figure in measurement["figures"]:
            say(f"{measurement['case']:11}{measurement['name']:>10}  {_format(Figure(**figure))}")
    is_met = all(figure["is_met"] for measurement in result["sizes"] for figure in measurement["figures"])
    if small := [measurement for measurement in result["sizes"] if measurement["sealing_seconds"]]:
        is_met &= _measure_overheads(lab, small[0], result)
        command.write_result(arguments, result)
    return 0 if is_met else 1


def default_sizes(case: str) -> list[sizes.Size]:
    """Return the sizes of a case. Dead hosts cost only waits, so the smallest size is enough for them."""
    names = SIZES[:1] if case == DEAD else SIZES
    return [sizes.parse(name) for name in names]


class _Session:
    """The rounds of one case and size."""

    def __init__(self, bench: Bench, arguments: argparse.Namespace, folder: Path) -> None:
        self._bench, self._arguments, self._size = bench, arguments, bench.filled.size
        self._sealing: list[float] = []
        self._other_bench = Bench(bench.filled, folder / "other-reports", bench.case, bench.access)
        self._other_legs: list[RecoveryLeg] = []

    def measure(self) -> dict[str, Any]:
        """Run the rounds, print each leg and the steps, and return the numbers."""
        count = self._arguments.rounds
        numbers: dict[str, Any]
        if self._arguments.no_baseline:
            legs = [self._checkouts() for _ in range(count)]
            numbers = {"rounds": [{"runbook": asdict(leg)} for leg in legs], "figures": []}
        else:
            rounds = list(in_turns(self._floor, self._checkouts, count))
            legs = [round_.runbook for round_ in rounds]
            figures = targets.figures(self._size, rounds, self._bench.case, is_far=bool(self._arguments.link))
            numbers = {
                "rounds": [asdict(round_) for round_ in rounds],
                "figures": [asdict(figure) for figure in figures],
            }
            bare = min((round_.floor for round_ in rounds), key=lambda leg: leg.seconds)
            print_table(f"The bare commands at {self._size.name}, in their quickest round:", bare.spent)
        ours = min(legs, key=lambda leg: leg.seconds)
        print_table(f"Requorum at {self._size.name}, in its quickest round:", ours.spent)
        if self._other_legs:
            numbers["against"] = [asdict(leg) for leg in self._other_legs]
            _compare(legs, self._other_legs)
        content = self._bench.filled.content
        say(
            f"{content.keys:,} keys, database {content.database_bytes / 1e6:.0f} MB, WAL {content.wal_bytes / 1e6:.0f} MB"
        )
        return {
            "name": self._size.name,
            "case": self._bench.case,
            "link": str(self._arguments.link or Distance()),
            "values": self._arguments.values,
            **asdict(content),
            "sealing_seconds": self._sealing,
            **numbers,
        }

    def _floor(self) -> RecoveryLeg:
        return _shown("bare", self._bench.floor())

    def _checkouts(self) -> RecoveryLeg:
        """Return this checkout's leg. The checkout of `--against` runs too, and goes first in every other round."""
        if len(self._other_legs) % 2:
            self._other()
            return self._runbook()
        leg = self._runbook()
        if self._arguments.against:
            self._other()
        return leg

    def _other(self) -> None:
        self._other_legs.append(_shown("other", self._other_bench.runbook(self._arguments.against)))
        shutil.rmtree(self._other_bench.reports)

    def _runbook(self) -> RecoveryLeg:
        leg = _shown("Requorum", self._bench.runbook())
        is_plain = self._bench.case not in (DEAD, STOPPED, *WITH_BUMP) and not self._arguments.link
        if is_plain and not targets.is_large(self._size):
            self._sealing.append(evidence.seconds(self._bench.reports))
        if self._arguments.reports is None:
            shutil.rmtree(self._bench.reports)  # it has copies of the data
        return leg


def _shown(who: str, leg: RecoveryLeg) -> RecoveryLeg:
    gaps = ", ".join(f"{start:.1f}-{start + length:.1f}" for start, length in leg.gaps)
    say(
        f"{who:>8}: {leg.seconds:.1f} s, without writes {leg.without_writes:.1f} s ({gaps}), "
        f"on the survivor {leg.survivor_without_writes:.1f} s, full membership {leg.full_membership:.1f} s; "
        f"control node {leg.cpu:.1f} CPU s, {leg.memory / 1e6:.0f} MB; hosts {leg.hosts_cpu:.1f} CPU s; "
        f"etcd {leg.etcd_memory / 1e6:.0f} MB; load {leg.load:.2f}"
    )
    if leg.traffic:
        say(f"{'':10}Until the first write: {leg.traffic_to_first_write}. In all: {leg.traffic}.")
    if leg.data_errors:
        say(f"{'':10}{len(leg.data_errors)} errors in the members' data, such as: {leg.data_errors[0]}")
    return leg


def _compare(ours: Sequence[RecoveryLeg], others: Sequence[RecoveryLeg]) -> None:
    print_table("The other checkout, in its quickest round:", min(others, key=lambda leg: leg.seconds).spent)
    say("\nThis checkout / the other, in seconds:")
    until_first_write = ("first_write", "cpu_to_first_write", "hosts_cpu_to_first_write")
    for field in (*until_first_write, "without_writes", "full_membership", "seconds", "cpu", "hosts_cpu", "total_cpu"):
        here, there = ([getattr(leg, field) for leg in legs] for legs in (ours, others))
        this, other = statistics.median(here), statistics.median(there)
        say(
            f"{field:>25}  median {this:.1f} / {other:.1f} = {this / other:.2f}, best {min(here):.1f} / {min(there):.1f}"
        )


def _format(figure: Figure) -> str:
    bare, ours = (f"{value:.1f} {figure.unit:2}" for value in (figure.floor, figure.runbook))
    verdict = f"{figure.target:6}  {'met' if figure.is_met else 'MISSED'}" if figure.target else ""
    return f"{figure.title:34}{bare:>10}{ours:>12}{figure.ratio:8.2f}  {verdict}".rstrip()


def _measure_overheads(lab: Lab, small: dict[str, Any], result: dict[str, Any]) -> bool:
    """Add the costs that do not depend on the data to `result`, and return whether they are within their limits."""
    sealing = small["sealing_seconds"]
    totals = [round_["runbook"]["seconds"] for round_ in small["rounds"]]
    share = statistics.median(spent / total for spent, total in zip(sealing, totals, strict=True))
    say(
        f"\nsealing and reports take {statistics.median(sealing):.2f} s, "
        f"{share:.1%} of a recovery at {small['name']} (limit {evidence.SHARE:.0%})"
    )
    lab.restore(state.WHOLE)
    ours, theirs = runbook.outline_seconds(lab)
    say(f"--collect-only on a healthy lab takes {ours:.2f} s, {ours - theirs:.2f} s more than pytest (limit {OUTLINE})")
    result["sealing_and_reports"] = {"seconds": sealing, "share": share}
    result["collect_only"] = {"ours": ours, "empty": theirs}
    return share <= evidence.SHARE and ours - theirs <= OUTLINE


def _parser() -> argparse.ArgumentParser:
    text = (
        "Recover a lab from quorum loss, in turns with the bare commands and with pytest runbook/, and compare the whole "
        "time, the time without writes, the CPU time and the peak memory. Each recovery is verified. "
        f"The data of each size is written once and saved in {state.base() / 'filled'}. See bench/README.md."
    )
    parser = command.parser("python bench/recovery.py", text)
    parser.add_argument(
        "--sizes",
        type=sizes.parse,
        nargs="+",
        metavar="SIZE",
        help=f"numbers of keys, or database sizes in MB or GB (default: {' '.join(SIZES)}; 200 for dead)",
    )
    parser.add_argument("--members", type=int, default=3, choices=(3, 5, 7), help="all but one are lost (default: 3)")
    parser.add_argument("--release", default="bookworm", choices=RELEASES, help="the hosts' Debian, and so their etcd")
    versions = f"another etcd: {', '.join(FETCHED_VERSIONS)}, or a directory with its programs"
    parser.add_argument("--etcd", default="", metavar="VERSION|DIRECTORY", help=versions)
    values.add_values_option(parser)
    add_link_option(parser)
    cases = parser.add_mutually_exclusive_group()
    cases.add_argument(
        "--cases",
        nargs="+",
        choices=CASES,
        default=[EMPTY, DEAD, BUMP],
        metavar="CASE",
        help="; ".join(f"{case}: {meaning}" for case, meaning in CASES.items()) + " (default: the first three)",
    )
    for case in (TAIL, POWER_LOSS):
        cases.add_argument(f"--{case}", dest="cases", action="store_const", const=[case], help=f"--cases {case}")
    parser.add_argument(
        "--against",
        type=lambda text: Path(text).resolve(),
        metavar="DIRECTORY",
        help="also run this other checkout of Requorum in each round, and compare the times",
    )
    parser.add_argument("--no-baseline", action="store_true", help="run only Requorum, to see its time per step")
    return parser
