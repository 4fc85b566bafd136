"""`requorum check`, `plan`, `recover` and `abort`: translate their options, and call pytest."""

import argparse
import os
import signal
from contextlib import suppress
from functools import partial
from typing import Any

lazy import pytest

from requorum.cli import json_output, results
from requorum.cli.cluster import count_of
from requorum.cli.parser import Parser, metrics_file
from requorum.common import bundle
from requorum.common.imports import quick_imports
from requorum.common.options import MODES, OPTIONS, Option

_PLUGINS = ("xdist", "xdist.looponfail", "pytest11.testinfra", "allure_pytest")
"""The entry points of the pytest plugins that a run needs. Others in the same environment are not loaded."""
_HELP = {
    "check": """\
check health and recoverability; changes nothing

Check that the cluster is healthy and that a recovery could run, including the
preconditions of the runbook and of the site's steps. Changes nothing.
Exits with 0 if every check passed, and with 1 if one failed.
Several clusters are checked at once, and summed up in one table.

  requorum check -i prod.yaml
  requorum check -i prod.yaml staging.yaml
  requorum check -i inventories/ --prometheus requorum.prom --keep 48
  requorum check -i prod.yaml -- --junit-xml checks.xml
""",
    "plan": """\
diagnose and show the plan; changes nothing

Diagnose the cluster and list what a recovery would do. Changes nothing,
but may create temporary pods to read the volumes of a StatefulSet.

  requorum plan -i prod.yaml
""",
    "recover": """\
recover the cluster, or resume a recovery

Recover the cluster. Asks before the first change. Rerun it to resume.
Exit codes: 0 recovered or healthy, 1 failed, 2 interrupted, 3 internal error,
4 wrong input, 5 no step applies, 6 refused. With 4, 5 or 6, nothing changed.

  requorum recover -i prod.yaml
  requorum recover -i prod.yaml --lost etcd-1 --lost etcd-2 --confirm prod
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


def describe(name: str) -> dict[str, Any]:
    """Return the texts of a subcommand's help, as the arguments of argparse's `add_parser`."""
    summary, details, examples = _HELP[name].split("\n\n")
    usage = f"%(prog)s -i {'FILE|DIR ...' if name == 'check' else 'FILE'} [options] [-- PYTEST OPTIONS]"
    epilog = f"examples:\n{examples}\nThere are more options. See {bundle.shown('docs/reference/commands.md')}"
    return {"help": summary, "usage": usage, "description": details, "epilog": epilog}


def add_arguments(parser: Parser, name: str) -> None:
    options = {option.name: option for option in OPTIONS.values() if option.is_accepted_by(name)}
    decisions = parser.add_argument_group("decisions")

    def add(option: Option) -> None:
        hidden: dict[str, Any] = {} if name in option.listed.split() else {"help": argparse.SUPPRESS}
        (decisions if option.is_decision else parser).add_argument(option.flag, **option.settings | hidden)

    inventory = options.pop("inventory").settings
    if name == "check":
        inventory.update(action="extend", nargs="+", help="the clusters' inventories, or directories of them")
    parser.add_argument("-i", "--inventory", **inventory)
    if name == "check":
        add(options.pop("forks"))
        parser.add_argument("--prometheus", metavar="FILE", type=metrics_file, help="write metrics for node_exporter")
        text = "keep the reports of only the newest N checks"
        parser.add_argument("--keep", metavar="N", type=count_of("checks"), help=text)
    add(options.pop("reports"))
    add(options.pop("reason"))
    # These two only pass pytest's options on, so the help leaves them to the reference.
    parser.add_argument("--alluredir", help=argparse.SUPPRESS)
    parser.add_argument("-n", dest="numprocesses", metavar="N", type=_workers, help=argparse.SUPPRESS)
    parser.add_argument("-v", "--verbose", action="count", default=0, help="list every step, host and change")
    json_output.add_option(parser)
    for option in options.values():
        add(option)
    tests = next(pytests for ours, pytests in MODES.values() if ours == (name,))
    parser.set_defaults(pytest_arguments=[], tests=tests, prometheus=None, keep=None)


def _workers(text: str) -> str:
    if not (text.isdecimal() or text in ("auto", "logical")):
        raise argparse.ArgumentTypeError(f"expected a number of workers, such as 3, found {text!r}")
    return text


def pytest_arguments(args: argparse.Namespace, directory: str, *mode: str) -> list[str]:
    """Return pytest's command line. Naming the configuration file keeps pytest from looking for another project's."""
    ours = (
        (option, value) for option in OPTIONS.values() if option.name != "inventory" for value in option.values_in(args)
    )
    pytests = {"--numprocesses": args.numprocesses, "--alluredir": args.alluredir}
    return [
        str(bundle.ROOT / directory),
        f"--config-file={bundle.ROOT / 'pytest.ini'}",
        "--disable-plugin-autoload",
        *(word for plugin in _PLUGINS for word in ("-p", plugin)),
        *mode,
        *(f"--inventory={os.path.expanduser(path)}" for path in args.inventory or ()),
        *(f"{option.flag}={value}" if option.value else option.flag for option, value in ours),
        *(f"{flag}={value}" for flag, value in pytests.items() if value is not None),
        *["-v"] * args.verbose,
        *args.pytest_arguments,
    ]


def run(args: argparse.Namespace) -> int:
    delivers_results = args.json or args.prometheus or args.keep
    if not args.inventory:
        if "--collect-only" in args.pytest_arguments and not delivers_results:
            return _run_pytest(args, [])  # A list of the steps needs no cluster.
        args.parser.error("No inventory was given. Name it with `-i FILE`.\n       To write one, run `requorum init`.")
    if not delivers_results:
        return _run_pytest(args, [])
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # an early timeout must leave a result too
    return results.run_and_deliver(args, partial(_run_pytest, args))


def _run_pytest(args: argparse.Namespace, plugins: list[object]) -> int:
    for variable in ("PYTEST_ADDOPTS", "PYTEST_PLUGINS"):  # they are meant for the operator's own tests
        os.environ.pop(variable, None)

    with quick_imports():
        run_pytest = pytest.main  # This imports pytest.
    try:
        return int(run_pytest(pytest_arguments(args, *args.tests), plugins))
    finally:
        if bundle.IS_INSTALLED:
            _remove_pytest_bytecode()


def _remove_pytest_bytecode() -> None:
    """Remove what pytest has cached in the package. `pip uninstall` would leave it, and it would hide an editable install."""
    for cached in bundle.ROOT.parent.rglob("*-pytest-*.pyc"):
        with suppress(OSError):
            cached.unlink()
