"""`python -m bench.data_only`: compare a recovery that changes only data with one under systemd. See `--help`."""

import argparse
import json
import statistics
import sys
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from tempfile import mkdtemp

from bench import command, evidence, memory, runbook, steps, stores
from bench.command import say
from bench.rounds import settle
from lab import Lab, LabError, Spec, state, wait
from lab.spec import DATA_ONLY, Host

LIMITS = {"seconds": 1.3, "control node MB": 1.1, "survivor's etcd MB": 1.1}
"""The limit of each figure, divided by the same figure under systemd."""
BASELINE_LAYOUT = "environment"
"""Like the topologies that are compared with it, it has TLS and etcd's default timeouts."""

Figures = dict[str, float]


def main(words: Sequence[str]) -> int:
    """Run the benchmark. Return 0 if it is within the limits, 1 if it is not or failed, and 130 after Ctrl-C."""
    arguments = _parser().parse_args(words)
    return command.with_lab(arguments.name, lambda folder: _compare(arguments, folder))


def _compare(arguments: argparse.Namespace, folder: Path) -> int:
    if arguments.name in state.all_names():
        raise LabError(f"the lab {arguments.name!r} already exists; choose another --name")
    evidence.prepare(folder)
    runbook.prepare()
    reports = command.reports_directory(arguments, folder)
    reports.mkdir(parents=True, exist_ok=True)
    spec = Spec(name=arguments.name, topology=arguments.topology)
    data_only = _measure(spec, arguments, reports)
    systemd = _measure(Spec(name=spec.name, release=spec.release, layout=BASELINE_LAYOUT), arguments, reports)
    command.write_result(arguments, {"size": arguments.size.name, spec.topology: data_only, "systemd": systemd})
    is_met = True
    for name, limit in LIMITS.items():
        median = statistics.median(figures[name] for figures in data_only)
        baseline = statistics.median(figures[name] for figures in systemd)
        ratio = median / baseline
        say(f"{name}: {spec.topology} {median:.1f}, systemd {baseline:.1f}, ratio {ratio:.2f} (limit {limit})")
        is_met &= ratio <= limit
    return 0 if is_met else 1


def _measure(spec: Spec, arguments: argparse.Namespace, reports: Path) -> list[Figures]:
    lab = Lab.up(spec, say=say)
    rounds = []
    for number in range(arguments.rounds):
        if number:
            lab.restore(state.WHOLE)
        rounds.append(_recover(lab, arguments.size, Path(mkdtemp(prefix=f"{spec.topology}-", dir=reports))))
    lab.down()
    return rounds


def _recover(lab: Lab, size: stores.Store, reports: Path) -> Figures:
    """Fill, break, recover and verify the cluster."""
    survivor, *lost = lab.hosts
    stores.write(lab, lab.leader(), size, range(size.keys), stores.BATCH)
    lab.wait_healthy()
    with closing(lab.client(survivor, 30)) as client:
        revision = client.revision()
        original = _hash_keys(lab, survivor, revision)
        lab.break_hosts(lost, "destroyed")
        wait.until(lambda: not client.has_leader(), f"{survivor.name} knows that it has no leader", 30)
    settle()
    with memory.of_every_etcd(lab, survivor) as etcd:
        done = runbook.recover(lab, reports)
    lab.wait_healthy(within=15)
    for host in lab.hosts:
        if _hash_keys(lab, host, revision) != original:
            raise LabError(f"the recovered keys of {host.name} differ from the original ones")
    spent = steps.with_peaks(steps.of_runbook(reports, done), "etcd_memory", etcd, done.began)
    command.print_table(lab.record.spec.topology, spent)
    return {
        "seconds": done.seconds,
        "control node MB": done.memory.peak() / 1e6,
        "survivor's etcd MB": etcd.peak() / 1e6,
    }


def _hash_keys(lab: Lab, host: Host, revision: int) -> int:
    printed = lab.etcdctl(host, f"--command-timeout=120s endpoint hashkv --rev {revision} -w json", timeout=130).stdout
    return int(json.loads(printed)[0]["HashKV"]["hash"])


def _parser() -> argparse.ArgumentParser:
    text = (
        "Recover from the loss of two of three members where Requorum changes only data, and with the same etcd under "
        "systemd. Compare the whole time and the peak memory."
    )
    parser = command.parser("python -m bench.data_only", text)
    parser.add_argument("--topology", default="supervisord", choices=DATA_ONLY, help="default: supervisord")
    parser.add_argument("--size", type=stores.parse, default="200MB", help="the size of the database (default: 200MB)")
    return parser


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
