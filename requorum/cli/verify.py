"""`requorum verify`: check a run directory against its seal, a backup against its manifest, or a snapshot."""

import argparse
import os
import re
import shlex
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import cast

from requorum.audit.stdout import show
from requorum.cli import fleet
from requorum.cli.cluster import count_of, load_cluster, location_argument, warn
from requorum.cli.json_output import Document, add_option
from requorum.cli.parser import USAGE_ERROR, Parser, identities_of, path_argument
from requorum.common import invocation
from requorum.common.fetched import locate
from requorum.common.parsing.backup_names import MANIFEST
from requorum.common.parsing.location import Location
lazy from requorum.audit.integrity.verify import Finding, NotARunError, Status, is_backup, verify
lazy from requorum.audit.integrity.verify_text import describe_rows, describe_verification, rows_of
lazy from requorum.audit.progress_display import ProgressDisplay
lazy from requorum.audit.report.account import describe_restore_test
lazy from requorum.audit.report.conclusion import RESTORE_TEST_HEADLINES
lazy from requorum.common.text import visible
lazy from requorum.common.times import age
lazy from requorum.hosts.procedures.backup.restore_test import RestoreTestResult, run_restore_test
lazy from requorum.hosts.procedures.backup.verification import try_restore, verify_backup
lazy from requorum.inventory import Inventory
lazy from requorum.offline.backups.encryption import IdentityError, load_identities
lazy from requorum.offline.salvage.inspection.verification import verify_file
lazy from requorum.plugin import signals
lazy from requorum.plugin.output.layout import labelled

SUMMARY = "check that a run, a backup or a snapshot is intact"
USAGE = "%(prog)s PATH [-i FILE] [options]\n       %(prog)s -i FILE|DIR [options]"
DETAILS = """\
Check a run's journal, files, backups and signature against its seal, a backup
against its manifest, or a snapshot against its checksum. With -i, also start
the data in a sandbox on one of the hosts. The cluster is not changed.
Without PATH, test the cluster's newest backup that way, and write reports."""
EXAMPLES = """\
exit codes:
  0 intact   1 damaged, or wrong digest or signer
  3 unsealed   4 unusable input
  without PATH: 0 passed   1 failed   5 no restore was tested   6 refused

examples:
  requorum verify -i prod.yaml --identity key --keep 12
  requorum verify -i inventories/ --identity key --prometheus verify.prom
  requorum verify reports/prod/20260314T021500Z
  requorum verify reports/prod/20260314T021500Z --allowed-signers signers
  requorum verify backups/prod-20260314T021500Z
  requorum verify snapshot.db
  requorum verify s3://ops/prod-20260314T021500Z --identity key -i prod.yaml
"""


def add_arguments(parser: Parser) -> None:
    add = parser.add_argument
    add(
        "directory",
        metavar="PATH",
        nargs="?",
        type=location_argument,
        help="a run's directory, a snapshot, or a backup, also in S3",
    )
    add("--identity", action="append", metavar="FILE", help="decrypt the backup with this private key")
    parser.add_inventory("test a restore on these hosts (repeatable without PATH)")
    fleet.add_arguments(parser)
    add("--keep", metavar="N", type=count_of("tests"), help="keep the reports of only the newest N restore tests")
    parser.add_options("reports", "reason", "ask-pass", "ask-become-pass")
    add("--allowed-signers", metavar="FILE", type=path_argument, help="require a signature by one of these SSH keys")
    add("--digest", metavar="SHA256", type=_digest, help="require the digest that the run printed")
    add_option(parser)


