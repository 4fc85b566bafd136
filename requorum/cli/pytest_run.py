"""What `check`, `plan`, `recover` and `abort` share: their options, and the call of pytest."""

from __future__ import annotations

import argparse
import os
from contextlib import suppress

from requorum import bundle
from requorum.cli.parser import Parser, Subparsers

_PLUGINS = ("xdist", "xdist.looponfail", "pytest11.testinfra", "allure_pytest")
"""The entry points of the pytest plugins that a run needs. Others in the same environment are not loaded."""
_VALUES = ("confirm", "break-lock", "reports", "numprocesses", "plan-file", "reason", "alluredir", "restore", "forks")
_FLAGS = ("preconditions", "ask-pass", "ask-become-pass", "allow-untested-version")


def add_command(
    subparsers: Subparsers, name: str, summary: str, details: str, examples: str, *, several: bool = False
) -> Parser:
    """Add a subcommand that runs pytest, with the options that all of them have.

    Args:
        summary: its line in the list of commands.
        details: the text at the top of its own help.
        several: whether it accepts several inventories.
    """
    parser = subparsers.add_parser(
        name,
        help=summary,
        usage=f"%(prog)s -i {'FILE|DIR ...' if several else 'FILE'} [options] [-- PYTEST OPTIONS]",
        description=details,
        epilog=f"examples:\n{examples}",
    )
    if several:
        text = "the clusters' inventories, or directories of them"
        parser.add_argument("-i", "--inventory", action="extend", nargs="+", metavar="FILE", help=text)
        parser.add_argument("--forks", metavar="N", type=int, help="check up to N clusters at once (default: 16)")
    else:
        parser.add_argument("-i", "--inventory", action="append", metavar="FILE", help="the cluster's inventory")
    parser.add_argument("--reports", metavar="DIR", help="where to write reports (default: ./reports)")
    parser.add_argument("--reason", metavar="TEXT", help="record why this run is made, such as a ticket")
    parser.add_argument("--alluredir", metavar="DIR", help="also write the Allure results to this directory")
    parser.add_argument(
        "-n", dest="numprocesses", metavar="N", type=_workers, help="work on up to N hosts at once, where that is safe"
    )
    parser.add_argument("-v", "--verbose", action="count", default=0, help="show more detail")
    parser.add_argument("--ask-pass", action="store_true", help="ask for the SSH password")
    parser.add_argument("--ask-become-pass", action="store_true", help="ask for the sudo password")
    parser.add_argument(
        "--allow-untested-version",
        action="store_true",
        help="allow changes to an etcd that is newer than the rehearsed versions",
    )
    parser.set_defaults(pytest_arguments=[])
    return parser


def _workers(text: str) -> str:
    if not (text.isdecimal() or text in ("auto", "logical")):
        raise argparse.ArgumentTypeError(f"expected a number of workers, such as 3, found {text!r}")
    return text


def add_change_options(parser: Parser) -> None:
    """Add the options of a subcommand that changes hosts."""
    parser.add_argument("--confirm", metavar="CLUSTER", help="confirm the changes without a prompt")
    parser.add_argument("--break-lock", metavar="RUN", help="break the host locks of a run whose machine is dead")


def add_restore_option(parser: Parser, *, is_ignored: bool = False) -> None:
    """Add --restore. An abort accepts it unlisted, so that only the subcommand of a restore's command must be edited."""
    text = "restore the cluster from this snapshot: a file, HOST:PATH or a backup directory"
    parser.add_argument("--restore", metavar="SNAPSHOT", help=argparse.SUPPRESS if is_ignored else text)


def pytest_arguments(args: argparse.Namespace, directory: str, *mode: str) -> list[str]:
    """Return pytest's command line. Naming the configuration file keeps pytest from looking for another project's."""
    given = {name: getattr(args, name.replace("-", "_"), None) for name in (*_VALUES, *_FLAGS)}
    return [
        str(bundle.ROOT / directory),
        f"--config-file={bundle.ROOT / 'pytest.ini'}",
        "--disable-plugin-autoload",
        *(word for plugin in _PLUGINS for word in ("-p", plugin)),
        *mode,
        *(f"--inventory={os.path.expanduser(path)}" for path in args.inventory),
        *(f"--{name}={given[name]}" for name in _VALUES if given[name] is not None),
        *(f"--{name}" for name in _FLAGS if given[name]),
        *["-v"] * args.verbose,
        *args.pytest_arguments,
    ]


def run_pytest(args: argparse.Namespace, directory: str, *mode: str) -> int:
    """Run the tests in `directory` of the bundle, and return pytest's exit code."""
    if not args.inventory:
        args.parser.error("No inventory was given. Name it with `-i FILE`.\n       To write one, run `requorum init`.")
    for variable in ("PYTEST_ADDOPTS", "PYTEST_PLUGINS"):  # they are meant for the operator's own tests
        os.environ.pop(variable, None)

    from requorum.cli.startup import cache_rewritten_tests, quick_imports

    with quick_imports():
        import pytest
    if bundle.IS_INSTALLED:
        cache_rewritten_tests()
    try:
        return int(pytest.main(pytest_arguments(args, directory, *mode)))
    finally:
        if bundle.IS_INSTALLED:
            _remove_pytest_bytecode()


def _remove_pytest_bytecode() -> None:
    """Remove what pytest has cached in the package. `pip uninstall` would leave it, and it would hide an editable install."""
    for cached in bundle.ROOT.parent.rglob("*-pytest-*.pyc"):
        with suppress(OSError):
            cached.unlink()
