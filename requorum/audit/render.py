"""Write the reports of a run from its journal: report.html, summary.json and allure-results/."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from requorum.audit.allure import write_results
from requorum.audit.builder import build_report
from requorum.audit.html import render_page
from requorum.audit.journal import Entry, Journal, VerificationError
from requorum.audit.model import Report
from requorum.audit.summary import summarize

JOURNAL, REPORT, SUMMARY, ALLURE = "journal.jsonl", "report.html", "summary.json", "allure-results"
"""The names of the files in a run directory."""


def read_report(directory: Path) -> Report:
    """Return the report of the run in `directory`.

    If the journal fails verification, the report covers the records before the fault and includes the fault. Raises
    OSError if the journal cannot be read.
    """
    entries: list[Entry] = []
    try:
        entries.extend(Journal(directory / JOURNAL).entries())
    except VerificationError as error:
        return build_report(entries, error.line, error.reason)
    return build_report(entries)


def write_all(directory: Path) -> Path:
    """Write or replace all reports of the run in `directory`, and return the path of report.html.

    A broken hash chain is not an error here: the report shows it at the top. Raises OSError if the journal cannot be
    read or a report cannot be written.
    """
    report = read_report(directory)
    page = directory / REPORT
    _write_atomically(page, render_page(report))
    _write_atomically(directory / SUMMARY, summarize(report, REPORT).as_json())
    fresh, old = directory / f"{ALLURE}.new", directory / f"{ALLURE}.old"
    for leftover in (fresh, old):
        if leftover.exists():
            shutil.rmtree(leftover)
    fresh.mkdir()
    write_results(report, fresh)
    if (directory / ALLURE).exists():
        (directory / ALLURE).rename(old)
    fresh.rename(directory / ALLURE)
    if old.exists():
        shutil.rmtree(old)
    return page


def _write_atomically(path: Path, text: str) -> None:
    new = path.with_name(f"{path.name}.new")
    new.write_text(text, encoding="utf-8", newline="\n")
    os.replace(new, path)
