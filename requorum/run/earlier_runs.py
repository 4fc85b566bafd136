"""Outline the earlier runs of a recovery from their journals, so that the report can show the recovery as a whole.

No repair depends on this. It never raises, and it reads within a fixed budget of time and size.
"""

import time
from collections.abc import Mapping
from concurrent.futures import wait
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from requorum.audit.journal.file import MAX_BYTES, Entry, Journal, VerificationError
from requorum.audit.journal.records import MemberMeasured, PerformanceMeasured, Planned, Run, RunOutline, VerdictGiven
from requorum.common.files import is_present
from requorum.common.threads import start_daemon
lazy from requorum.audit.report.builder import build_report
lazy from requorum.audit.report.model import Report
lazy from requorum.audit.report.overview import key_facts
lazy from requorum.audit.report.recovery import recovery_of
lazy from requorum.audit.report.timeline import timeline_of

SECONDS = 1.0
"""How long all earlier journals together may take to read."""


def outline_earlier_runs(own: Path, recoveries: Mapping[str, str]) -> list[RunOutline]:
    """Return the outlines of the runs that belong to these recoveries, oldest first.

    Args:
        own: This run's directory. The others are next to it.
        recoveries: The first operator of each recovery, by its ID, which is the name of its first run.
    """
    if not recoveries:
        return []
    outlines = {name: RunOutline(name, "unread", operator) for name, operator in recoveries.items()}
    # In a thread, so that a hanging file system cannot hold up the recovery either.
    wait([start_daemon(_collect, own, recoveries, outlines, time.monotonic() + SECONDS)], SECONDS)
    return [outline for name, outline in sorted(outlines.copy().items()) if name != own.name]


def read_earlier_flags(own: Path, hosts: tuple[str, ...]) -> set[str]:
    """Return the flags with which the latest runs next to the directory `own` have planned work on these hosts."""
    flags, deadline = set[str](), time.monotonic() + SECONDS
    with suppress(OSError):
        for path in sorted(own.parent.glob("*/journal.jsonl"), reverse=True):
            if time.monotonic() > deadline:
                break
            with suppress(OSError, VerificationError):
                records = (entry.record for entry in Journal(path).entries())
                verdict = next((record for record in records if isinstance(record, VerdictGiven)), None)
                if verdict and verdict.loss and verdict.hosts == hosts:
                    flags.update(verdict.decisions)
    return flags


def read_previous_check(own: Path) -> dict[str, MemberMeasured]:
    """Return what the run before the one in the directory `own` has measured, by member; nothing if it is no check."""
    with suppress(OSError, VerificationError):
        earlier = [path for path in own.parent.iterdir() if path.name < own.name and path.name[:1].isdigit()]
        if not earlier:
            return {}
        for entry in Journal(max(earlier) / "journal.jsonl").entries():
            record = entry.record
            if isinstance(record, PerformanceMeasured):
                return {member.host: member for member in record.members}
            if isinstance(record, Planned) or (isinstance(record, Run) and record.mode != "checks"):
                break
    return {}


def _collect(own: Path, recoveries: Mapping[str, str], outlines: dict[str, RunOutline], deadline: float) -> None:
    with suppress(OSError):
        names = {path.name for path in own.parent.iterdir() if is_present(path / "journal.jsonl")} - {own.name}
        for name in recoveries.keys() - names:
            outlines[name] = replace(outlines[name], availability="missing")
        later = [name for name in names if min(recoveries) < name and name[:1].isdigit() and name not in recoveries]
        # After the first run come the latest, because their journals have the outlines of those before them.
        for name in (*(recoveries.keys() & names), *sorted(later, reverse=True)):
            if time.monotonic() > deadline:
                return
            try:
                _add(own.parent / name, recoveries, names, outlines, deadline)
            except Exception:  # noqa: BLE001  # whatever is in that file, the recovery goes on
                outlines[name] = RunOutline(name, "damaged", recoveries.get(name, ""))


def _add(
    directory: Path, recoveries: Mapping[str, str], names: set[str], outlines: dict[str, RunOutline], deadline: float
) -> None:
    name, path = directory.name, directory / "journal.jsonl"
    try:
        report = _read(path, deadline)
    except TimeoutError:
        outlines.setdefault(name, RunOutline(name, "unread"))
        return
    if report is None:
        return
    if report.run is None:
        outlines[name] = RunOutline(name, "damaged", recoveries.get(name, ""))
    elif not recoveries.keys().isdisjoint({report.run.recovery, *(earlier.run for earlier in report.earlier)}):
        recovery = recovery_of(report)
        timeline_of(report, recovery)  # what cannot be drawn must fail here, not in this run's report
        key_facts(report, recovery)
        outlines[name] = replace(recovery.runs[-1], run=name)
        for earlier in report.earlier:
            if earlier.run not in names:
                outlines[earlier.run] = replace(earlier, availability="missing")
            elif earlier.run not in outlines or not outlines[earlier.run].began:
                outlines[earlier.run] = earlier


def _read(path: Path, deadline: float) -> Report | None:
    """Return the report of a run; None for a mode that changes nothing. Raises TimeoutError beyond the budget."""
    if not path.is_file() or path.stat().st_size > MAX_BYTES:
        raise TimeoutError
    entries: list[Entry] = []
    try:
        for entry in Journal(path).entries():
            if isinstance(entry.record, Run) and entry.record.mode not in ("recovery", "abort"):
                return None
            if time.monotonic() > deadline:
                raise TimeoutError
            entries.append(entry)
    except VerificationError as error:
        return build_report(entries, error.line, error.reason)
    return build_report(entries)
