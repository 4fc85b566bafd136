"""The command line and output of the kubeadm benchmark."""

import argparse
import statistics
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

from bench import command, evidence
from bench.command import say
from bench.kubeadm_rounds import Bench, KubeadmLeg
from bench.rounds import in_turns, median_ratio
from lab import Lab, Spec
from lab.spec import KUBERNETES_VERSIONS

RATIO = 1.8
"""The limit: Requorum's time until all API servers are ready, divided by that of the plain commands."""
_COLUMNS = " load  etcd write  first API  all APIs  command"


def main(words: Sequence[str]) -> int:
    """Run the benchmark. Return 0 if it is within the limit, 1 if it is not or failed, and 130 after Ctrl-C."""
    arguments = _parser().parse_args(words)
    return command.with_lab(arguments.name, lambda folder: _measure(arguments, folder))


def _measure(arguments: argparse.Namespace, folder: Path) -> int:
    evidence.prepare(folder)
    lab = Lab.up(Spec(name=arguments.name, topology="kubeadm", kubernetes=arguments.kubernetes), say=say)
    lab.restore("whole")
    bench = Bench(lab, command.reports_directory(arguments, folder))
    say(f"\n        {'plain commands':{len(_COLUMNS)}}    Requorum\nround  {_COLUMNS}    {_COLUMNS}   ratio")
    rounds = []
    for number, round_ in enumerate(in_turns(bench.floor, bench.runbook, arguments.rounds)):
        rounds.append(round_)
        say(f"{number + 1:5}  {_format(round_.floor)}    {_format(round_.runbook)}  {round_.ratio('all_servers'):6.2f}")
    ratio = median_ratio(rounds, "all_servers")
    # Requorum's whole run also verifies Kubernetes and writes the reports.
    whole = statistics.median(round_.runbook.seconds / round_.floor.all_servers for round_ in rounds)
    say(f"median ratio {ratio:.2f} (limit {RATIO:g}) until all API servers are ready; {whole:.2f} for the whole run")
    quickest = min(rounds, key=lambda round_: round_.runbook.all_servers)
    command.print_table("The plain commands, in Requorum's quickest round:", quickest.floor.spent)
    command.print_table("Requorum in that round:", quickest.runbook.spent)
    result = {"kubernetes": arguments.kubernetes, "ratio": ratio, "whole_ratio": whole}
    command.write_result(arguments, {**result, "rounds": [asdict(round_) for round_ in rounds]})
    return 0 if ratio <= RATIO else 1


def _format(leg: KubeadmLeg) -> str:
    return (
        f"{leg.load:5.2f}  {leg.first_write:10.1f}  {leg.first_server:9.1f}  {leg.all_servers:8.1f}  {leg.seconds:7.1f}"
    )


def _parser() -> argparse.ArgumentParser:
    text = (
        "Recover a kubeadm control plane whose first two of three nodes have lost power and data, alternating between "
        "the plain commands over OpenSSH and pytest runbook/. A separate client measures the time until all API "
        "servers are ready and read from the recovered cluster. Each recovery is verified: the members have equal "
        "data, and every API server lists all acknowledged objects and accepts a write. Only Requorum bumps the revision."
    )
    parser = command.parser("python bench/kubeadm.py", text)
    parser.add_argument(
        "--kubernetes", choices=KUBERNETES_VERSIONS, default=KUBERNETES_VERSIONS[-1], help="default: %(default)s"
    )
    return parser