def run(args: argparse.Namespace) -> int:
    if args.directory is None:
        return _test_newest(args)
    if args.keep or args.reports or args.reason or args.prometheus or args.forks:
        flags = "--keep, --reports, --reason, --prometheus and --forks"
        args.parser.error(f"{flags} apply only to the test of the newest backup. Omit PATH.")
    if fleet.is_fleet(args):
        args.parser.error(
            "A PATH is tested on one cluster. Give one inventory, or omit PATH to test each newest backup."
        )
    if isinstance(args.directory, Path) and not os.path.exists(args.directory):
        try:
            args.directory = locate(args.directory)  # A run's records call a fetched copy `backup/NAME`.
        except OSError as error:
            args.parser.error(f"{error.filename} cannot be read: {error.strerror}.")
    if not isinstance(args.directory, Path) or is_backup(args.directory):
        return _verify_data(args, "backup")
    if os.path.exists(args.directory) and not os.path.isdir(args.directory):
        if _is_evidence(args.directory):
            return _refuse_single_file(args.directory)
        return _verify_data(args, "snapshot")
    if not os.path.exists(args.directory / "journal.jsonl") and any(
        os.path.exists(args.directory / name) for name in ("member", "snap", "wal", "db")
    ):
        inspect = invocation.subcommand(shlex.join(["inspect", str(args.directory.absolute())]))
        sys.stderr.write(
            f"ERROR: {args.directory} looks like etcd's data, not a run or a backup. Check it with:\n  {inspect}\n"
        )
        return Status.UNUSABLE
    if args.inventory or args.identity:
        args.parser.error(f"{args.directory} is not a backup. With -i or --identity, name one: <cluster>-<time>.")
    signers = args.allowed_signers
    if signers and not (os.path.isfile(signers) and os.access(signers, os.R_OK)):
        args.parser.error(f"--allowed-signers: {signers} is not a readable file.")
    try:
        with ProgressDisplay(sys.stdout).running():
            verification = verify(args.directory, digest=args.digest or "", allowed_signers=signers)
    except NotARunError as error:
        sys.stderr.write(f"ERROR: {error}\nTo verify a backup, give its own directory, <cluster>-<time>.\n")
        return Status.UNUSABLE
    args.document.update(
        _describe("run", args.directory, verification.status.name, rows_of(args.directory, verification))
    )
    args.document.update(
        findings=verification.findings,
        digest=verification.digest,
        signer=verification.signer,
        principal=verification.principal,
    )
    show(describe_verification(args.directory, verification))
    return verification.status


def _test_newest(args: argparse.Namespace) -> int:
    if not args.inventory:
        args.parser.error("Name a PATH to verify, or give `-i FILE` to test that cluster's newest backup.")
    if args.digest or args.allowed_signers:
        args.parser.error("--digest and --allowed-signers need the PATH of a run.")
    identities = identities_of(args)
    if fleet.is_fleet(args):
        with suppress(IdentityError):  # Each test that needs the key reports it.
            load_identities(identities)  # A pipe can be read only once, so the children inherit its content.
    task = fleet.Task(
        noun="restore test",
        run=_test_one,
        success="restore-tested",
        unchanged="Nothing was checked.",
        kinds=("hosts", "statefulset"),
        instead="k3s and RKE2 take their own snapshots. Check one with `requorum verify FILE`.",
        columns=("backup age", "keys", "duration"),
        figures=_figures,
    )
    return fleet.run(args, task)


def _figures(document: Document) -> tuple[str, ...]:
    tested = document.get("restore_test")
    if tested is None or tested.age_seconds is None:
        return ()
    return age(max(0, tested.age_seconds)), str(tested.keys), f"{sum(tested.seconds.values()):.1f} s"


def _test_one(args: argparse.Namespace, inventory: Inventory) -> int:
    identities = identities_of(args)
    reports = path_argument(args.reports or "reports")
    signals.install_handlers()
    with ProgressDisplay(sys.stdout).running():
        result = run_restore_test(inventory, identities, reports, args.reason or "", args.keep)
    args.document.update(_describe_test(result), cluster=inventory.cluster)
    _show_test(result)
    return result.ended.exit


