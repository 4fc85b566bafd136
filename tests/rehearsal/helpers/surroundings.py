"""Helpers for hazards/test_surroundings.py: inventories, host keys, recovery markers and sudo users."""

import base64
import hashlib
import re
from collections.abc import Sequence
from pathlib import Path

from lab import Lab
from requorum.hosts.facts import marker
from tests.rehearsal.helpers.hazards import put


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


def marker_text(lab: Lab, recovery: str, survivor: str) -> str:
    """Return the content of a recovery marker written by another operator's run."""
    at = "2026-11-05T03:00:00Z"
    return marker.Marker(recovery, lab.record.spec.name, lab.host(survivor).name, "ada@desk", at).text()


def fingerprint(lab: Lab, host: str) -> str:
    """Return the fingerprint of a host's key, as `ssh-keygen -lf` shows it."""
    blob = base64.b64decode((lab.secrets / host / "ssh_host_ed25519_key.pub").read_text(encoding="ascii").split()[1])
    return f"SHA256:{base64.b64encode(hashlib.sha256(blob).digest()).decode().rstrip('=')}"


def known_as(lab: Lab, to: Path, pairs: dict[str, str]) -> Path:
    """Write a known_hosts file to `to`, and return that path. `pairs` maps each host to the host whose key it gets."""
    lines = []
    for name, owner in pairs.items():
        key = (lab.secrets / owner / "ssh_host_ed25519_key.pub").read_text(encoding="ascii").split()[:2]
        lines.append(f"{lab.host(name).name} {' '.join(key)}\n")
    to.write_text("".join(lines), encoding="ascii")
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
