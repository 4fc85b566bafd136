"""What `requorum report` and `python -m requorum.audit` do and print."""

from __future__ import annotations

import os
import sys
from pathlib import Path

from requorum.audit.integrity.seal import ALLURE_PAGE, REPORT
from requorum.audit.integrity.verify import NotARunError
from requorum.audit.integrity.verify_text import describe_finding
from requorum.audit.report.allure_page import AllureError, write_page
from requorum.audit.report.render import RenderError, StillRunningError, render_missing
from requorum.audit.stdout import show

MISMATCH, CANNOT_RENDER = 1, 2
"""The exit codes."""


def report(directory: Path, *, allure: bool = False) -> int:
    """Render the missing reports of a run, and with `allure` its allure.html. Return the exit code."""
    try:
        verification, written = render_missing(directory)
    except (NotARunError, StillRunningError, RenderError) as error:
        return _fail(str(error))
    except OSError as error:
        return _fail(f"Cannot write {error.filename or directory}: {error.strerror or error}.")
    journal = verification.journal
    if journal.fault:
        show(f"The journal FAILS verification at line {journal.fault.line}.")
    for line in [*map(describe_finding, verification.findings), *verification.unchecked]:
        show(line)
    if verification.findings:
        done = f"Rendered: {', '.join(written)}. Nothing was replaced." if written else "Nothing was written."
        show(f"{directory} does not match its records. {done}")
        return MISMATCH
    if verification.seal or verification.summary_records is not None:
        show(f"The journal is intact: {journal.records} records.")
    else:
        show(f"The journal is intact: {journal.records} records, but nothing shows whether its end was cut off.")
    show(f"Hash of the last record: {journal.hashes[-1]}")
    if verification.summary_records not in (None, journal.records):
        show(f"The existing reports cover only the first {verification.summary_records} records.")
    if not verification.seal:
        show("The run is not sealed, so later changes to it cannot be ruled out.")
    show(f"Rendered: {', '.join(written)}." if written else "No report was missing.")
    show(str(directory / REPORT))
    if allure:
        page = directory / ALLURE_PAGE
        try:
            show(str(page if os.path.lexists(page) else write_page(directory, show)))
        except AllureError as error:
            return _fail(str(error))
    return 0


def _fail(message: str) -> int:
    sys.stderr.write(f"{message}\n")
    return CANNOT_RENDER
