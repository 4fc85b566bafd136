"""`requorum check`: the same as `pytest checks/`."""

from __future__ import annotations

import argparse

from requorum.cli.parser import Subparsers
from requorum.cli.pytest_run import add_command, run_pytest

_DETAILS = """\
Check that the cluster is healthy and could be recovered. Changes nothing.
Exits with 0 if every check passed, and with 1 if one failed.
Several clusters are checked at once, and summed up in one table."""
_EXAMPLES = """\
  requorum check -i prod.yaml
  requorum check -i prod.yaml staging.yaml
  requorum check -i inventories/
  requorum check -i prod.yaml -- --junit-xml checks.xml
"""


def add_parser(subparsers: Subparsers) -> None:
    """Add the subcommand."""
    add_command(
        subparsers, "check", "check health and recoverability; changes nothing", _DETAILS, _EXAMPLES, several=True
    )


def run(args: argparse.Namespace) -> int:
    """Run the checks."""
    return run_pytest(args, "checks")
