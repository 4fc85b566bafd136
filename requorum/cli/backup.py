"""`requorum backup`: take and verify a backup of a working cluster."""

import argparse
import json
import os
import sys
from pathlib import Path

from requorum.cli import fleet
from requorum.cli.cluster import FAILED, REFUSED, count_of, destination_argument, warn
from requorum.cli.json_output import Document, add_option
from requorum.cli.parser import INTERRUPTED, USAGE_ERROR, Parser, path_argument
from requorum.common import invocation
from requorum.common.parsing.location import S3Url
lazy from requorum.audit.journal.file import JournalError
lazy from requorum.audit.progress_display import ProgressDisplay
lazy from requorum.common.text import plural, size
lazy from requorum.hosts.procedures.backup.procedure import HostJob
lazy from requorum.inventory import Inventory
lazy from requorum.offline.backups.catalog import backups_location
lazy from requorum.offline.backups.encryption import IdentityError, parse_recipients
lazy from requorum.offline.backups.retention import Retention
lazy from requorum.plugin import signals
lazy from requorum.plugin.output.layout import LABEL_WIDTH, labelled
lazy from requorum.remote import LocalDiskFullError, early_login
lazy from requorum.remote.control_lock import LockedError
lazy from requorum.remote.dialler import TIMEOUT_SECONDS
lazy from requorum.run.backup.procedure import NoBackupError, Outcome, take_backup
lazy from requorum.statefulset.backup import StatefulSetJob

SUMMARY = "take and verify a backup of a working cluster"
USAGE = "%(prog)s -i FILE|DIR ... [--to DIR] [--keep N] [options]"
DETAILS = """\
Save a snapshot, any v2 data, and each member's configuration and certificates
on this machine or in S3, and verify them. Needs quorum. Does not restart or
write to etcd. Warnings and errors go to standard error. With any --keep option,
then remove the cluster's backups that none of these options keeps."""
EXAMPLES = """\
exit codes:
  0 saved   1 failed or incomplete   2 interrupted   4 wrong input   6 refused

examples:
  requorum backup -i prod.yaml
  requorum backup -i inventories/ --prometheus backup.prom
  requorum backup -i prod.yaml --to /srv/etcd-backups --keep 14 --keep-monthly 6
  requorum backup -i prod.yaml --to s3://backups/etcd --encrypt-to age1...
"""
_NO_BACKUP = "No backup was made, and none was removed."
_CHOOSE_ENCRYPTION = """\
Add this line below `backup:` in {path}, with the public key that `age-keygen -o key.txt` prints:
  encrypt_to: [age1...]
If everyone who can read the bucket may have those secrets, add this line instead:
  encrypt_to: none"""


def add_arguments(parser: Parser) -> None:
    add = parser.add_argument
    text = "the clusters' inventories, or directories of them"
    add("-i", "--inventory", action="extend", nargs="+", metavar="FILE", type=path_argument, help=text)
    add(
        "--to",
        metavar="DIR",
        type=destination_argument,
        help="a directory or s3://BUCKET/PREFIX (default: backup.to, or ./backups)",
    )
    add(
        "--encrypt-to",
        action="append",
        default=[],
        metavar="RECIPIENT",
        help="encrypt to this age or SSH public key, besides backup.encrypt_to (repeatable)",
    )
    add("--keep", metavar="N", type=count_of("backups"), default=0, help="keep this cluster's newest N backups")
    for rule, periods in (("daily", "days"), ("weekly", "ISO weeks"), ("monthly", "months")):
        text = f"keep the newest backup of each of the last N {periods} that have one, in UTC"
        add(f"--keep-{rule}", metavar="N", type=count_of(periods), default=0, help=text)
    add(
        "--accept-loss-of",
        default="",
        metavar="BACKUP",
        help="record that the cluster is meant to lack this earlier backup's data",
    )
    fleet.add_arguments(parser)
    parser.add_options("ask-pass", "ask-become-pass")
    add_option(parser)


def run(args: argparse.Namespace) -> int:
    if args.accept_loss_of and fleet.is_fleet(args):
        args.parser.error("--accept-loss-of names a backup of one cluster. Give only that cluster's inventory.")
    task = fleet.Task(
        noun="backup",
        run=_run_one,
        success="saved",
        unchanged=_NO_BACKUP,
        kinds=("hosts", "statefulset"),
        instead="k3s and RKE2 take their own, with `etcd-snapshot save`.",
        columns=("keys", "size", "removed"),
        figures=_figures,
    )
    return fleet.run(args, task)


def _figures(document: Document) -> tuple[str, ...]:
    if not (manifest := document.get("manifest")):
        return ()
    stored = sum(file["size"] for file in manifest["files"].values())
    return str(manifest["keys"]), size(stored), str(len(document["removed"]))


