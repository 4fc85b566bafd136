"""`python bench/fleet.py`: time `requorum check` on distant hosts, and on ten clusters. See `--help`."""

import argparse
import logging
import socket
import statistics
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing
from pathlib import Path

import paramiko
import yaml

if __name__ == "__main__":
    sys.path[0] = str(Path(__file__).resolve().parents[1])  # a script has only its own directory on the path

from bench.access import redirect_inventory
from bench.command import with_lab
from bench.link import Distance, Link
from bench.replayed_host import ReplayedHost
from bench.timed import Timed, timed
from lab import Host, Lab, Spec

CLUSTERS = 10
ROUND_TRIP = 0.08
ADDED, RATIO = 5.0, 3.0
"""The limits: the seconds that this round trip adds to one cluster, and the time of ten clusters over that of one."""
_DESCRIPTION = """\
Time `requorum check` through proxies that delay its SSH traffic. One cluster, a lab, is checked with and without a round
trip of 80 ms. Ten clusters are compared with one at that round trip. The work of thirty real hosts would saturate this
machine, so those hosts are fakes that repeat the lab's responses and response times. Exits with 1 if a limit is
exceeded."""


def main(words: Sequence[str]) -> int:
    """Run the benchmark, and return the exit code."""
    parser = argparse.ArgumentParser(prog="bench/fleet.py", description=_DESCRIPTION)
    parser.add_argument("--name", default="bench", help="the lab's name (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=3, help="medians are of this many runs (default: %(default)s)")
    arguments = parser.parse_args(words)
    if arguments.rounds < 1:
        parser.error("--rounds must be at least 1.")
    logging.getLogger("paramiko").setLevel(logging.CRITICAL)  # the fakes would log each closed connection
    return with_lab(arguments.name, lambda folder: _measure(arguments, folder))


def _measure(arguments: argparse.Namespace, folder: Path) -> int:
    lab = Lab.up(Spec(name=arguments.name), say=print)
    with ExitStack() as stack:

        def behind_proxies(name: str, servers: Mapping[str, tuple[str, int]], round_trip: float) -> list[str]:
            link = stack.enter_context(closing(Link(Distance(round_trip))))
            ports = {host: link.relay(*server) for host, server in servers.items()}
            return _write_inventories(lab, ports, folder / name)

        def check(inventories: Sequence[str]) -> Timed:
            reports = ["--reports", str(folder / "reports")]
            return timed([sys.executable, "-m", "requorum", "check", *reports, "-i", *inventories])

        real = {host.name: (host.address, lab.record.spec.ssh_port) for host in lab.record.hosts}
        fakes = {host.name: stack.enter_context(closing(_fake(lab, host))) for host in lab.record.hosts}
        fleet = behind_proxies("fakes", {name: ("127.0.0.1", fake.port) for name, fake in fakes.items()}, ROUND_TRIP)
        check(fleet[:1])  # this also fills the caches
        for fake in fakes.values():
            fake.is_recording = False
        cases = (behind_proxies("near", real, 0)[:1], behind_proxies("far", real, ROUND_TRIP)[:1], fleet[:1], fleet)
        rounds = [[check(case).seconds for case in cases] for _ in range(arguments.rounds)]
    near, far, single, all_ten = map(statistics.median, zip(*rounds, strict=True))
    print(f"\none cluster     no delay {near:5.1f} s   80 ms        {far:5.1f} s", end="")
    print(f"   added {far - near:4.1f} s (limit {ADDED:g})")
    print(f"fakes at 80 ms  one      {single:5.1f} s   ten clusters {all_ten:5.1f} s", end="")
    print(f"   ratio {all_ten / single:4.2f}   (limit {RATIO:g})")
    return 0 if far - near <= ADDED and all_ten / single <= RATIO else 1


def _fake(lab: Lab, host: Host) -> ReplayedHost:
    """Return a fake of a lab's host, with its host key."""
    spec, key = lab.record.spec, paramiko.PKey.from_path(lab.secrets / "id_ed25519")
    client = paramiko.SSHClient()
    client.load_system_host_keys(str(lab.secrets / "known_hosts"))
    connection = socket.create_connection((host.address, spec.ssh_port))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    client.connect(host.address, spec.ssh_port, spec.user, pkey=key, sock=connection)
    return ReplayedHost(client, paramiko.PKey.from_path(lab.secrets / host.short / "ssh_host_ed25519_key"), key)


def _write_inventories(lab: Lab, ports: Mapping[str, int], folder: Path) -> list[str]:
    """Write inventories that reach the lab's hosts through the proxies, each under another cluster name."""
    document = redirect_inventory(lab, ports)
    folder.mkdir()
    paths = [folder / f"cluster-{number}.yaml" for number in range(CLUSTERS)]
    for path in paths:
        path.write_text(yaml.safe_dump(document | {"cluster": path.stem}), encoding="utf-8")
    return list(map(str, paths))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
