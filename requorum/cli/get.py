"""`requorum get`: print keys from local files of etcd, as `etcdctl get` would."""

import argparse
import os
import sys
from collections.abc import Collection, Sequence
from contextlib import ExitStack

from requorum.cli.cluster import FAILED, warn
from requorum.cli.parser import USAGE_ERROR, Parser, identities_of, path_argument
from requorum.cli.reading import PATH_HELP, report_doubts, run_guarded, showing_progress
from requorum.common.parsing.utf8 import escape
from requorum.etcd.config.values import FALSE_SPELLINGS, is_true
lazy from requorum.cli.get_output import print_keys
lazy from requorum.common.text import abridge
lazy from requorum.etcd.storage.mvcc import KeyRange
lazy from requorum.offline.salvage.reading.past import Past
lazy from requorum.offline.salvage.reading.selection import Selection
lazy from requorum.offline.salvage.reading.source import open_source
lazy from requorum.offline.salvage.reading.wal_changes import WalChanges

SUMMARY = "print keys from a data directory or a snapshot"
USAGE = "%(prog)s PATH KEY [RANGE_END] [--prefix] [--rev N] [options]"
DETAILS = """\
Print keys and values from etcd's files, as `etcdctl get` would. This needs
no etcd and no root, and changes nothing. Standard error says what is damaged,
uncertain or left out. Put `--` before a key that begins with a dash."""
EXAMPLES = """\
exit codes:
  0 read   1 damaged, or no such revision   2 interrupted   4 wrong input
  A missing key gives 0, as with etcdctl, but 1 with `-w raw` or `-w yaml`.

examples:
  requorum get snapshot.db /registry/secrets/ --prefix --keys-only
  requorum get snapshot.db /app/config --rev 61 --print-value-only
  requorum get etcd-0.tar.gz "" --prefix -w json
  requorum get snapshot.db /registry/secrets/shop/login -w yaml
"""
_NAMED_KEYS = 10
_SWITCHES = ("--prefix", "--from-key", "--keys-only", "--count-only", "--print-value-only", "--hex")


def add_arguments(parser: Parser) -> None:
    add = parser.add_argument
    add("path", metavar="PATH", type=path_argument, help=PATH_HELP)
    add("key", metavar="KEY", help="the key, or with --prefix its beginning")
    add("range_end", metavar="RANGE_END", nargs="?", default="", help="get the keys from KEY up to, but without, this")
    extent = parser.add_mutually_exclusive_group().add_argument
    extent("--prefix", action="store_true", help="get all keys that begin with KEY")
    extent("--from-key", action="store_true", help="get KEY and all keys after it")
    add("--limit", metavar="N", type=int, default=0, help="print at most N keys")
    add("--rev", metavar="N", type=int, default=0, help="read at this revision (default: the newest)")
    only = parser.add_mutually_exclusive_group().add_argument
    only("--keys-only", action="store_true", help="leave out the values")
    only("--count-only", action="store_true", help="only count the keys; needs `-w fields`")
    add("--print-value-only", action="store_true", help="leave out the keys")
    add("--hex", action="store_true", help="print keys and values as hexadecimal escapes")
    add(
        "-w",
        "--write-out",
        metavar="FORMAT",
        choices=("simple", "json", "fields", "yaml", "raw"),
        default="simple",
        help="simple, json, fields, yaml (Kubernetes objects) or raw (the bytes of one value)",
    )
    add("--identity", action="append", metavar="FILE", help="decrypt a backup with this private key")


def resolve_switches(words: list[str]) -> list[str]:
    """Return the command line with etcdctl's forms `--prefix=true` and `--prefix=false` rewritten for argparse."""
    end = words.index("--") if "--" in words else len(words)
    resolved: list[str] = []
    for word in words[:end]:
        flag, _, value = word.partition("=")
        if flag in _SWITCHES and is_true(value):
            resolved.append(flag)
        elif flag in _SWITCHES and value in FALSE_SPELLINGS:
            resolved = [earlier for earlier in resolved if earlier != flag]
        else:
            resolved.append(word)
    return resolved + words[end:]


