"""Copy the earlier runs of an incident into the directory of a later one, and read them there.

Invariant: the reports read only their own directory, so a copy of it gives the same reports anywhere.

An incident is a recovery's runs and the attempts that led to them. No marker names an attempt that changed nothing or
was rolled back, so the attempts are found by their order.
"""

import shutil
from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime, timedelta
from pathlib import Path

from requorum.audit import plan_file
from requorum.audit.integrity import seal as seals
from requorum.audit.integrity.seal import JOURNAL, SIGNATURE
from requorum.audit.journal.file import MAX_BYTES, SEAL, Entry, Journal, VerificationError
from requorum.audit.journal.records import ATTACHMENTS, CONFIRMATION, DISCARDED, INVENTORY_COPY, Run, VerdictGiven
from requorum.audit.report.builder import build_report
from requorum.audit.report.model import EARLIER_RUNS, EnclosedRun, Report
from requorum.audit.report.outline import outline_of
from requorum.common.files import write_atomically
from requorum.common.rescued import UNCERTAIN_KEYS

_EVIDENCE = (
    JOURNAL,
    SEAL,
    SIGNATURE,
    INVENTORY_COPY,
    CONFIRMATION,
    plan_file.NAME,
    UNCERTAIN_KEYS,
    "undelete-keys.txt",
    DISCARDED,
    ATTACHMENTS,
)
"""What is copied of a run. Anything else is either derived from these, or may have data and private keys."""

_CHANGING_MODES = ("recovery", "abort")

_LONGEST_PAUSE = timedelta(days=1)
"""An attempt that began longer before the next run is taken for part of another incident."""


def read_journal(directory: Path) -> Report:
    """Return the report of one run, up to the first fault in its journal. Raises OSError."""
    entries: list[Entry] = []
    try:
        entries.extend(Journal(directory / JOURNAL).entries(strict=True))
    except VerificationError as error:
        return build_report(entries, error.line, error.reason)
    return build_report(entries)


def enclose_earlier_runs(directory: Path) -> None:
    """Copy the evidence of the incident's earlier runs into a run's directory, unless it has them. Raises OSError."""
    run = _read_run(directory)
    if run is None or run.mode not in _CHANGING_MODES or run.run != directory.name:
        return  # A renamed directory is a copy, and its neighbours are not its cluster's runs.
    if (directory / EARLIER_RUNS).exists():
        return
    fresh = directory / f"{EARLIER_RUNS}.new"
    try:
        for source in find_earlier_runs(directory):
            _copy_evidence(source, fresh / source.name)
        if fresh.exists():
            fresh.rename(directory / EARLIER_RUNS)
    finally:
        shutil.rmtree(fresh, ignore_errors=True)


def read_enclosed_runs(directory: Path) -> tuple[EnclosedRun, ...]:
    """Return the earlier runs in a run's directory, oldest first."""
    return tuple(_read_copy(journal.parent) for journal in sorted(directory.glob(f"{EARLIER_RUNS}/*/{JOURNAL}")))


def find_earlier_runs(own: Path) -> list[Path]:
    """Return the directories of the incident's earlier runs, the latest first."""
    # A run whose own directory is gone may still be enclosed in another.
    journals = (*sorted(own.parent.glob(f"*/{EARLIER_RUNS}/*/{JOURNAL}")), *own.parent.glob(f"*/{JOURNAL}"))
    directories = {journal.parent.name: journal.parent for journal in journals}
    if directories.keys() <= {own.name}:
        return []
    continued = _list_continued(_try_reading(own))
    incident = []
    next_run = own.name  # It is empty while the runs belong to another incident.
    for name, directory in sorted(directories.items(), reverse=True):
        if name not in continued:
            if name >= own.name or not _has_led_to(name, next_run):
                continue
            if _has_ended_incident(directory):
                next_run = ""
                continue
            run = _read_run(directory)
            if run and run.mode not in _CHANGING_MODES:
                continue
        incident.append(directory)
        continued |= _list_continued(_try_reading(directory)) - {own.name}
        next_run = name
    return incident


