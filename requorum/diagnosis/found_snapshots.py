"""Add the snapshots that were found to the refusal that no member has usable data."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from requorum import invocation
from requorum.audit.text import size
from requorum.audit.times import age
from requorum.diagnosis.verdict import Diagnosis
from requorum.diagnosis.wording import lines

_CODES = ("no-usable-data", "no-eligible-survivor")
_SHOWN = 8


@dataclass(frozen=True, slots=True)
class FoundSnapshot:
    """Something that `--restore` accepts. It has not been verified."""

    source: str
    """The value for `--restore`."""
    age: float
    """In seconds."""
    size: int
    has_checksum: bool = True
    revision: int | None = None
    """Known only for a backup with a manifest."""


def needs_snapshot(diagnosis: Diagnosis) -> bool:
    """Return whether the diagnosis refuses because there is no member to recover from."""
    return any(problem.code in _CODES for problem in diagnosis.problems)


def with_snapshots(diagnosis: Diagnosis, found: Sequence[FoundSnapshot], searched: Sequence[str]) -> Diagnosis:
    """Return the diagnosis with the snapshots, and the command that restores one, in the remedy. It must `needs_snapshot`."""
    old = next(problem for problem in diagnosis.problems if problem.code in _CODES)
    new = replace(old, remedy=lines(old.remedy, _describe(found, searched)))
    return replace(
        diagnosis,
        problems=tuple(new if problem is old else problem for problem in diagnosis.problems),
        advice=tuple(new.remedy if text == old.remedy else text for text in diagnosis.advice),
    )


def _describe(found: Sequence[FoundSnapshot], searched: Sequence[str]) -> str:
    if not found:
        return f"No snapshot was found in {', '.join(searched)}."
    ordered = sorted(found, key=lambda one: one.age)
    # A recovery copies each member's database, so the newest copy may be of the damaged data itself.
    best = next((one for one in ordered if one.has_checksum), ordered[0])
    shown = ordered[:_SHOWN] + ([] if best in ordered[:_SHOWN] else [best])
    highest = max(found, key=lambda one: one.revision or 0)
    is_behind = best.revision is not None and best.revision < (highest.revision or 0)
    return lines(
        "These snapshots were found, newest first. A restore verifies its snapshot before any change.",
        *map(_row, shown),
        f"{len(ordered) - len(shown)} older ones are not listed." if len(ordered) > len(shown) else "",
        f"The newest has a lower revision than {highest.source}. "
        "Unless the cluster was restored in between, it had already lost data: use the older one."
        if is_behind
        else "",
        f"To restore the newest{'' if best is ordered[0] else ' that has a checksum'}, run:",
        f"  {invocation.command('recovery', restore=best.source)}",
    )


def _row(one: FoundSnapshot) -> str:
    details = [f"{age(max(0, one.age))} old", size(one.size)]
    details += [] if one.revision is None else [f"revision {one.revision}"]
    details += [] if one.has_checksum else ["a copy without a checksum"]
    return f"  {one.source} ({', '.join(details)})"
