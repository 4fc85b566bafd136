"""Find the processes that listen on a host's TCP ports."""

from __future__ import annotations

import re
from typing import NamedTuple

LISTENERS = "timeout 3 ss -ltnp 2>/dev/null | sed -n 's/^LISTEN */listener=/p' | tr -s ' '"
"""Shell: prints the listening sockets for `parse_listeners`; nothing on a host without `ss`."""

_LISTENER = re.compile(r'^listener=\d+ \d+ \S+:(\d+) \S+ users:\(\("([^"\n]*)",(?:pid=)?(\d+)', re.MULTILINE)


class Listener(NamedTuple):
    """A process that listens on a TCP port."""

    port: int
    pid: int
    program: str


def parse_listeners(output: str) -> tuple[Listener, ...]:
    """Return the listeners whose process is visible, ordered by port."""
    return tuple(sorted({Listener(int(port), int(pid), program) for port, program, pid in _LISTENER.findall(output)}))
