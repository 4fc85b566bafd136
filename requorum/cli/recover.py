"""`requorum recover`: the same as `pytest runbook/`."""

from __future__ import annotations

import argparse

from requorum.cli.parser import Subparsers
from requorum.cli.pytest_run import add_change_options, add_command, add_restore_option, run_pytest

_DETAILS = """\
Recover the cluster. Shows what will happen and asks before the first change.
If the run is interrupted, repeat the command to resume."""
_EXAMPLES = """\
  requorum recover -i prod.yaml
  requorum recover -i prod.yaml --preconditions
  requorum recover -i prod.yaml --confirm prod -n 3
  requorum recover -i prod.yaml --restore snapshot.db
  requorum recover -i prod.yaml --plan-file plan.json --reason INC-1234
"""


def add_parser(subparsers: Subparsers) -> None:
    """Add the subcommand."""
    parser = add_command(subparsers, "recover", "recover the cluster, or resume a recovery", _DETAILS, _EXAMPLES)
    parser.add_argument("--preconditions", action="store_true", help="only check the preconditions; change nothing")
    parser.add_argument("--plan-file", metavar="FILE", help="start only if the recovery is still this approved plan")
    add_restore_option(parser)
    add_change_options(parser)


def run(args: argparse.Namespace) -> int:
    """Run the runbook."""
    return run_pytest(args, "runbook")
