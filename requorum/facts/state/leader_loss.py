"""Read from etcd's service log when a member lost its leader. Only writes after that time are in doubt."""

from __future__ import annotations

import re
from datetime import datetime

from requorum.facts.deployment.runtime import LOG

LINES = 50_000
"""How many of the newest lines are searched. A member without a leader logs several lines per second."""

_LEADER_EVENT = "raft.node: [0-9a-f]+ (lost|elected|changed) leader"
COMMAND = f"{LOG}last_logged {LINES} '{_LEADER_EVENT}'\ntrue\n"

_LINE = re.compile(r"([^\s.]+)(?:\.\d+)?(\S*) .*raft.node: [0-9a-f]+ (lost|elected|changed) leader")


def parse(output: str) -> float | None:
    """Return the Unix time at which the leader was lost; None if the log does not show it or ends with a leader."""
    found = _LINE.match(output.strip())
    if not found or found[3] != "lost":
        return None
    try:
        return datetime.strptime(found[1] + found[2], "%Y-%m-%dT%H:%M:%S%z").timestamp()
    except ValueError:
        return None
