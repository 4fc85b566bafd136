"""`python bench/fleet.py`: time `requorum check` on distant hosts, and on ten clusters. See `--help`."""

from __future__ import annotations

import argparse
import statistics
import sys
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path

import yaml

if __name__ == "__main__":
    sys.path[0] = str(Path(__file__).resolve().parents[1])  # a script has only its own directory on the path

from bench.command import with_lab
from bench.delay_proxy import DelayProxy
from bench.timed import Timed, timed
from lab import Lab, Spec

CLUSTERS = 10
ROUND_TRIP = 0.08
ADDED, RATIO = 5.0, 3.0
"""The limits: the seconds that this round trip adds to one cluster, and the time of ten clusters over that of one."""
_DESCRIPTION = """\
Time `requorum check` through proxies that delay the SSH traffic to a lab: one cluster with and without a round trip of
80 ms, and ten clusters against one. The ten are inventories of the same lab, so the work of their thirty hosts falls on
this machine too. They are therefore also compared at a longer round trip, at which the network dominates; that ratio
has the limit. Exits with 1 if a limit is exceeded."""


def main(words: Sequence[str]) -> int:
    """Run the benchmark, and return the exit code."""
    parser = argparse.ArgumentParser(prog="bench/fleet.py", description=_DESCRIPTION)
    parser.add_argument("--name", default="bench", help="the lab's name (default: %(default)s)")
    parser.add_argument("--topology", default="external", help="the lab's topology (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=3, help="medians are of this many runs (default: %(default)s)")
    parser.add_argument("--far", type=int, default=300, metavar="MS", help="the longer round trip (default: 300)")
    arguments = parser.parse_args(words)
    if arguments.rounds < 1 or arguments.far <= ROUND_TRIP * 1000:
        parser.error("--rounds must be at least 1, and --far more than 80.")
    return with_lab(arguments.name, lambda folder: _measure(arguments, folder))


def _measure(arguments: argparse.Namespace, folder: Path) -> int:
    lab = Lab.up(Spec(name=arguments.name, topology=arguments.topology), say=print)
    far = arguments.far / 1000
    cases = ((1, 0.0), (1, ROUND_TRIP), (CLUSTERS, ROUND_TRIP), (1, far), (CLUSTERS, far))
    with ExitStack() as stack:
        proxies = {
            host.name: stack.enter_context(closing(DelayProxy(host.address, lab.record.spec.ssh_port)))
            for host in lab.record.hosts
        }
        inventories = _write_inventories(lab, proxies, folder)

        def check(clusters: int, round_trip: float) -> Timed:
            for proxy in proxies.values():
                proxy.round_trip = round_trip
            command = [sys.executable, "-m", "requorum", "check", "--reports", str(folder / "reports")]
            return timed([*command, "-i", *inventories[:clusters]])

        check(1, 0.0)  # fills the caches
        rounds = [{case: check(*case) for case in cases} for _ in range(arguments.rounds)]
    seconds = {case: statistics.median(one[case].seconds for one in rounds) for case in cases}
    print(f"\nround trip  one cluster  added  {CLUSTERS} clusters  ratio  their CPU time on the control node")
    print(f"{0:7} ms  {seconds[1, 0.0]:9.1f} s")
    for delay in (ROUND_TRIP, far):
        single, fleet = seconds[1, delay], seconds[CLUSTERS, delay]
        cpu = statistics.median(one[CLUSTERS, delay].cpu for one in rounds)
        print(
            f"{delay * 1000:7.0f} ms  {single:9.1f} s  {single - seconds[1, 0.0]:5.1f}"
            f"  {fleet:9.1f} s  {fleet / single:5.2f}  {cpu:4.1f} s"
        )
    added, ratio = seconds[1, ROUND_TRIP] - seconds[1, 0.0], seconds[CLUSTERS, far] / seconds[1, far]
    print(
        f"80 ms add {added:.1f} s (limit {ADDED:g}); at {arguments.far} ms the ratio is {ratio:.2f} (limit {RATIO:g})"
    )
    return 0 if added <= ADDED and ratio <= RATIO else 1


def _write_inventories(lab: Lab, proxies: dict[str, DelayProxy], folder: Path) -> list[str]:
    """Write inventories that reach the lab through the proxies, each under another cluster name."""
    document = yaml.safe_load(lab.inventory_path.read_text(encoding="utf-8"))
    document["etcd"]["hosts"] = {
        name: {"address": "127.0.0.1", "ssh": {"port": proxy.port}} for name, proxy in proxies.items()
    }
    paths = [folder / f"cluster-{number}.yaml" for number in range(CLUSTERS)]
    for path in paths:
        path.write_text(yaml.safe_dump(document | {"cluster": path.stem}), encoding="utf-8")
    return list(map(str, paths))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
