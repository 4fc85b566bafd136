"""Add the snapshots that were found to the refusal that no member has usable data."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from requorum.common import invocation
from requorum.common.parsing.location import S3Url
from requorum.hosts.diagnosis.restores import RestorePlan
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures.restore.remedies import with_remedy
from requorum.inventory import Inventory
from requorum.remote import Remote
from requorum.run.snapshots import search
from requorum.run.snapshots.found import describe_found


def suggest_snapshots(
    diagnosis: HostDiagnosis, inventory: Inventory, remotes: Iterable[Remote], runs: Path
) -> HostDiagnosis:
    """Return the diagnosis with the snapshots that could be restored. For any other refusal, nothing is searched.

    Args:
        remotes: The etcd hosts that the survey reached.
        runs: The directory that contains this cluster's runs.
    """
    old = next(
        (problem for problem in diagnosis.problems if problem.code in ("no-usable-data", "no-eligible-survivor")), None
    )
    if old is None:
        return diagnosis
    searched = [f"{inventory.backup.directory} on the reached hosts", str(search.local_directory(inventory)), str(runs)]
    stored, failure = search.search_bucket(inventory)
    if isinstance(inventory.backup.to, S3Url) and not failure:
        searched.append(str(inventory.backup.to))
    # A salvage has compared the snapshots with the members' files, so its command is the better one.
    has_command = diagnosis.plan(RestorePlan).has_salvage_command
    snapshots = [*search.search_backups(inventory, remotes, runs), *stored]
    listed = describe_found(snapshots, searched, recommends=not has_command)
    if not snapshots and not has_command and old.code == "no-usable-data":
        listed += f"\nIf you have one elsewhere, run:\n  {invocation.command('recovery', restore='SNAPSHOT')}"
    return with_remedy(diagnosis, old, old.remedy, failure, listed)
