"""The command line and output of the kubeadm benchmark."""

from __future__ import annotations

import argparse
import json
import statistics
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

from bench import evidence
from bench.command import positive, print_table, with_lab
from bench.kubeadm_rounds import Bench, Leg, Round
from lab import Lab, Spec
from lab.spec import KUBERNETES_VERSIONS

RATIO = 2.0
"""The limit: Requorum's time until all API servers are ready, divided by that of the plain commands."""
_COLUMNS = " load  etcd write  first API  all APIs  command"


def main(words: Sequence[str]) -> int:
    """Run the benchmark. Return 0 if it is within the limit, 1 if it is not or failed, and 130 after Ctrl-C."""
    arguments = _parser().parse_args(words)
    return with_lab(arguments.name, lambda folder: _measure(arguments, folder))


def _measure(arguments: argparse.Namespace, folder: Path) -> int:
    evidence.prepare(folder)
    lab = Lab.up(Spec(name=arguments.name, topology="kubeadm", kubernetes=arguments.kubernetes), say=_print)
    lab.restore("whole")
    bench = Bench(lab, arguments.reports.absolute() if arguments.reports else folder / "reports")
    _print(f"\n        {'plain commands':{len(_COLUMNS)}}    Requorum\nround  {_COLUMNS}    {_COLUMNS}   ratio")
    rounds: list[Round] = []
    for number in range(arguments.rounds):
        one = bench.round(floor_first=number % 2 == 0)
        rounds.append(one)
        _print(f"{number + 1:5}  {_format(one.floor)}    {_format(one.runbook)}  {one.ratio:6.2f}")
    ratio = statistics.median(one.ratio for one in rounds)
    whole = statistics.median(one.whole_ratio for one in rounds)
    _print(f"median ratio {ratio:.2f} (limit {RATIO:g}) until all API servers are ready; {whole:.2f} for the whole run")
    quickest = min(rounds, key=lambda one: one.runbook.all_servers)
    print_table("The plain commands, in Requorum's quickest round:", quickest.floor.spent)
    print_table("Requorum in that round:", quickest.runbook.spent)
    if arguments.out is not None:
        result = {
            "kubernetes": arguments.kubernetes,
            "ratio": ratio,
            "whole_ratio": whole,
            "rounds": [asdict(one) for one in rounds],
        }
        arguments.out.write_text(json.dumps(result, indent=1) + "\n", encoding="utf-8")
    return 0 if ratio <= RATIO else 1


def _format(leg: Leg) -> str:
    return (
        f"{leg.load:5.2f}  {leg.first_write:10.1f}  {leg.first_server:9.1f}  {leg.all_servers:8.1f}  {leg.command:7.1f}"
    )


def _print(text: str) -> None:
    print(text, flush=True)


def _parser() -> argparse.ArgumentParser:
    text = (
        "Recover a kubeadm control plane whose first two of three nodes have lost power and data, alternating between "
        "the plain commands over OpenSSH and pytest runbook/. A separate client measures the time until all API "
        "servers are ready and read from the recovered cluster. Each recovery is verified: the members have equal "
        "data, and every API server lists all acknowledged objects and accepts a write. Only Requorum bumps the revision."
    )
    parser = argparse.ArgumentParser(prog="python bench/kubeadm.py", description=text)
    parser.add_argument("--rounds", type=positive, default=4, help="number of rounds (default: 4)")
    parser.add_argument(
        "--kubernetes", choices=KUBERNETES_VERSIONS, default=KUBERNETES_VERSIONS[-1], help="default: %(default)s"
    )
    parser.add_argument("--name", default="bench", help="name of the lab; it is taken down unless it existed before")
    parser.add_argument("--reports", type=Path, metavar="DIR", help="save Requorum's reports in DIR")
    parser.add_argument("--out", type=Path, metavar="FILE", help="write every number to FILE, as JSON")
    return parser
