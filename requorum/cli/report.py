"""`requorum report`: render the reports that a run directory lacks."""

import argparse
import os
import sys
from pathlib import Path

from requorum.audit.stdout import show
from requorum.cli.parser import Parser
lazy from requorum.audit.integrity.seal import ALLURE_PAGE, REPORT
lazy from requorum.audit.integrity.verify import NotARunError
lazy from requorum.audit.integrity.verify_text import describe_finding
lazy from requorum.audit.report.allure_page import AllureError, write_page
lazy from requorum.audit.report.render import RenderError, StillRunningError, render_missing

SUMMARY = "render a run's missing reports"
DETAILS = """\
Render the missing reports of a run from its journal, such as those of a killed
run. Replaces nothing, and never seals."""
EXAMPLES = """\
exit codes:
  0 done   1 the directory does not match its records   2 cannot read or render

examples:
  requorum report reports/prod/20260314T021500Z
  requorum report --allure reports/prod/20260314T021500Z
"""
MISMATCH, CANNOT_RENDER = 1, 2


def add_arguments(parser: Parser) -> None:
    parser.add_argument("directory", metavar="DIR", type=Path, help="the run directory, reports/<cluster>/<run>")
    parser.add_argument("--allure", action="store_true", help="also write allure.html; installs Allure on first use")


def run(args: argparse.Namespace) -> int:
    return report(args.directory, allure=args.allure)


def report(directory: Path, *, allure: bool = False) -> int:
    """Render the missing reports of a run, and with `allure` its allure.html. Return the exit code."""
    try:
        verification, written = render_missing(directory, encloses=True)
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
