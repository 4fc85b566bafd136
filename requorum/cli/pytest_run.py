"""`requorum check`, `plan`, `recover` and `abort`: translate their options, and call pytest."""

from __future__ import annotations

import argparse
import os
import signal
from contextlib import suppress
from functools import partial
from pathlib import Path

from requorum import bundle
from requorum.cli import json_output, results
from requorum.cli.cluster import count_of
from requorum.cli.parser import Subparsers, path_argument
from requorum.decisions import FLAGS
from requorum.imports import quick_imports
from requorum.request import OPTIONS

_PLUGINS = ("xdist", "xdist.looponfail", "pytest11.testinfra", "allure_pytest")
"""The entry points of the pytest plugins that a run needs. Others in the same environment are not loaded."""
_VALUES = (
    "confirm",
    "break-lock",
    "reports",
    "numprocesses",
    "plan-file",
    "reason",
    "alluredir",
    "restore",
    "to-revision",
    "forks",
)
_FLAGS = (
    "preconditions",
    "rescue",
    "ask-pass",
    "ask-become-pass",
    "allow-untested-version",
    *(name for name, (metavar, _) in FLAGS.items() if not metavar),
)
_LISTS = ("identity", *OPTIONS, *(name for name, (metavar, _) in FLAGS.items() if metavar))


_HELP = {
    "check": """\
check health and recoverability; changes nothing

Check that the cluster is healthy and could be recovered. Changes nothing.
Exits with 0 if every check passed, and with 1 if one failed.
Several clusters are checked at once, and summed up in one table.

  requorum check -i prod.yaml
  requorum check -i prod.yaml staging.yaml
  requorum check -i inventories/ --prometheus requorum.prom --keep 48
  requorum check -i prod.yaml -- --junit-xml checks.xml
""",
    "plan": """\
diagnose and show the plan; changes nothing

Diagnose the cluster and list what a recovery would do.
Changes nothing.

  requorum plan -i prod.yaml
  requorum plan -i prod.yaml -v    # with each command and edit
  requorum plan -i prod.yaml --restore snapshot.db
""",
    "recover": """\
recover the cluster, or resume a recovery

Recover the cluster. Asks before the first change. Repeat it to resume.

  requorum recover -i prod.yaml
  requorum recover -i prod.yaml --lost etcd-1 --lost etcd-2 --confirm prod
  requorum recover -i prod.yaml --restore snapshot.db
""",
    "abort": """\
roll back an unfinished recovery

Roll back an unfinished recovery that has not passed the point of no return.
Asks before the first change.

  requorum abort -i prod.yaml
  requorum abort -i prod.yaml --confirm prod
""",
}
"""Three paragraphs for each subcommand: its line in the list of commands, its description, and its examples."""

_TESTS = {"check": ["checks"], "plan": ["runbook", "--plan"], "recover": ["runbook"], "abort": ["runbook", "--abort"]}
"""The directory that each subcommand gives to pytest, and the option that selects its mode."""


def add_parser(subparsers: Subparsers, name: str) -> None:
    """Add one of the subcommands."""
    summary, details, examples = _HELP[name].split("\n\n")
    several = name == "check"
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
        parser.add_argument("--prometheus", metavar="FILE", type=_metrics_file, help="write metrics for node_exporter")
        text = "keep the reports of only the newest N checks"
        parser.add_argument("--keep", metavar="N", type=count_of("checks"), help=text)
    else:
        parser.add_argument("-i", "--inventory", action="append", metavar="FILE", help="the cluster's inventory")
    parser.add_argument("--reports", metavar="DIR", help="where to write reports (default: ./reports)")
    parser.add_argument("--reason", metavar="TEXT", help="record why this run is made, such as a ticket")
    parser.add_argument("--alluredir", metavar="DIR", help="also write the Allure results to this directory")
    parser.add_argument(
        "-n", dest="numprocesses", metavar="N", type=_workers, help="work on up to N hosts at once, where that is safe"
    )
    parser.add_argument("-v", "--verbose", action="count", default=0, help="list every step, host and change")
    json_output.add_option(parser)
    parser.add_argument("--ask-pass", action="store_true", help="ask for the SSH password")
    parser.add_argument("--ask-become-pass", action="store_true", help="ask for the sudo password")
    parser.add_argument(
        "--allow-untested-version",
        action="store_true",
        help=argparse.SUPPRESS if name == "recover" else "allow changes to an etcd newer than those rehearsed",
    )
    if name == "recover":
        parser.add_argument("--preconditions", action="store_true", help="only check the preconditions; change nothing")
        parser.add_argument(
            "--plan-file", metavar="FILE", help="start only if the recovery is still this approved plan"
        )
    if name != "check":
        # An abort accepts these unlisted, so that only the subcommand of a restore's command must be edited.
        text = "restore this file, HOST:PATH, backup or s3:// URL"
        parser.add_argument("--restore", metavar="SNAPSHOT", help=argparse.SUPPRESS if name == "abort" else text)
        text = argparse.SUPPRESS if name == "abort" else "decrypt backups with this private key"
        parser.add_argument("--identity", action="append", metavar="FILE", help=text)
        text = "replay the WAL up to revision N, or to `latest`"
        parser.add_argument("--to-revision", metavar="N", help=argparse.SUPPRESS if name == "abort" else text)
        text = "read lost keys from the database's pages"
        parser.add_argument("--rescue", action="store_true", help=argparse.SUPPRESS if name == "abort" else text)
        for option, (metavar, text) in OPTIONS.items():
            shown = argparse.SUPPRESS if name == "abort" else text
            parser.add_argument(f"--{option}", action="append", metavar=metavar, help=shown)
    rare = ("accept-difference", "accept-failover", "accept-no-auth", "fence")  # A refusal prints these.
    common = tuple(flag for flag in FLAGS if flag not in rare)
    _add_decisions(parser, listed={"check": (), "abort": ("lost", "fence")}.get(name, common))
    if name in ("recover", "abort"):
        parser.add_argument("--confirm", metavar="CLUSTER", help="confirm the changes without a prompt")
        text = argparse.SUPPRESS if name == "recover" else "break the host locks of a run whose machine is dead"
        parser.add_argument("--break-lock", metavar="RUN", help=text)  # A refusal prints this too.
    parser.set_defaults(pytest_arguments=[], tests=_TESTS[name], prometheus=None, keep=None)


