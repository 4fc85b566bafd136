"""Backups that would be none. Rows of docs/hazards.md, *Surroundings*."""

from __future__ import annotations

import pytest

from lab import Lab
from tests.rehearsal.hazards import LOST, refused
from tests.rehearsal.runbook_runs import broken


@pytest.mark.full
def test_hosts_that_share_a_backup_directory(lab3: Lab) -> None:
    """Each would find the other's copies in the place of its own. Stand-in: file systems that are called like a server's."""
    broken(lab3, LOST, "destroyed")
    for host in lab3.hosts:
        lab3.run(host, "mount -t tmpfs nas.example.com:/export /backup")
    names = ", ".join(host.name for host in lab3.hosts)
    refused(lab3, "lost", [f"The backup directory /backup is shared by {names} (nas.example.com:/export)"])
