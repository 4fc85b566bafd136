"""What the subcommands share that connect to one cluster without pytest."""

import argparse
import sys
from collections.abc import Callable, Collection

from requorum.cli.parser import path_argument
from requorum.common import invocation
from requorum.common.parsing.location import Location, describe_mistaken_remote, is_url, parse_location
from requorum.common.request import Request
lazy from requorum.common.text import visible
lazy from requorum.inventory import Inventory, InventoryError, find_misplaced, load
lazy from requorum.plugin.output.layout import labelled, sentence
lazy from requorum.remote import credentials
lazy from requorum.remote.etcd_login import collect_passwords
lazy from requorum.remote.prepare import prepare_logins

FAILED, REFUSED = 1, 6


def load_cluster(
    args: argparse.Namespace, noun: str, unchanged: str, kinds: Collection[str], instead: str
) -> Inventory | None:
    """Load the inventory and ask for passwords. If that fails, print the error and `unchanged`, and return None.

    `instead` says what to do with an inventory that is of none of these kinds.
    """
    require_inventory(args)
    if len(args.inventory) > 1:
        args.parser.error(f"A {noun} is of one cluster. Run the command once for each inventory.")
    remember_request(args)
    try:
        credentials.collect(ask_pass=args.ask_pass, ask_become_pass=args.ask_become_pass)
        inventory = load(args.inventory[0])
        for warning in inventory.warnings:
            warn("warning", warning)
        if inventory.kind not in kinds:
            args.parser.error(f"A {noun} with -i does not apply to this kind of cluster. {instead}")
        if problems := find_misplaced(inventory):
            raise InventoryError(problems)
        collect_passwords([inventory.etcd.auth])
        prepare_logins([host for host in inventory.etcd.hosts if not host.lost])
    except (InventoryError, credentials.CredentialsError) as error:
        sys.stderr.write(f"ERROR: {error}\n{unchanged}\n")
        return None
    return inventory


def require_inventory(args: argparse.Namespace) -> None:
    if not args.inventory:
        args.parser.error("No inventory was given. Name it with `-i FILE`.\n       To write one, run `requorum init`.")


def remember_request(args: argparse.Namespace) -> None:
    """Base the advised commands on the first inventory and the options for its logins."""
    request = Request(
        inventory=str(args.inventory[0]),
        reports=str(getattr(args, "reports", None) or ""),
        ask_pass=args.ask_pass,
        ask_become_pass=args.ask_become_pass,
        typed=invocation.current().typed,
    )
    invocation.remember(request)


def warn(label: str, *messages: str) -> None:
    """Print labelled sentences to standard error."""
    sys.stderr.write(visible(labelled(label, *map(sentence, messages))) + "\n")


def location_argument(text: str) -> Location:
    """Parse a path or an `s3://` URL, for argparse."""
    if text.startswith("s3:") and not is_url(text):
        raise argparse.ArgumentTypeError("a slash is missing; write s3://BUCKET/PREFIX")
    try:
        return parse_location(text) if is_url(text) else path_argument(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def destination_argument(text: str) -> Location:
    """Parse the place at which backups are stored, for argparse."""
    location = location_argument(text)
    if fault := describe_mistaken_remote(text):
        raise argparse.ArgumentTypeError(fault)
    return location


def count_of(things: str) -> Callable[[str], int]:
    """Return the type of an option whose value is a positive number of `things`."""

    def count(text: str) -> int:
        if not (text.isascii() and text.isdecimal() and len(text) < 10 and int(text) > 0):
            raise argparse.ArgumentTypeError(f"expected a number of {things}, at least 1, found {text!r}")
        return int(text)

    return count
