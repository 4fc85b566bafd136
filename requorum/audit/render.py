"""Write the reports of a run from its journal: report.html, summary.json and allure-results/."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from requorum.audit.allure import write_results
from requorum.audit.builder import build_report
from requorum.audit.html import render_page
from requorum.audit.journal import Entry, Journal, VerificationError
from requorum.audit.model import Report
from requorum.audit.seal import ALLURE, JOURNAL, REPORT, SUMMARY, write_atomically
from requorum.audit.summary import render_summary


class RenderError(Exception):
    """The records are valid one by one, but no report can be made of them. The text is ready to print."""


def read_report(directory: Path) -> Report:
    """Return the report of the run in `directory`.

    If the journal fails verification, the report covers the records before the fault and includes the fault. Raises
    OSError if the journal cannot be read, and RenderError.
    """
    entries: list[Entry] = []
    line, fault = 0, ""
    try:
        entries.extend(Journal(directory / JOURNAL).entries(strict=True))
    except VerificationError as error:
        line, fault = error.line, error.reason
    with _explaining():
        return build_report(entries, line, fault)


def render_pages(report: Report) -> dict[str, bytes]:
    """Return the contents of report.html and summary.json by name. Raises RenderError."""
    with _explaining():
        return {REPORT: render_page(report).encode(), SUMMARY: render_summary(report).encode()}


def render_results(report: Report, directory: Path) -> None:
    """Write the Allure results into an empty directory inside the run's. Raises OSError or RenderError."""
    with _explaining():
        write_results(report, directory)


def write_all(directory: Path) -> Path:
    """Write or replace all reports in `directory`, and return the path of report.html.

    Only the run itself may call this; everything else uses `render_missing`. A broken hash chain is not an error here:
    the report shows it at the top. Raises OSError or RenderError.
    """
    report = read_report(directory)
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
