"""Find what listens on a host's TCP ports, and whether the members on hosts that are unreachable over SSH still listen."""

import re
from collections.abc import Collection, Iterable
from typing import NamedTuple
from urllib.parse import urlsplit

from requorum.common.shell import call, sh, shell_script
from requorum.remote import Remote, harmless
from requorum.remote.probes.names import NAMES

SECONDS = 2
"""The connection timeout. The hosts of a cluster are close to each other."""


def command(urls: Iterable[str], seconds: float = SECONDS) -> str:
    """Return the command that connects to all URLs in parallel and sends no data. `parse` reads its output."""
    lines = [NAMES]
    for url in urls:
        parts = urlsplit(url)
        if not parts.scheme.startswith("http"):  # a Unix socket cannot be reached from another host
            continue
        dial = call("dial", f"{seconds:g}", str(parts.hostname), str(parts.port))
        lines.append(sh(t"{{ {dial:raw} 2>/dev/null && echo {url}; }} &"))
    return "\n".join([*lines, "wait"])


def parse(output: str) -> tuple[str, ...]:
    """Return the URLs that accepted a connection."""
    return tuple(sorted(output.split()))


def probe(remote: Remote, urls: Collection[str]) -> tuple[str, ...]:
    """Return the URLs that accept a connection from a host. Raises RemoteError."""
    if not urls:
        return ()
    return parse(remote.run(harmless(command(urls)), seconds=30).stdout)


def ports_command(process: str = "/proc") -> str:
    """Return the command that prints the listening ports of the host, or those in the network of a process (/proc/PID)."""
    return f"""
cat {process}/net/tcp {process}/net/tcp6 2>/dev/null |
  awk '$4=="0A" {{n=split($2,a,":"); if (!seen[a[n]]++) printf "%s ", a[n]}}'
"""


PORTS_COMMAND = ports_command()

OTHER_PORTS = shell_script("remote/probes/ports.sh") + f"print_host_ports() {{{PORTS_COMMAND}}}\n"
"""Shell: `other_ports` prints the ports for `parse_ports`, without those of a crash-looping etcd. Needs `etcd_lives`."""


def parse_ports(output: str) -> frozenset[int]:
    """Parse hexadecimal port numbers. Raises ValueError for anything else."""
    return frozenset(int(port, 16) for port in output.split())


LISTENERS = "timeout 3 ss -ltnp 2>/dev/null | sed -n 's/  */ /g; s/^LISTEN */listener=/p'"
"""Shell: prints the listening sockets for `parse_listeners`; nothing on a host without `ss`."""

_LISTENER = re.compile(r'^listener=\d+ \d+ \S+:(\d+) \S+ users:\(\("([^"\n]*)",(?:pid=)?(\d+)', re.MULTILINE)


class Listener(NamedTuple):
    port: int
    pid: int
    program: str


def parse_listeners(output: str) -> tuple[Listener, ...]:
    return tuple(sorted({Listener(int(port), int(pid), program) for port, program, pid in _LISTENER.findall(output)}))
