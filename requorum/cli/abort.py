"""`requorum abort`: the same as `pytest runbook/ --abort`."""

from __future__ import annotations

import argparse

from requorum.cli.parser import Subparsers
from requorum.cli.pytest_run import add_change_options, add_command, add_restore_option, run_pytest

_DETAILS = """\
Roll back an unfinished recovery that has not passed the point of no return.
Asks before the first change."""
_EXAMPLES = """\
  requorum abort -i prod.yaml
  requorum abort -i prod.yaml --confirm prod
"""


def add_parser(subparsers: Subparsers) -> None:
    """Add the subcommand."""
    parser = add_command(subparsers, "abort", "roll back an unfinished recovery", _DETAILS, _EXAMPLES)
    add_restore_option(parser, is_ignored=True)
    add_change_options(parser)


def run(args: argparse.Namespace) -> int:
    """Run the runbook's rollback steps."""
    return run_pytest(args, "runbook", "--abort")
