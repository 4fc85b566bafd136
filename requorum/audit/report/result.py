"""Describe a run for `--json`: the fields of summary.json, and what the terminal shows (docs/reference/automation.md)."""

from pathlib import Path

from requorum.audit import plan_file
from requorum.audit.integrity.seal import digest_of
from requorum.audit.journal.file import SEAL
from requorum.audit.report.model import NoteReport, StepReport
from requorum.audit.report.render import read_report
from requorum.audit.report.summary import summarize


def describe_run(directory: Path) -> dict[str, object]:
    """Return the result of the run in `directory`, from its journal. Raises OSError or RenderError."""
    report = read_report(directory)
    ended, verdict = report.ended, report.verdict
    failed = [step for step in report.steps if step.outcome in ("failed", "interrupted")]
    phases = [phase for step in failed if (phase := step.failed_phase)]
    codes = [*(verdict.codes if verdict else ()), *(code for phase in phases for code in phase.codes)]
    advice = [phase.advice for phase in phases if phase.advice] or (verdict.advice if verdict and verdict.codes else ())
    events = [*report.survey, *(event for step in report.steps for event in step.all_events)]
    plan, seal = directory / plan_file.NAME, directory / SEAL
    return {
        **summarize(report),
        "message": ended.answer if ended else "The journal does not record how the run ended.",
        "codes": list(dict.fromkeys(codes)),
        "next": list(dict.fromkeys(advice)),
        "directory": str(directory),
        "digest": digest_of(seal.read_bytes()) if seal.exists() else "",
        "plan_file": str(plan) if plan.exists() else "",
        "evidence": verdict.proof if verdict else (),
        "data_loss": verdict.loss if verdict else "",
        "manual_tasks": ended.by_hand if ended else (),
        "notes": [
            {"host": note.host, "text": note.text, "code": note.code} for note in events if isinstance(note, NoteReport)
        ],
        "failures": [_describe_failure(step) for step in failed],
        "changes": [
            {
                "step": change.step,
                "host": change.host,
                "title": change.short_command,
                "description": change.title,
                "result": change.result,
            }
            for change in report.changes
            if change.result not in ("held", "skipped")
        ],
    }


def _describe_failure(step: StepReport) -> dict[str, object]:
    phase = step.failed_phase
    return {
        "step": step.id,
        "number": step.number,
        "title": step.title,
        "host": step.host,
        "codes": phase.codes if phase else (),
        "expected": phase.expected if phase else "",
        "found": (phase.found if phase else "") or step.reason,
        "next": phase.advice if phase else "",
    }