def _list_continued(report: Report | None) -> set[str]:
    return {outline.run for outline in report.earlier} if report else set()


def _has_led_to(name: str, next_run: str) -> bool:
    """Return whether a run began shortly before another. Their names begin with their times."""
    try:
        began, next_began = (datetime.strptime(f"{run[:15]}Z", "%Y%m%dT%H%M%S%z") for run in (name, next_run))
    except ValueError:
        return False
    return next_began - began <= _LONGEST_PAUSE


def _has_ended_incident(directory: Path) -> bool:
    """Return whether a run has finished a recovery, or has only looked at a healthy cluster."""
    run = _read_run(directory)
    if run is None:
        return False
    if run.mode == "recovery":
        report = _try_reading(directory)
        if report is None or report.ended is None:
            return False  # The run was killed, or its journal cannot be read.
        return report.ended.exit == 0 and bool(report.ended.healthy)
    if run.mode in _CHANGING_MODES:
        return False  # An abort leaves the fault in place.
    with suppress(OSError, VerificationError):
        for entry in Journal(directory / JOURNAL).entries():
            if isinstance(entry.record, VerdictGiven):
                return entry.record.verdict == "healthy" and not entry.record.has_alarm
    return False


def _read_run(directory: Path) -> Run | None:
    """Return the first record of a journal; None if it cannot be read."""
    if _is_small_file(directory / JOURNAL):
        with suppress(OSError, VerificationError, StopIteration):
            record = next(Journal(directory / JOURNAL).entries()).record
            return record if isinstance(record, Run) else None
    return None


def _try_reading(directory: Path) -> Report | None:
    """Return the report of a run; None if none can be made. A bad journal must not cost a later run its reports."""
    with suppress(Exception):
        if _is_small_file(directory / JOURNAL):
            report = read_journal(directory)
            outline_of(report)
            return report
    return None


def _is_small_file(path: Path) -> bool:
    """Return whether a file can be read quickly. A link could lead to a secret, and a named pipe would block."""
    with suppress(OSError):
        return path.is_file() and not path.is_symlink() and path.stat().st_size <= MAX_BYTES
    return False


def _copy_evidence(source: Path, target: Path) -> None:
    """Copy what can be read. The reports say what is missing. Raises OSError if the copy cannot be written."""
    for name in _EVIDENCE:
        is_directory = (source / name).is_dir() and not (source / name).is_symlink()
        paths = (source / name).glob("*") if is_directory else [source / name]
        for path in filter(_is_small_file, paths):
            try:
                content = path.read_bytes()
            except OSError:
                continue
            copy = target / path.relative_to(source)
            copy.parent.mkdir(parents=True, exist_ok=True)
            write_atomically(copy, content)


def _read_copy(directory: Path) -> EnclosedRun:
    report = _try_reading(directory)
    faults = []
    if report is None or report.run is None:
        report = None
        faults.append("Its journal is damaged or empty, so its steps cannot be shown.")
    elif report.chain.fault:
        faults.append(f"Its journal is damaged at line {report.chain.line}. Only the records before it are shown.")
    digest = ""
    if _is_small_file(directory / SEAL):
        try:
            data = (directory / SEAL).read_bytes()
            digest = seals.digest_of(data)
            if differing := list(_list_differences(directory, seals.parse_seal(data))):
                faults.append(f"These files are missing or do not match its seal: {', '.join(differing)}.")
        except OSError, ValueError:
            faults.append("Its seal is damaged.")
    return EnclosedRun(directory.name, report, digest, tuple(faults))


def _list_differences(directory: Path, seal: seals.Seal) -> Iterable[str]:
    present = set(seals.walk(directory))
    for name, recorded in sorted(seal.files.items()):
        if name.partition("/")[0] not in _EVIDENCE or recorded == seals.DIRECTORY:
            continue
        if name not in present or seals.describe(directory / name) != recorded:
            yield name
