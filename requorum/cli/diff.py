"""`requorum diff`: list the keys in which two local copies of etcd's data differ."""

import argparse
import os
import sys
from contextlib import ExitStack
from itertools import chain

from requorum.audit.stdout import discard, write_bytes
from requorum.cli.json_output import Document, add_option
from requorum.cli.parser import TROUBLE, Parser, identities_of, path_argument
from requorum.cli.reading import PATH_HELP, report_doubts, run_guarded, showing_progress
from requorum.common.parsing.utf8 import escape
lazy from requorum.common.text import plural
lazy from requorum.offline.salvage.reading.difference import KINDS, Group, describe, find_differences
lazy from requorum.offline.salvage.reading.pairing import Side
lazy from requorum.offline.salvage.reading.source import open_source

SUMMARY = "list the keys that differ between two snapshots"
USAGE = "%(prog)s OLD NEW [--prefix PREFIX] [--all] [options]"
DETAILS = """\
List the keys that were added (+), removed (-) or given another value (~),
grouped by prefix. This needs no etcd and no root. It changes nothing and
prints no values."""
EXAMPLES = """\
exit codes:
  0 no key differs   1 keys differ   2 trouble, such as a damaged file

examples:
  requorum diff nightly.db etcd-copy
  requorum diff monday.db tuesday.db --prefix /registry/secrets/ --all
"""


def add_arguments(parser: Parser) -> None:
    parser.usage_error = TROUBLE
    add = parser.add_argument
    add("old", metavar="OLD", type=path_argument, help=PATH_HELP)
    add("new", metavar="NEW", type=path_argument, help="another one")
    add("--prefix", default="", help="compare only the keys that begin with this")
    add("--all", action="store_true", help="list every key, instead of one screen")
    add("--identity", action="append", metavar="FILE", help="decrypt a backup with this private key")
    add_option(parser)


def run(args: argparse.Namespace) -> int:
    try:
        code = run_guarded(lambda: _diff(args), args.document)
    except BrokenPipeError:  # The reader of the warnings has left. Python's own exit code would mean that keys differ.
        discard(sys.stderr)
        return TROUBLE
    return TROUBLE if code is None else code


def _diff(args: argparse.Namespace) -> int:
    prefix = os.fsencode(args.prefix)
    sides = {}
    with showing_progress(), ExitStack() as files:
        for name, path in (("old", args.old), ("new", args.new)):
            sides[name] = Side(files.enter_context(open_source(path, identities_of(args))), prefix)
        groups = find_differences(sides["old"], sides["new"], prefix, keep_all=args.all or args.json)
    heading = []
    for name, side in sides.items():
        report_doubts(side.source, side.keys)
        keys = plural(side.key_count, "key", grouped=True)
        heading.append(f"{name}  {side.source.label}: {keys} at revision {side.wal.committed_revision}")
    lines = chain(heading, describe(groups, show_all=args.all))
    write_bytes(f"{line}\n".encode(sys.stdout.encoding, "backslashreplace") for line in lines)
    is_damaged = any(side.source.damage for side in sides.values())
    if args.json:
        outcome = "damaged" if is_damaged else "different" if groups else "same"
        message = "Keys differ." if groups else "No key differs."
        args.document.update({"class": outcome, "message": message, **_as_json(sides, groups)})
    return TROUBLE if is_damaged else int(bool(groups))


def _as_json(sides: dict[str, Side], groups: list[Group]) -> Document:
    document: Document = {
        name: {
            "path": side.source.label,
            "revision": side.wal.committed_revision,
            "keys": side.key_count,
            "damage": side.source.damage,
            "notes": side.source.notes,
            "uncertain": [escape(key) for key in side.source.list_uncertain(side.keys)],
        }
        for name, side in sides.items()
    }
    document["prefixes"] = [
        {"prefix": escape(group.prefix), **{kind: group.counts[sign] for sign, kind in KINDS.items()}}
        for group in groups
    ]
    for sign, kind in KINDS.items():
        document[kind] = [key for group in groups for key in group.keys[sign]]
    return document
