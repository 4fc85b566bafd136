"""Put the advice to restore or to salvage into a refusal."""

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from requorum.common import invocation
from requorum.common.parsing.location import S3Url
from requorum.common.problems import REBUILD, Evidence, Problem
from requorum.hosts.diagnosis.restores import RestorePlan
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.inventory import Inventory
from requorum.remote import Remote
from requorum.run.snapshots.found import describe_found
lazy from requorum.run.snapshots import search


def with_remedy(
    diagnosis: HostDiagnosis, old: Problem, *remedy: str, evidence: Evidence | None = None
) -> HostDiagnosis:
    """Return the diagnosis with these lines, which advise a restore or a salvage, as the remedy of one of its problems.

    `evidence` is needed if that problem has none.
    """
    new = replace(old, remedy="", evidence=evidence or old.evidence).offering(REBUILD, *remedy)
    return replace(
        diagnosis,
        problems=tuple(new if problem is old else problem for problem in diagnosis.problems),
        advice=tuple(new.remedy if text == old.remedy else text for text in diagnosis.advice),
    )


def without_call_for_snapshot(diagnosis: HostDiagnosis) -> HostDiagnosis:
    """Return the diagnosis without the general advice to restore a snapshot, for an operator who has named one."""
    general = {problem.remedy for problem in diagnosis.problems if problem.code == "no-usable-data"}
    return replace(
        diagnosis,
        problems=tuple(
            replace(problem, remedy="") if problem.remedy in general else problem for problem in diagnosis.problems
        ),
        advice=tuple(text for text in diagnosis.advice if text not in general),
    )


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
        listed += f"\nIf you have a snapshot elsewhere, run:\n  {invocation.command('recovery', restore='SNAPSHOT')}"
    return with_remedy(diagnosis, old, old.remedy, failure, listed)
