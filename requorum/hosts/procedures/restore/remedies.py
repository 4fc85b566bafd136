"""Put the advice to restore or to salvage into a refusal."""

from __future__ import annotations

from dataclasses import replace

from requorum.common.problems import REBUILD, Evidence, Problem
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis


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
