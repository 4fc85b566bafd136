"""`requorum history`: show the revisions that can be restored, and the largest deletions among them."""

import argparse
import os
import sys
from dataclasses import replace
from pathlib import Path

from requorum.audit.stdout import show
from requorum.cli.cluster import FAILED, REFUSED, count_of, load_cluster, warn
from requorum.cli.json_output import add_option
from requorum.cli.parser import USAGE_ERROR, Parser, identities_of, path_argument
from requorum.cli.salvage import advice_for, refuse
from requorum.common import invocation
from requorum.common.parsing.location import is_url, parse_location
lazy from requorum.audit.progress_display import ProgressDisplay
lazy from requorum.hosts.procedures.restore.salvage.history import read_history
lazy from requorum.inventory import Inventory
lazy from requorum.inventory.statefulset import StatefulSetInventory
lazy from requorum.offline.backups.snapshot_file import SnapshotError
lazy from requorum.offline.salvage.advice import RECOVERY, find_unused_output
lazy from requorum.offline.salvage.choice import choose_history
lazy from requorum.offline.salvage.inputs import describe_unopened, open_inputs
lazy from requorum.plugin import signals
lazy from requorum.plugin.output.history import describe_history, history_fields
lazy from requorum.remote import RemoteError
lazy from requorum.run.history import History, read_local_history
lazy from requorum.statefulset import history

SUMMARY = "find the revision before a deletion; changes nothing"
USAGE = "%(prog)s (-i FILE | PATH...) [--prefix PREFIX] [options]"
DETAILS = """\
Show the revisions that the WALs, databases and snapshots can restore, and
the largest deletions, each with the commands that undo it.
Needs no quorum, changes nothing, and prints no values."""
EXAMPLES = """\
exit codes:
  0 shown   1 failed   2 interrupted   4 wrong input   6 nothing can be shown

examples:
  requorum history -i prod.yaml
  requorum history -i prod.yaml --prefix /registry/secrets/
  requorum history -i prod.yaml --restore snapshot.db
  requorum history etcd-copy nightly.db
"""
_UNCHANGED = "Nothing was changed."
_NOT_SHOWN = f"No history can be shown. {_UNCHANGED}"


def add_arguments(parser: Parser) -> None:
    add = parser.add_argument
    add("paths", nargs="*", metavar="PATH", type=path_argument, help="read these local files instead of a cluster")
    parser.add_inventory()
    add("--prefix", default="", help="count only the keys that begin with this")
    add("--limit", metavar="N", type=count_of("deletions"), default=10, help="show up to N deletions (default: 10)")
    add("--restore", metavar="SNAPSHOT", type=_snapshot, help="begin at this file, HOST:PATH, backup or s3:// URL")
    parser.add_options("identity")
    add("--reports", metavar="DIR", type=path_argument, help="where earlier runs are (default: ./reports)")
    parser.add_options("ask-pass", "ask-become-pass")
    add_option(parser)


def _snapshot(text: str) -> str:
    try:
        return str(parse_location(text) if is_url(text) else path_argument(text))
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _read_cluster(inventory: Inventory, reports: Path, snapshot: str) -> History:
    if isinstance(inventory, StatefulSetInventory):
        return history.read_history(inventory, snapshot, lambda text: warn("note", text))
    return read_history(inventory, reports, snapshot)


def run(args: argparse.Namespace) -> int:
    identities = identities_of(args)
    cluster_options = (args.inventory, args.restore, args.reports, args.ask_pass, args.ask_become_pass)
    if args.paths and any(cluster_options):
        args.parser.error(
            "Paths cannot be combined with -i, --restore, --reports or a password. Give each file as a path."
        )
    if not args.paths and not args.inventory:
        args.parser.error("No inventory was given. Name it with `-i FILE`, or give the paths of etcd's files.")
    instead = "Omit -i, and name a copy of the data or a snapshot instead."
    inventory = load_cluster(args, "history", _UNCHANGED, ("hosts", "statefulset"), instead) if args.inventory else None
    if args.inventory and inventory is None:
        return USAGE_ERROR

    snapshot = str(args.restore or "")
    invocation.remember(replace(invocation.current(), restore=snapshot, identities=tuple(map(str, identities))))
    advice = RECOVERY
    signals.install_handlers()
    try:
        with ProgressDisplay(sys.stderr).running():
            if inventory:
                reports = (args.reports or Path("reports")).absolute()
                history = _read_cluster(inventory.with_identities(identities), reports, snapshot)
            else:
                with open_inputs(args.paths, identities) as inputs:
                    choice = choose_history(inputs, "", None)
                    advice = advice_for(args.paths, find_unused_output(), identities, preferred=choice.preferred)
                    history = read_local_history(choice.inputs, advice)
                    skipped = [*describe_unopened(inputs), *history.skipped, *choice.left_out, *choice.notes]
                    history = replace(history, skipped=skipped)
    except SnapshotError as error:
        refuse(args.document, _NOT_SHOWN, [error.problem])
        return USAGE_ERROR
    except RemoteError as error:
        warn("FAILED", f"The history could not be read. {_UNCHANGED}")
        warn("reason", f"{error.host}: {error.found}")
        warn("next", error.advice)
        return FAILED
    for host in history.unreachable:
        warn("warning", f"The files of {host.name} were not read: {host.reason}", host.advice)
    for text in history.skipped:
        warn("warning", text)
    args.document.update(warnings=list(history.skipped), unreachable=[host.name for host in history.unreachable])
    if not history.reaches:
        refuse(args.document, _NOT_SHOWN, history.problems)
        return REFUSED
    shown = history.reaches, os.fsencode(args.prefix), args.limit, history.repeated, advice
    if args.json:
        args.document.update({"class": "shown", "message": "The history was read.", **history_fields(*shown)})
    show(describe_history(*shown))
    return 0
