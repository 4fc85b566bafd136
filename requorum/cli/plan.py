"""`requorum plan`: the same as `pytest runbook/ --plan`."""

from __future__ import annotations

import argparse

from requorum.cli.parser import Subparsers
from requorum.cli.pytest_run import add_command, add_restore_option, run_pytest

_DETAILS = """\
Diagnose the cluster and list every change that a recovery would make.
Changes nothing."""
_EXAMPLES = """\
  requorum plan -i prod.yaml
  requorum plan -i prod.yaml -v    # with the contents of changed files
  requorum plan -i prod.yaml --restore snapshot.db
"""


def add_parser(subparsers: Subparsers) -> None:
    """Add the subcommand."""
    parser = add_command(subparsers, "plan", "diagnose and show the plan; changes nothing", _DETAILS, _EXAMPLES)
    add_restore_option(parser)


def run(args: argparse.Namespace) -> int:
    """Run the runbook against a model of the hosts."""
    return run_pytest(args, "runbook", "--plan")
