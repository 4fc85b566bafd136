"""`python -m bench.statefulset`: compare the rebuild of a StatefulSet with a script of kubectl and etcdutl."""

import argparse
import itertools
import json
import os
import sys
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from bench import command, cpu, steps, values
from bench.command import positive, say
from bench.link import Link, Traffic, add_link_option
from bench.rounds import Leg, Round, in_turns, median_ratio, settle
from bench.steps import Spent
from bench.timed import Timed, timed
from lab import Lab, LabError, Spec, kubernetes, machine
from lab.statefulset import Etcd, Namespace, Options, deploy, faults, images

RATIO = 2
"""Requorum may take this many times as long as the script."""
MEMORY = 300_000_000
"""The limit of the control node's peak memory in bytes, including kubectl's processes."""
_SCRIPT = Path(__file__).with_name("statefulset_floor.sh")
_REQUORUM = (sys.executable, "-m", "requorum")


@dataclass(frozen=True)
class RebuildLeg(Leg):
    node_cpu: float
    """CPU seconds on the Kubernetes node, including those of its control plane."""
    traffic: Traffic | None
    """None without a link."""


class Bench:
    """Each leg deploys a cluster in a new namespace, empties two of its three volumes, and rebuilds it."""

    def __init__(self, lab: Lab, megabytes: int, reports: Path | None, link: Link | None, kind: str) -> None:
        self._make_value = partial(values.join_values, kind, itertools.count())
        self._lab = lab
        self._link = link
        self._megabytes = megabytes
        self._reports = reports
        # This image has etcdutl and a shell. Its scripts do not run, because the plain manifest starts etcd directly.
        self._image = images.provide(lab, "bitnami-new")

    def floor(self) -> RebuildLeg:
        """Measure the script."""
        return self._measure(lambda etcd, folder: ["bash", str(_SCRIPT), self._image, str(folder)], lambda *_: ())

    def requorum(self) -> RebuildLeg:
        """Measure `requorum recover`."""
        return self._measure(self._prepare_recovery, self._read_steps)

    def _read_steps(self, etcd: Etcd, folder: Path, rebuild: Timed) -> tuple[Spent, ...]:
        return steps.of_runbook(self._reports_of(etcd, folder), rebuild)

    def _reports_of(self, etcd: Etcd, folder: Path) -> Path:
        return (self._reports or folder).absolute() / etcd.namespace.name

    def _prepare_recovery(self, etcd: Etcd, folder: Path) -> list[str]:
        """Write the inventory, and return the command that recovers."""
        name = etcd.namespace.name
        inventory = str(folder / "inventory.yaml")
        _run_as_user(etcd, [*_REQUORUM, "init", "--statefulset", f"{name}/etcd", "--cluster", name, "-o", inventory])
        options = ["-i", inventory, "--reports", str(self._reports_of(etcd, folder))]
        _run_as_user(etcd, [*_REQUORUM, "check", *options])  # The first run also compiles Python's bytecode.
        return [*_REQUORUM, "recover", *options, "--confirm", name]

    def _measure(
        self, prepare: Callable[[Etcd, Path], list[str]], break_down: Callable[[Etcd, Path, Timed], tuple[Spent, ...]]
    ) -> RebuildLeg:
        namespace = Namespace.create(self._lab, f"bench-{os.urandom(4).hex()}")
        try:
            etcd = deploy(namespace, Options(), lambda manifest: manifest.container.update(image=self._image))
            keys = etcd.fill(megabytes=self._megabytes, make_value=self._make_value)
            with TemporaryDirectory(prefix="rq-bench-") as folder:
                self._write_kubeconfig(namespace)
                words = prepare(etcd, Path(folder))
                faults.empty_volume(etcd, 1, 2)
                etcd.wait_down(1, 2)
                load = settle()
                with cpu.of_groups([machine.group(self._lab.record, node) for node in self._lab.hosts]) as node_cpu:
                    rebuild = _run_as_user(etcd, words)
                spent = break_down(etcd, Path(folder), rebuild)
            etcd.wait_whole()
            for member in etcd.members:
                if etcd.read_all(member) != keys:
                    raise LabError(f"the keys of etcd-{member} differ from the {len(keys)} that were written")
        finally:
            namespace.delete()
        traffic = self._link.traffic(rebuild.began, rebuild.began + rebuild.seconds) if self._link else None
        memory = rebuild.memory.peak()
        return RebuildLeg(rebuild.seconds, rebuild.cpu, memory, load, spent, node_cpu.peak() / 1e6, traffic)

    def _write_kubeconfig(self, namespace: Namespace) -> None:
        """Make the user reach the API server over the link, if there is one."""
        if self._link is None:
            return
        address = self._lab.hosts[0].address
        port = self._link.relay(address, kubernetes.PORT)
        config = json.loads(namespace.kubeconfig.read_text(encoding="utf-8"))
        config["clusters"][0]["cluster"] |= {"server": f"https://127.0.0.1:{port}", "tls-server-name": address}
        namespace.kubeconfig.write_text(json.dumps(config), encoding="utf-8")


