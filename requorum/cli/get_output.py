"""Print the keys of `requorum get` in the format that `--write-out` names."""

import argparse
import os
import sys
from collections.abc import Iterator

from requorum.audit.stdout import write_bytes
from requorum.cli.cluster import FAILED, warn
from requorum.cli.parser import USAGE_ERROR
from requorum.common import invocation
from requorum.common.parsing.utf8 import escape, printable
from requorum.offline.salvage.advice import get_command, is_argument
from requorum.offline.salvage.reading.etcdctl_output import for_terminal, write_count, write_json, write_simple
from requorum.offline.salvage.reading.manifests import EncryptedError, NoObjectError, UnknownKindError, make_manifest
from requorum.offline.salvage.reading.selection import Selection

_PUT_BACK = (
    "You can also put it back into its own cluster, but only if the encryption keys have not changed since. "
    "A value that the API server cannot decrypt makes listing its kind fail. Set ENDPOINT to a client URL of etcd, "
    "and export ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY. This prints OK, or does nothing if the key exists:"
)


def print_keys(selection: Selection, args: argparse.Namespace) -> int:
    """Print the keys, and return the exit code. Raises DataError and OSError."""
    terminal = sys.stdout.encoding if sys.stdout.isatty() else ""
    if args.write_out in ("raw", "yaml") and not selection:
        warn("FAILED", f"No such key exists at revision {args.rev or selection.revision}, so nothing was printed.")
        return FAILED
    if args.write_out == "raw":
        return _print_raw(selection, args.limit, terminal)
    if args.write_out == "yaml":
        return _print_manifests(selection, args)

    if args.count_only:
        parts = write_count(selection)
    elif args.write_out == "json":
        parts = write_json(selection, args.limit, with_values=not args.keys_only)
    else:
        parts = write_simple(
            selection.key_values(args.limit),
            with_keys=not args.print_value_only,
            with_values=not args.keys_only,
            as_hex=args.hex,
            terminal=terminal,
        )
    write_bytes(parts)
    return 0


def _print_raw(selection: Selection, limit: int | None, terminal: str) -> int:
    if len(selection) > 1 and limit != 1:
        warn("FAILED", f"`-w raw` prints one value, but {len(selection):,} keys match. List them with `--keys-only`.")
        return USAGE_ERROR
    value = next(selection.key_values()).value
    write_bytes([for_terminal(value, terminal) + b"\n" if terminal else value])
    return 0


def _print_manifests(selection: Selection, args: argparse.Namespace) -> int:
    """Print a YAML document for each object. Of the keys that are left out, the first one for each reason is named."""
    reasons: set[type[Exception]] = set()
    left_out = 0

    def write_documents() -> Iterator[bytes]:
        nonlocal left_out
        separator = ""
        for pair in selection.key_values(args.limit):
            try:
                manifest = make_manifest(pair.value)
            except (EncryptedError, NoObjectError, UnknownKindError) as error:
                left_out += 1
                if type(error) not in reasons:
                    reasons.add(type(error))
                    _explain(error, pair.key, args, is_damaged=bool(selection.source.damage))
                continue
            if manifest.owners:
                owners = printable(", ".join(manifest.owners))
                reason = "because Kubernetes deletes an object whose owners are gone"
                warn("note", f"{escape(pair.key)} was owned by {owners}. Its ownerReferences are left out, {reason}.")
            yield f"{separator}{manifest.text}".encode()
            separator = "---\n"

    write_bytes(write_documents())
    if left_out > len(reasons):
        warn("FAILED", f"In all, {left_out:,} keys were left out.")
    return FAILED if left_out else 0


def _explain(error: Exception, key: bytes, args: argparse.Namespace, *, is_damaged: bool) -> None:
    if isinstance(error, UnknownKindError):
        warn("FAILED", f"{escape(key)} has the kind {printable(str(error))}, whose protobuf Requorum does not decode.")
        warn(
            "next",
            f"Decode it with auger (https://github.com/etcd-io/auger):\n  {_raw_command(key, args)} | auger decode",
        )
    elif isinstance(error, EncryptedError):
        warn("FAILED", f"{escape(key)} is encrypted. Only an API server with the same encryption keys can read it.")
        advice = ["To read it, restore this data in a spare cluster that has those keys."]
        if is_argument(key) and not is_damaged:
            advice += [_PUT_BACK, f"  {_put_back_command(key, args)}"]
        warn("next", "\n".join(advice))
    else:
        warn("FAILED", f"{escape(key)} is not a readable Kubernetes object.")
        warn("next", f"This prints its exact bytes:\n  {_raw_command(key, args)}")


def _raw_command(key: bytes, args: argparse.Namespace) -> str:
    options = ["-w", "raw", *(f"--identity={path}" for path in args.identity or ())]
    if args.rev:
        options += ["--rev", str(args.rev)]
    return get_command(args.path, key, options)


def _put_back_command(key: bytes, args: argparse.Namespace) -> str:
    etcdctl = 'ETCDCTL_API=3 etcdctl --endpoints="${ENDPOINT:?}"'
    name = invocation.join(["--", os.fsdecode(key)])
    is_missing = f'existing=$({etcdctl} get --keys-only {name}) && test -z "$existing"'
    return f"{is_missing} && {_raw_command(key, args)} | {etcdctl} put {name}"
