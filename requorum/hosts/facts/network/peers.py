"""Probe the members' peer URLs as etcd would: from its network namespace, with its names and its certificates."""

import shlex
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from urllib.parse import urlsplit

from requorum.common.shell import assign, shell_script
from requorum.common.text import align
from requorum.etcd.config.model import EtcdConfig, is_url
from requorum.hosts.facts.shell import VALID
from requorum.remote.probes.names import NAMES
from requorum.remote.probes.ports import SECONDS

ASK = (
    NAMES
    + VALID
    + shell_script("hosts/facts/pki/same_subject.sh")
    + assign(limit=SECONDS)
    + shell_script("hosts/facts/network/peers.sh")
)
"""Shell: `ask URL CA CERTIFICATE KEY` prints the name of an `Outcome`. It needs `$pid`, which is 0 if etcd is stopped."""


class Outcome(Enum):
    """How far a request has come. The value is shown to the operator."""

    ANSWERED = "ok"
    CONNECTED = "connects"
    UNRESOLVED = "the name does not resolve"
    UNREACHABLE = "cannot connect"
    REFUSED = "connection refused"
    SILENT = "connects, but gets no response"
    REJECTED = "rejected"


@dataclass(frozen=True, slots=True)
class Link:
    """The result of one host's request to another host's peer URL."""

    source: str
    target: str
    url: str
    outcome: Outcome
    reason: str = ""


def can_probe(url: str) -> bool:
    return url.startswith("http") and is_url(url) and bool(urlsplit(url).port)


def ask(conf: EtcdConfig, url: str) -> str:
    """Return the call of `ASK` with the certificate that this member presents to its peers."""
    prefix = "peer-client" if conf.get("peer-client-cert-file") else "peer"
    return shlex.join(
        ("ask", url, *map(conf.file, ("peer-trusted-ca-file", f"{prefix}-cert-file", f"{prefix}-key-file")))
    )


def command(conf: EtcdConfig, pid: int, targets: Sequence[tuple[str, str]]) -> str:
    """Return the command that probes all targets at once. Each is a host's name and one of its peer URLs."""
    probes = (f'echo "{index} $({ask(conf, url)})" &' for index, (_, url) in enumerate(targets))
    return "\n".join((f"#: probe the peer URLs\npid={pid}{ASK}", *probes, "wait"))


def parse(output: str, source: str, targets: Sequence[tuple[str, str]]) -> tuple[Link, ...]:
    """Return the links in the output of `command`. A probe that has not finished is left out."""
    said = {index: rest.partition(" ") for index, _, rest in (line.partition(" ") for line in output.splitlines())}
    return tuple(
        Link(source, target, url, Outcome[answer[0]], answer[2])
        for index, (target, url) in enumerate(targets)
        if (answer := said.get(str(index))) and answer[0] in Outcome.__members__
    )


def format_table(links: Iterable[Link]) -> str:
    rows = [("FROM", "TO", "PEER URL", "RESULT")]
    rows += [(x.source, x.target, x.url, x.outcome.value + f" ({x.reason})" * bool(x.reason)) for x in links]
    return "\n".join(f"  {line}" for line in align(rows))
