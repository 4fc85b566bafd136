"""What `requorum history` shows, and how it is read from local files."""

from collections.abc import Sequence
from dataclasses import dataclass

from requorum.common.problems import Problem
from requorum.offline.salvage.advice import Advice
from requorum.offline.salvage.inputs import Input
from requorum.offline.salvage.reach import Reach
from requorum.offline.salvage.rebuild import open_sources
from requorum.run.unknown import UnreachableHost


@dataclass(frozen=True)
class History:
    """The timelines of a cluster, or the reasons why it has none."""

    unreachable: Sequence[UnreachableHost]
    reaches: Sequence[Reach] = ()
    problems: Sequence[Problem] = ()
    repeated: int | None = None
    """The revision for which `--to-revision` alone does nothing, because that request has made the present cluster."""
    skipped: Sequence[str] = ()
    """The backups that might have made the history longer, in sentences."""


def read_local_history(inputs: Sequence[Input], advice: Advice) -> History:
    """Read the databases and WALs among local files. Raises SnapshotError and LocalDiskFullError."""
    with open_sources(inputs, advice) as sources:
        reaches = sources.reachable()
        skipped = [*(note for given in inputs for note in given.notes), *sources.describe_damage()]
    for given in inputs:
        given.require_unchanged()
    return History((), reaches, () if reaches else [explain_no_revision(advice)], skipped=skipped)


def explain_no_revision(advice: Advice) -> Problem:
    summary = (
        "No usable database with writes was found, and no WAL that reaches back to the first entry or to a snapshot."
    )
    remedy = f"If you have a snapshot of this cluster in another place, name it {advice.naming}."
    return Problem("revision-unreachable", "", summary, remedy)
