"""`requorum get`: print keys from local files of etcd, as `etcdctl get` would."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from typing import TYPE_CHECKING

from requorum.audit.stdout import write_bytes
from requorum.cli.cluster import FAILED, warn
from requorum.cli.parser import USAGE_ERROR, Parser, identities_of, path_argument
from requorum.cli.reading import PATH_HELP, report_doubts, run_guarded, showing_progress

if TYPE_CHECKING:
    from requorum.salvage.reading.selection import Selection

SUMMARY = "print keys from a data directory or a snapshot"
USAGE = "%(prog)s PATH KEY [--prefix] [--rev N] [options]"
DETAILS = """\
Print keys and values from etcd's files, as `etcdctl get` would. This needs
no etcd and no root, and changes nothing. Standard error says what is damaged,
uncertain or left out. Put `--` before a key that begins with a dash."""
EXAMPLES = """\
exit codes:
  0 read   1 damaged or no such revision   2 interrupted   4 wrong input

examples:
  requorum get snapshot.db /registry/secrets/ --prefix --keys-only
  requorum get snapshot.db /app/config --rev 61 --print-value-only
  requorum get etcd-0.tar.gz "" --prefix -w json
"""


def add_arguments(parser: Parser) -> None:
    add = parser.add_argument
    add("path", metavar="PATH", type=path_argument, help=PATH_HELP)
    add("key", metavar="KEY", help="the key, or with --prefix its beginning")
    add("--prefix", action="store_true", help="get all keys that begin with KEY")
    add("--rev", metavar="N", type=int, default=0, help="read at this revision (default: the newest)")
    only = parser.add_mutually_exclusive_group().add_argument
    only("--keys-only", action="store_true", help="leave out the values")
    only("--count-only", action="store_true", help="only count the keys; needs `-w fields`")
    add("--print-value-only", action="store_true", help="leave out the keys")
    formats = ("simple", "json", "fields")
    add("-w", "--write-out", metavar="FORMAT", choices=formats, default="simple", help="simple, json or fields")
    add("--identity", action="append", metavar="FILE", help="decrypt a backup with this private key")


def run(args: argparse.Namespace) -> int:
    args.key = "--" if args.key == [] else args.key  # Older versions of argparse drop a second `--` too.
    if not args.key and not args.prefix:
        args.parser.error("The key is empty. To get all keys, add --prefix.")
    if args.count_only and args.write_out != "fields":
        args.parser.error("--count-only is only for `--write-out=fields`, as in etcdctl.")
    if args.write_out == "fields" and not args.count_only:
        args.parser.error("`--write-out=fields` is only for --count-only. Use `-w json` to see the fields of keys.")
    if args.print_value_only and args.write_out != "simple":
        args.parser.error("--print-value-only is only for `--write-out=simple`.")
    if (code := run_guarded(lambda: _get(args), args.document)) is not None:
        return code
    return USAGE_ERROR if args.document["class"] == "unusable" else FAILED


def _get(args: argparse.Namespace) -> int:
    from requorum.salvage.reading.selection import Selection
    from requorum.salvage.reading.source import open_source

    with ExitStack() as files:
        with showing_progress():
            source = files.enter_context(open_source(args.path, identities_of(args)))
            found = Selection(source, os.fsencode(args.key), is_prefix=args.prefix, at=args.rev)
        report_doubts(found)
        if args.rev > found.revision or 0 < args.rev < found.compacted:
            _refuse_revision(found, args.rev)
            return FAILED
        if not found and found.last_seen:
            subject = "No key has this prefix" if args.prefix else "The key does not exist"
            at = args.rev if args.rev > 0 else found.revision
            warn("note", f"{subject} at revision {at}, but the history has it. Ask for `--rev {found.last_seen}`.")
        write_bytes(_format(found, args))
    return FAILED if source.damage else 0


def _refuse_revision(found: Selection, revision: int) -> None:
    """Print etcd's error, and which revisions can be read."""
    if found.source.is_rescued:
        warn("FAILED", f"A rescue has only the last value of each key, at revision {found.revision}. Omit `--rev`.")
        return
    fault = "is a future revision" if revision > found.revision else "has been compacted"
    sys.stderr.write(f"Error: etcdserver: mvcc: required revision {fault}\n")
    warn("note", f"The copy that was read has the revisions {max(1, found.compacted)} to {found.revision}.")


def _format(found: Selection, args: argparse.Namespace) -> Iterator[bytes]:
    from requorum.salvage.reading.etcdctl_output import write_count, write_json, write_simple

    if args.count_only:
        return write_count(found)
    if args.write_out == "json":
        return write_json(found, with_values=not args.keys_only)
    terminal = sys.stdout.encoding if sys.stdout.isatty() else ""
    return write_simple(found, with_keys=not args.print_value_only, with_values=not args.keys_only, terminal=terminal)
