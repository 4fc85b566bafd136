"""`requorum report`: render the reports that a run directory lacks."""

from __future__ import annotations

import argparse
from pathlib import Path

from requorum.cli.parser import Parser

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


def add_arguments(parser: Parser) -> None:
    parser.add_argument("directory", metavar="DIR", type=Path, help="the run directory, reports/<cluster>/<run>")
    parser.add_argument("--allure", action="store_true", help="also write allure.html; installs Allure on first use")


def run(args: argparse.Namespace) -> int:
    from requorum.audit.report.command import report

    return report(args.directory, allure=args.allure)
