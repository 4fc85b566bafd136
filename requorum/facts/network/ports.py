"""Probe, from a reachable host, whether the members on hosts that are unreachable over SSH still listen."""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from urllib.parse import urlsplit

from requorum.facts.network.names import NAMES

SECONDS = 2
"""The connection timeout. The hosts of a cluster are close to each other."""


def command(urls: Iterable[str], seconds: float = SECONDS) -> str:
    """Return the command that connects to all URLs in parallel and sends no data. `parse` reads its output."""
    lines = [NAMES]
    for url in urls:
        parts = urlsplit(url)
        if not parts.scheme.startswith("http"):  # a Unix socket cannot be reached from another host
            continue
        at = shlex.join((str(parts.hostname), str(parts.port)))
        lines.append(f"{{ dial {seconds:g} {at} 2>/dev/null && echo {shlex.quote(url)}; }} &")
    return "\n".join([*lines, "wait"])


def parse(output: str) -> tuple[str, ...]:
    """Return the URLs that accepted a connection."""
    return tuple(sorted(output.split()))