def _add_decisions(parser: argparse.ArgumentParser, listed: tuple[str, ...]) -> None:
    """Add the flags. Every subcommand accepts all of them, so that advice to rerun with one always works."""
    group = parser.add_argument_group("decisions")
    for name, (metavar, text) in FLAGS.items():
        shown = text if name in listed else argparse.SUPPRESS
        if metavar:
            group.add_argument(f"--{name}", action="append", metavar=metavar, help=shown)
        else:
            group.add_argument(f"--{name}", action="store_true", help=shown)


def _workers(text: str) -> str:
    if not (text.isdecimal() or text in ("auto", "logical")):
        raise argparse.ArgumentTypeError(f"expected a number of workers, such as 3, found {text!r}")
    return text


def _metrics_file(text: str) -> Path:
    path = path_argument(text)
    if text.endswith("/") or (os.path.exists(path) and not os.path.isfile(path)):
        raise argparse.ArgumentTypeError(f"expected a regular file, such as DIR/requorum.prom, found {text!r}")
    return Path(os.path.realpath(path))


def pytest_arguments(args: argparse.Namespace, directory: str, *mode: str) -> list[str]:
    """Return pytest's command line. Naming the configuration file keeps pytest from looking for another project's."""
    given = {name: getattr(args, name.replace("-", "_"), None) for name in (*_VALUES, *_LISTS, *_FLAGS)}
    return [
        str(bundle.ROOT / directory),
        f"--config-file={bundle.ROOT / 'pytest.ini'}",
        "--disable-plugin-autoload",
        *(word for plugin in _PLUGINS for word in ("-p", plugin)),
        *mode,
        *(f"--inventory={os.path.expanduser(path)}" for path in args.inventory),
        *(f"--{name}={given[name]}" for name in _VALUES if given[name] is not None),
        *(f"--{name}={value}" for name in _LISTS for value in given[name] or ()),
        *(f"--{name}" for name in _FLAGS if given[name]),
        *["-v"] * args.verbose,
        *args.pytest_arguments,
    ]


def run(args: argparse.Namespace) -> int:
    """Run the subcommand's tests, and return pytest's exit code."""
    if not args.inventory:
        args.parser.error("No inventory was given. Name it with `-i FILE`.\n       To write one, run `requorum init`.")
    if not (args.json or args.prometheus or args.keep):
        return _run_pytest(args, [])
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # an early timeout must leave a result too
    return results.run_and_deliver(args, partial(_run_pytest, args))


def _run_pytest(args: argparse.Namespace, plugins: list[object]) -> int:
    for variable in ("PYTEST_ADDOPTS", "PYTEST_PLUGINS"):  # they are meant for the operator's own tests
        os.environ.pop(variable, None)

    with quick_imports():
        import pytest
    try:
        return int(pytest.main(pytest_arguments(args, *args.tests), plugins))
    finally:
        if bundle.IS_INSTALLED:
            _remove_pytest_bytecode()


def _remove_pytest_bytecode() -> None:
    """Remove what pytest has cached in the package. `pip uninstall` would leave it, and it would hide an editable install."""
    for cached in bundle.ROOT.parent.rglob("*-pytest-*.pyc"):
        with suppress(OSError):
            cached.unlink()
