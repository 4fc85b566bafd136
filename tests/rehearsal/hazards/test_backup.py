"""Backup directories that cannot hold a reliable backup."""

from lab import Lab
from tests.rehearsal.helpers.hazards import LOST, refused
from tests.rehearsal.helpers.runbook_runs import broken


def test_shared_backup_directory_is_refused(lab3: Lab) -> None:
    """Each host would mistake another's backup for its own. A tmpfs with an NFS-style name fakes the share."""
    broken(lab3, LOST, "destroyed")
    for host in lab3.hosts:
        lab3.run(host, "mount -t tmpfs nas.example.com:/export /backup")
    names = ", ".join(host.name for host in lab3.hosts)
    refused(lab3, "lost", [f"The backup directory /backup is shared by {names} (nas.example.com:/export)"])