def _describe_test(result: RestoreTestResult) -> Document:
    ended = result.ended
    return {
        "class": ended.result,
        "message": "\n".join([ended.answer, *ended.causes]),
        "kind": "restore-test",
        "codes": list(dict.fromkeys(problem.code for problem in result.problems)),
        "next": [ended.next_step] if ended.next_step else [],
        "directory": str(result.directory or ""),
        "restore_test": result.tested,
        "warnings": result.warnings,
    }


def _show_test(result: RestoreTestResult) -> None:
    ended = result.ended
    _, headline = RESTORE_TEST_HEADLINES[ended.result]
    rows = [(name, str(answer)) for name, answer in describe_restore_test(result.tested).items()]
    rows.append((headline, ended.answer))
    rows += [("cause", cause) for cause in ended.causes]
    rows += [("report", str(result.report or "")), ("next", ended.next_step)]
    for warning in result.warnings:
        warn("warning", warning)
    show(visible("\n".join(labelled(label, text) for label, text in rows if text)))


def _is_evidence(file: Path) -> bool:
    """Return whether a file is named like one of those in a run's directory. No snapshot is."""
    return file.suffix in (".html", ".json", ".jsonl", ".sig", ".txt", ".yaml") and file.name != MANIFEST


def _refuse_single_file(file: Path) -> int:
    runs = [parent for parent in file.absolute().parents[:2] if os.path.exists(parent / "journal.jsonl")]
    verify = invocation.subcommand(shlex.join(["verify", str(runs[0]) if runs else "DIRECTORY"]))
    sys.stderr.write(
        f"ERROR: {file} cannot be verified alone. A run's seal covers its whole directory. Check that with:\n  {verify}\n"
    )
    return Status.UNUSABLE


def _verify_data(args: argparse.Namespace, kind: str) -> int:
    if args.digest or args.allowed_signers:
        args.parser.error(f"{args.directory} is a {kind}, which has no seal. Omit --digest and --allowed-signers.")
    identities = identities_of(args)
    instead = "It needs an inventory of hosts, so omit -i and name a backup instead."
    inventory = (
        load_cluster(args, "restore test", "Nothing was checked.", ("hosts",), instead) if args.inventory else None
    )
    if args.inventory and inventory is None:
        return USAGE_ERROR
    began = time.monotonic()
    with ProgressDisplay(sys.stdout).running():
        status, rows = _check_data(args.directory, kind, identities, inventory)
    findings = [Finding(label, "", text) for label, text in rows if label == "mismatch"]
    args.document.update(_describe(kind, args.directory, status.name, rows), findings=findings)
    args.document.update(restored=dict(rows).get("restored", ""), seconds=round(time.monotonic() - began, 1))
    args.document.update(next=[text for label, text in rows if label == "next"])
    show(describe_rows(rows))
    return status


def _check_data(
    location: Location, kind: str, identities: Sequence[Path], inventory: Inventory | None
) -> tuple[Status, list[tuple[str, str]]]:
    if kind == "snapshot" and inventory is None:
        return verify_file(cast(Path, location), identities, None)
    if kind == "snapshot" and inventory:
        return verify_file(cast(Path, location), identities, partial(try_restore, inventory))
    return verify_backup(location, identities, inventory)


def _describe(kind: str, directory: Location, status: str, rows: list[tuple[str, str]]) -> Document:
    return {
        "class": status.lower(),
        "message": rows[-1][1],
        "kind": kind,
        "directory": str(directory.absolute() if isinstance(directory, Path) else directory),
        "unchecked": [text for label, text in rows if label == "error"],
        "warnings": [text for label, text in rows if label == "note"],
    }


def _digest(text: str) -> str:
    digest = text.strip().lower().removeprefix("sha256:")
    if not re.fullmatch("[0-9a-f]{64}", digest):
        raise argparse.ArgumentTypeError(f"expected the 64 hexadecimal digits that the run printed, found {text!r}")
    return digest
