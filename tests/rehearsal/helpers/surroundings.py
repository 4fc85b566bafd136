"""Change how Requorum logs in to the hosts, and which programs it finds there."""

import re
from collections.abc import Sequence
from pathlib import Path

from lab import Lab
from tests.rehearsal.helpers.hazards import put

OPTIONAL_PROGRAMS = "openssl ionice ss getconf"
"""Requorum has a fallback for each of these."""


def with_hosts(lab: Lab, to: Path, lines: dict[str, str], **ssh: object) -> Path:
    """Write a modified copy of the lab's inventory to `to`, and return that path.

    Args:
        lines: for each host to change, the new text between its braces.
        ssh: new values for SSH settings.
    """
    text = lab.inventory_path.read_text(encoding="utf-8")
    for short, line in lines.items():
        name = lab.host(short).name
        text = re.sub(rf"^    {re.escape(name)}: .*$", f"    {name}: {{{line}}}", text, flags=re.MULTILINE)
    for key, value in ssh.items():
        text = re.sub(rf"^  {key}: .*$", f"  {key}: {value}", text, flags=re.MULTILINE)
    to.write_text(text, encoding="utf-8")
    return to


def user_with(lab: Lab, sudoers: str, *, hosts: Sequence[str] = ("etcd-0", "etcd-1", "etcd-2")) -> None:
    """Create the user `ops`, who can log in with the lab's key and has these sudoers lines."""
    script = """
id ops > /dev/null || useradd --create-home --shell /bin/bash ops
mkdir -p /home/ops/.ssh && cp /root/.ssh/authorized_keys /home/ops/.ssh/ && chown -R ops: /home/ops && chmod 700 /home/ops/.ssh
rm -f /etc/sudoers.d/*
"""
    for host in hosts:
        lab.run(host, script)
        put(lab, host, "/etc/sudoers.d/ops", sudoers, mode="0440")


def uninstall(lab: Lab, host: str, programs: str) -> None:
    """Move programs out of PATH, to /root."""
    lab.run(host, f"for name in {programs}; do while path=$(type -P $name); do mv -f $path /root/ || exit; done; done")