def _run_one(args: argparse.Namespace, inventory: Inventory) -> int:
    args.document["cluster"] = inventory.cluster
    if inventory.backup.to_fault and not args.to:
        reason = f"`backup.to` cannot be used. {inventory.backup.to_fault}"
        return _give_up(args.document, USAGE_ERROR, [reason], [f"Correct it in {inventory.path}, or give --to."])
    is_encrypted = bool(args.encrypt_to or inventory.backup.encrypt_to)
    destination = args.to or inventory.backup.to
    if isinstance(destination, S3Url) and not is_encrypted and not inventory.backup.allows_plain_upload:
        reason = f"The backup would go to {destination} unencrypted, with every secret in etcd and any private keys."
        return _give_up(args.document, USAGE_ERROR, [reason], [_CHOOSE_ENCRYPTION.format(path=inventory.path)])
    umask = os.umask(0o077)
    try:
        if inventory.kind == "hosts":  # The logins take about as long as the imports that are still to come.
            early_login.begin([host for host in inventory.etcd.hosts if not host.lost], TIMEOUT_SECONDS)
        return _back_up(inventory, args, args.document)
    finally:
        early_login.abandon_all()
        os.umask(umask)


def _back_up(inventory: Inventory, args: argparse.Namespace, document: Document) -> int:
    location = args.to.absolute() if isinstance(args.to, Path) else args.to or backups_location(inventory.backup.to)
    keep = Retention(args.keep, args.keep_daily, args.keep_weekly, args.keep_monthly)
    signals.install_handlers()
    try:
        recipients = parse_recipients([*args.encrypt_to, *inventory.backup.encrypt_to])
        with ProgressDisplay(sys.stdout).running():
            job = HostJob if inventory.kind == "hosts" else StatefulSetJob
            outcome = take_backup(inventory, location, keep, recipients, job, Path(args.accept_loss_of).name)
    except IdentityError as error:
        return _give_up(document, USAGE_ERROR, [f"The backup cannot be encrypted: {error}."], [error.advice])
    except LocalDiskFullError as error:
        return _give_up(document, FAILED, [f"A temporary file cannot be written: {error.found}."], [error.advice])
    except NoBackupError as error:
        reasons = [f"[{problem.code}] {problem.headline}" for problem in error.problems]
        document["codes"] = list(dict.fromkeys(problem.code for problem in error.problems))
        remedies = list(dict.fromkeys(problem.remedy for problem in error.problems))
        return _give_up(document, REFUSED if error.is_refusal else FAILED, reasons, remedies)
    except LockedError as error:
        return _give_up(document, REFUSED, [str(error)], [error.advice])
    except (OSError, JournalError) as error:
        reason = f"{location} cannot be written: {getattr(error, 'strerror', '') or error}."
        advice = "Check the permissions and free space there and in TMPDIR, or choose another place with --to."
        return _give_up(document, FAILED, [reason], [getattr(error, "advice", advice)])
    except KeyboardInterrupt:
        document["message"] = f"The backup was stopped by {signals.STOP_SIGNALS}. Its unfinished files were removed."
        warn("STOPPED", document["message"])
        return INTERRUPTED
    document.update(_describe(outcome))
    _show(outcome)
    return FAILED if outcome.failures else 0


def _describe(outcome: Outcome) -> Document:
    return {
        "class": "incomplete" if outcome.failures else "saved",
        "message": "\n".join(outcome.failures) or "The backup was saved and verified.",
        "directory": str(outcome.backup.location),
        "manifest": json.loads(outcome.backup.manifest.text()),
        "warnings": [*outcome.warnings, *map(str, outcome.losses)],
        "codes": [problem.code for problem in outcome.losses],
        "removed": [str(path) for path in outcome.pruned.removed],
    }


def _show(outcome: Outcome) -> None:
    manifest = outcome.backup.manifest
    configurations = sum(name.endswith("-config.tar.gz") for name in manifest.contents)
    hosts = configurations + len(manifest.missing)
    contents = [
        f"Revision {manifest.revision} from {manifest.host}",
        plural(manifest.keys, "key"),
        *([plural(manifest.v2_keys or 0, "v2 key")] if manifest.has_v2 else []),
        *([f"configuration of {configurations} of {plural(hosts, 'host')}"] if hosts else []),
        size(sum(file.size for file in manifest.files.values())),
        *([f"encrypted to {plural(len(manifest.recipients), 'recipient')}"] if manifest.is_encrypted else []),
    ]
    print(f"{'SAVED':{LABEL_WIDTH}}{outcome.backup.location}")
    print(labelled("in doubt" if manifest.doubt else "verified", f"{', '.join(contents)}."))
    for need in manifest.needs:
        print(labelled("needs", need))
    if outcome.pruned.removed:
        print(labelled("removed", f"{plural(len(outcome.pruned.removed), 'older backup')}."))
    for path in outcome.pruned.before_restore:
        print(labelled("kept", f"{path.name} has the data from before a restore or a revision bump."))
    if kept := outcome.pruned.with_lost_data:
        print(labelled("kept", f"{plural(len(kept), 'older backup')} with data that the cluster may lack."))
    sys.stdout.flush()
    for warning in outcome.warnings:
        warn("warning", warning)
    for problem in outcome.losses:
        warn("warning", f"[{problem.code}] {problem.summary}")
        warn("next", problem.remedy)
    if outcome.failures:
        warn("FAILED", *outcome.failures)
    if manifest.doubt:
        warn("next", f"To find the cause, run:\n  {invocation.command('checks')}")


def _give_up(document: Document, code: int, reasons: list[str], remedies: list[str]) -> int:
    document.update(message="\n".join([_NO_BACKUP, *reasons]), next=remedies)
    warn("REFUSED" if code == REFUSED else "FAILED", _NO_BACKUP)
    warn("reason", *reasons)
    warn("next", *remedies)
    return code