def _run_as_user(etcd: Etcd, words: Sequence[str]) -> Timed:
    environment = etcd.namespace.environment
    variables = [f"{name}={environment[name]}" for name in ("PATH", "KUBECONFIG", "KUBECACHEDIR")]
    return timed(["env", *variables, *words])


def main(words: Sequence[str]) -> int:
    """Run the benchmark. Return 0 if it is within the limits, 1 if it is not or failed, and 130 after Ctrl-C."""
    parser = command.parser(
        "python -m bench.statefulset",
        "Time the rebuild of a StatefulSet with two emptied volumes, in turns with a script of kubectl and etcdutl.",
    )
    parser.add_argument(
        "--megabytes", type=positive, nargs="+", default=[20, 200], metavar="N", help="data sizes (default: 20 200)"
    )
    parser.add_argument("--attach", action="store_true", help="use the running lab of --name, without restarting it")
    values.add_values_option(parser)
    add_link_option(parser)
    arguments = parser.parse_args(words)
    return command.with_lab(arguments.name, lambda folder: _measure_sizes(arguments))


def _measure_sizes(arguments: argparse.Namespace) -> int:
    if not arguments.attach:
        Lab.up(Spec(name=arguments.name, topology="statefulset"), say=say)
    lab = Lab.attach(arguments.name)
    results = {}
    exit_code = 0
    link = Link(arguments.link) if arguments.link else None
    for megabytes in arguments.megabytes:
        say(f"\n{megabytes} MB")
        rounds = _measure_rounds(Bench(lab, megabytes, arguments.reports, link, arguments.values), arguments.rounds)
        command.print_table("Requorum's last round", rounds[-1].runbook.spent)
        ratio = median_ratio(rounds)
        memory = max(legs.runbook.memory for legs in rounds)
        say(f"Requorum takes {ratio:.2f} times as long (median). The target is at most {RATIO}.")
        say(f"Its peak memory is {memory / 1e6:.0f} MB, including kubectl. The target is at most {MEMORY / 1e6:.0f}.")
        results[f"{megabytes} MB"] = {"ratio": ratio, "memory": memory, "rounds": [asdict(legs) for legs in rounds]}
        command.write_result(arguments, results)
        if ratio > RATIO or memory > MEMORY:
            exit_code = 1
    return exit_code


def _measure_rounds(bench: Bench, count: int) -> list[Round[RebuildLeg]]:
    say("round  script s  Requorum s  ratio  script MB  Requorum MB  script CPU s  Requorum CPU s")
    rounds = []
    for number, legs in enumerate(in_turns(bench.floor, bench.requorum, count), 1):
        times = f"{legs.floor.seconds:10.1f}{legs.runbook.seconds:12.1f}{legs.ratio():7.2f}"
        memory = f"{legs.floor.memory / 1e6:11.0f}{legs.runbook.memory / 1e6:13.0f}"
        say(f"{number:5}{times}{memory}{_describe_cpu(legs.floor):>14}{_describe_cpu(legs.runbook):>16}")
        if legs.runbook.traffic:
            say(f"{'':7}The script: {legs.floor.traffic}. Requorum: {legs.runbook.traffic}.")
        rounds.append(legs)
    say("The CPU seconds are those of the control node + those of the Kubernetes node.")
    return rounds


def _describe_cpu(leg: RebuildLeg) -> str:
    return f"{leg.cpu:.1f} + {leg.node_cpu:.1f}"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
