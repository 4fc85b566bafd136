"""The checks of speed and size, which are the same for every deployment."""

from __future__ import annotations

from requorum.plugin.steps.assertions import require
from requorum.plugin.steps.step import current_step, note_each, postcondition, skip, warn
from requorum.run.performance.findings import Findings, Performance


def verify_speed() -> None:
    """Be the step that reports slow members."""
    _verify(_performance().speed, "every member commits a request in time")


def verify_size() -> None:
    """Be the step that reports a database that is close to its quota."""
    _verify(_performance().size, "every database is below 95 % of its quota")


def _performance() -> Performance:
    return current_step().run.current_diagnosis.plan(Performance)


def _verify(findings: Findings, expected: str) -> None:
    for problem in findings.having("warning"):
        warn(problem)
    note_each(map(str, findings.having("note")))
    if findings.unknown:
        skip(findings.unknown)
    with postcondition(expected):
        require(findings.failures)