def run(args: argparse.Namespace) -> int:
    args.key = "--" if args.key == [] else args.key  # Older versions of argparse drop a second `--` too.
    _require_valid_options(args)
    args.rev = max(0, args.rev)
    args.limit = min(args.limit, sys.maxsize) if args.limit > 0 else None
    if (code := run_guarded(lambda: _get(args), args.document)) is not None:
        return code
    return USAGE_ERROR if args.document["class"] == "unusable" else FAILED


def _require_valid_options(args: argparse.Namespace) -> None:
    if args.range_end and (args.prefix or args.from_key):
        args.parser.error("RANGE_END cannot be combined with --prefix or --from-key.")
    if args.write_out in ("yaml", "raw") and (args.keys_only or args.hex):
        args.parser.error(f"`--write-out={args.write_out}` cannot be combined with --keys-only or --hex.")
    if not (args.key or args.prefix or args.from_key):
        args.parser.error("The key is empty. To get all keys, add --prefix.")
    if args.count_only and args.write_out != "fields":
        args.parser.error("--count-only is only for `--write-out=fields`, as in etcdctl.")
    if args.write_out == "fields" and not args.count_only:
        args.parser.error("`--write-out=fields` is only for --count-only. Use `-w json` to see the fields of keys.")
    if args.print_value_only and args.write_out != "simple":
        args.parser.error("--print-value-only is only for `--write-out=simple`.")


def _range_of(args: argparse.Namespace) -> KeyRange:
    key = os.fsencode(args.key)
    if args.prefix:
        return KeyRange.of_prefix(key)
    if args.from_key:
        return KeyRange(key or b"\0", b"\0")
    return KeyRange(key, os.fsencode(args.range_end or ""))


def _get(args: argparse.Namespace) -> int:
    keys = _range_of(args)
    with ExitStack() as files:
        with showing_progress():
            source = files.enter_context(open_source(args.path, identities_of(args)))
            newest = Selection(source, keys, args.rev)
            past = Past(newest, files)
            selection = past.select(args.rev) if args.rev and not newest.has_revision(args.rev) else newest
            last_seen = past.find_last_seen() if selection is not None and not selection else 0
        if selection is None:
            report_doubts(source, keys)
            _refuse_revision(args.rev, past.list_ranges(), is_rescued=source.is_rescued)
            return FAILED

        report_doubts(selection.source, keys)
        if not args.rev:
            _report_left_out(selection.wal)
        if last_seen:
            subject = "None of these keys exists" if keys.end else "The key does not exist"
            at = args.rev or selection.revision
            warn("note", f"{subject} at revision {at}. The history has a value, so ask for `--rev {last_seen}`.")
            if keys.end:
                warn("note", "Some keys may have been deleted earlier. `requorum history` lists the deletions.")
        code = print_keys(selection, args)
    return FAILED if source.damage else code


def _report_left_out(wal: WalChanges) -> None:
    """Name the requested keys that have a later write than the output shows, and say how to include it."""
    if wal.uncommitted:
        advice = f"To include those writes, add `--rev {max(wal.uncommitted.values())}`."
        warn("note", f"Writes that were left out change these keys:\n{_list_keys(wal.uncommitted)}\n{advice}")
    if wal.unapplied:
        advice = "Only etcd can apply those writes. To include them, start or recover the cluster, and ask it."
        warn("note", f"Writes that were left out may change these keys:\n{_list_keys(wal.unapplied)}\n{advice}")


def _list_keys(keys: Collection[bytes]) -> str:
    names = [escape(key) for key in sorted(keys)]
    return "\n".join(f"  {line}" for line in abridge(names, _NAMED_KEYS, grouped=True))


def _refuse_revision(revision: int, readable: Sequence[range], *, is_rescued: bool) -> None:
    """Print etcd's error, and which revisions can be read."""
    if is_rescued:
        warn("FAILED", "No intact data has that revision, and a rescue has only the last value of each key.")
    else:
        fault = "is a future revision" if revision >= readable[-1].stop else "has been compacted"
        sys.stderr.write(f"Error: etcdserver: mvcc: required revision {fault}\n")
    ranges = " and ".join(f"{part[0]} to {part[-1]}" for part in readable)
    warn("note", f"The revisions {ranges} can be read.")
