"""The allow-list for an Ansible inventory in INI format: groups, hosts and the names of variables."""

from __future__ import annotations

import re
import shlex

from requorum.parsing.secrets import redact_assignment
from requorum.parsing.urls import HIDDEN

_SECTION = re.compile(r"\s*\[[^:\]\s]+(:\w+)?\]")
_HOST = re.compile(r"\s*[\w.:\[\]-]+(?!\S)")


def redact_ini_inventory(text: str) -> str:
    """Return the inventory, line for line, without its values and comments."""
    lines, has_variables = [], False
    for line in text.split("\n"):
        if section := _SECTION.match(line):
            has_variables = section[1] == ":vars"
            lines.append(section[0] + (f" {HIDDEN}" if line[section.end() :].strip() else ""))
        else:
            lines.append(redact_assignment(line) if has_variables else redact_host_line(line))
    return "\n".join(lines)


def redact_host_line(line: str) -> str:
    """Return a host's line with its name and the names of its variables. The line may be malformed."""
    host = _HOST.match(line)
    if host is None:
        return redact_assignment(line)
    try:
        words = shlex.split(line[host.end() :], comments=True)
    except ValueError:
        return f"{host[0]} {HIDDEN}"
    return " ".join([host[0], *(redact_assignment(word) for word in words)])
