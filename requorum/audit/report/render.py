"""Write the reports of a run from its journal: report.html, summary.json and allure-results/."""

import fcntl
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from requorum.audit.integrity import seal as seals
from requorum.audit.integrity.seal import ALLURE, JOURNAL, REPORT, SUMMARY, Seal
from requorum.audit.integrity.verify import Finding, Verification, verify
from requorum.audit.journal.file import SEAL
from requorum.audit.report.allure import write_results
from requorum.audit.report.enclosure import enclose_earlier_runs, read_enclosed_runs, read_journal
from requorum.audit.report.html import render_page
from requorum.audit.report.model import Report
from requorum.audit.report.summary import render_summary
from requorum.common.fetched import FETCHED
from requorum.common.files import write_atomically

_RENDERED = (REPORT, SUMMARY, ALLURE)


class RenderError(Exception):
    """The records are valid one by one, but no report can be made of them. The text is ready to print."""


def read_report(directory: Path) -> Report:
    """Return the report of the run in `directory`, with the earlier runs that are enclosed there.

    If the journal fails verification, the report covers the records before the fault and includes the fault. Raises
    OSError if the journal cannot be read, and RenderError.
    """
    with _explaining():
        report = read_journal(directory)
        report.enclosed = read_enclosed_runs(directory)
    return report


def render_pages(report: Report, *, is_sealed: bool = True) -> dict[str, bytes]:
    """Return the contents of report.html and summary.json by name. Raises RenderError."""
    with _explaining():
        return {REPORT: render_page(report, is_sealed=is_sealed).encode(), SUMMARY: render_summary(report).encode()}


def render_results(report: Report, directory: Path) -> None:
    """Write the Allure results into an empty directory inside the run's. Raises OSError or RenderError."""
    with _explaining():
        write_results(report, directory)


def write_all(directory: Path, report: Report | None = None) -> Path:
    """Write or replace all reports in `directory`, and return the path of report.html.

    Only the run itself may call this; everything else uses `render_missing`. A broken hash chain is not an error here:
    the report shows it at the top. Raises OSError or RenderError.
    """
    report = report or read_report(directory)
    for name, data in render_pages(report).items():
        write_atomically(directory / name, data)
    fresh = directory / f"{ALLURE}.new"
    try:
        fresh.mkdir()
        render_results(report, fresh)
        shutil.rmtree(directory / ALLURE, ignore_errors=True)
        fresh.rename(directory / ALLURE)
    finally:
        shutil.rmtree(fresh, ignore_errors=True)
    return directory / REPORT


@contextmanager
def _explaining() -> Iterator[None]:
    """Turn any failure to make sense of the records into RenderError: a journal is input, and may be forged."""
    try:
        yield
    except OSError:
        raise
    except Exception as error:
        why = "it is too large" if isinstance(error, MemoryError) else f"{type(error).__name__} {str(error)[:200]}"
        raise RenderError(f"No report can be rendered from {JOURNAL} ({why})") from error


class StillRunningError(Exception):
    """The directory is in use by its run, which will write the reports itself."""


def render_missing(directory: Path, *, encloses: bool = False) -> tuple[Verification, list[str]]:
    """Render what is missing. Return the verification, less the findings that were remedied, and the names written.

    Nothing is rendered from a journal that contradicts the seal or an existing report. A sealed report that was removed
    is restored only if it comes out with its sealed hash. Raises NotARunError, StillRunningError, RenderError or OSError.

    With `encloses`, a run that was killed first gets the copies of its earlier runs, which it would have made at its end.
    """
    with exclusively(directory):
        verification = verify(directory)
        if not verification.journal.records and not verification.findings:
            verification.add("mismatch", JOURNAL, "it contains no record")
        removed = [
            f.path for f in verification.findings if f.kind == "removed" and f.path.partition("/")[0] in _RENDERED
        ]
        missing = [name for name in _RENDERED if not os.path.lexists(directory / name)]
        if not (missing or removed) or not _may_render(verification, missing):
            return verification, []
        if encloses and not verification.digest and len(missing) == len(_RENDERED):
            enclose_earlier_runs(directory.resolve())
        written = _render(directory, missing, removed, verification.seal)
    verification.findings = [
        f for f in verification.findings if f.kind != "removed" or not os.path.lexists(directory / f.path)
    ]
    return verification, written


def _may_render(verification: Verification, missing: list[str]) -> bool:
    """Return whether the journal is the recorded one. Where nothing was recorded, a report may show its damage."""
    if not verification.digest and len(missing) == len(_RENDERED):
        return verification.journal.run is not None and not any(f.path == SEAL for f in verification.findings)
    return all(_is_harmless(finding, verification) for finding in verification.findings)


def _is_harmless(finding: Finding, verification: Verification) -> bool:
    if finding.path.startswith(f"{FETCHED}/"):
        return True
    is_report = finding.path.partition("/")[0] in _RENDERED
    return is_report and finding.kind == "removed" and verification.seal is not None


def _render(directory: Path, missing: list[str], removed: list[str], seal: Seal | None) -> list[str]:
    report = read_report(directory)
    sealed = seal.files if seal else {}
    written = []
    for name, data in render_pages(report, is_sealed=seal is not None).items():
        if name in missing and sealed.get(name) in (None, seals.digest_of(data)):
            write_atomically(directory / name, data)
            written.append(name)
    results = [name for name in removed if name.startswith(f"{ALLURE}/")]
    if ALLURE not in missing and not results:
        return written
    fresh = Path(tempfile.mkdtemp(prefix=f"{ALLURE}.", dir=directory))
    try:
        render_results(report, fresh)
        if ALLURE not in sealed:
            fresh.chmod(0o755)
            fresh.rename(directory / ALLURE)
            return [*written, ALLURE]
        (directory / ALLURE).mkdir(exist_ok=True)
        sources = {name: fresh / Path(name).name for name in results}
        same = [name for name, source in sources.items() if source.exists() and seals.describe(source) == sealed[name]]
        for name in same:
            sources[name].rename(directory / ALLURE / sources[name].name)
        return [*written, ALLURE] if same else written
    finally:
        shutil.rmtree(fresh, ignore_errors=True)


@contextmanager
def exclusively(directory: Path) -> Iterator[None]:
    """Lock the directory against its own run and other renderers, where the file system can."""
    descriptor = None
    try:
        with suppress(OSError):  # verification explains an unreadable directory
            descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise StillRunningError(f"Run {directory} is still in progress. Nothing was written.") from None
        yield
    finally:
        if descriptor is not None:
            os.close(descriptor)
