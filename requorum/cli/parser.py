"""The argument parser that every subcommand uses."""

import argparse
import os
import sys
from pathlib import Path
from typing import Any, NoReturn

from requorum.common.options import OPTIONS
from requorum.common.parsing.identity import parse_identity_paths

INTERRUPTED = 2
USAGE_ERROR = 4
"""The exit code for a wrong command line or inventory. It is pytest's; argparse's own 2 means an interrupted run."""
TROUBLE = 2
"""The exit code of `requorum diff` for every failure, as in diff(1)."""


class Parser(argparse.ArgumentParser):
    """A parser that keeps the layout of examples, accepts no abbreviated options and exits with `usage_error`."""

    usage_error = USAGE_ERROR

    def __init__(self, **settings: Any) -> None:
        super().__init__(**{"formatter_class": argparse.RawDescriptionHelpFormatter, "allow_abbrev": False, **settings})

    def add_options(self, *names: str) -> None:
        """Add options that mean here what they mean in a run."""
        for name in names:
            self.add_argument(OPTIONS[name].flag, **OPTIONS[name].settings)

    def add_inventory(self, text: str = OPTIONS["inventory"].help) -> None:
        self.add_argument("-i", "--inventory", action="append", metavar="FILE", type=path_argument, help=text)

    def error(self, message: str) -> NoReturn:
        self.exit(self.usage_error, f"ERROR: {message}\n       See `{self.prog} --help`.\n")


def report_interruption() -> int:
    """Say that the command was interrupted, and return its exit code."""
    sys.stderr.write("\nInterrupted.\n")
    return INTERRUPTED


def path_argument(text: str) -> Path:
    """Return the value of an option as a path, with `~` expanded."""
    if not text:
        raise argparse.ArgumentTypeError("expected a path, found an empty value")
    return Path(os.path.expanduser(text))


def metrics_file(text: str) -> Path:
    """Return the value of --prometheus as the path of the file to replace."""
    path = path_argument(text)
    if text.endswith("/") or (os.path.exists(path) and not os.path.isfile(path)):
        raise argparse.ArgumentTypeError(f"expected a regular file, such as DIR/requorum.prom, found {text!r}")
    return Path(os.path.realpath(path))


def identities_of(args: argparse.Namespace) -> tuple[Path, ...]:
    """Return the paths given with --identity, or exit with a usage error."""
    parser: Parser = args.parser
    try:
        return parse_identity_paths(args.identity)
    except ValueError as error:
        parser.error(str(error))
