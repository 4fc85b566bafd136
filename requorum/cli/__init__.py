"""The `requorum` command.

Each subcommand is a module with `add_parser(subparsers) -> None` and `run(args) -> int`, named in `COMMANDS`. These modules
are imported for `--help`, so they import anything slow inside `run`.
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Sequence

from requorum import __version__
from requorum.cli.parser import Parser

COMMANDS: tuple[str, ...] = ()
"""The subcommands, in the order of the help. Each has a module of the same name in this package."""


def build_parser() -> Parser:
    """Return the parser of the whole command line."""
    parser = Parser(prog="requorum", description="Recover an etcd cluster that has lost quorum.")
    parser.add_argument("--version", action="version", version=f"requorum {__version__}")
    subparsers = parser.add_subparsers(title="commands", metavar="COMMAND", required=True)
    for name in COMMANDS:
        module = importlib.import_module(f"{__name__}.{name}")
        module.add_parser(subparsers)
        subparsers.choices[name].set_defaults(run=module.run)
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    args = build_parser().parse_args(sys.argv[1:] if arguments is None else arguments)
    return int(args.run(args))
