"""`requorum extract`: write one verified, decrypted file of a backup to standard output."""

import argparse
import os
import shutil
import sys
from pathlib import Path
lazy import tarfile

from requorum.cli.cluster import FAILED, warn
from requorum.cli.parser import Parser
from requorum.common.host_names import expand_host
from requorum.common.parsing.backup_names import ENCRYPTED, MANIFEST, SNAPSHOT
from requorum.common.parsing.identity import parse_identity_paths
from requorum.common.parsing.location import parse_location
lazy from requorum.hosts.procedures.restore.configuration import write_for_host
lazy from requorum.offline.backups.catalog import open_folder
lazy from requorum.offline.backups.format import Backup, SavedFile, config_archive
lazy from requorum.offline.backups.plain_copy import copy_from_backup, load_backup, reading
lazy from requorum.offline.backups.snapshot_file import SnapshotError
lazy from requorum.remote import LocalDiskFullError, temp_directory

SUMMARY = "read a file or a host's configuration from a backup"
USAGE = "%(prog)s BACKUP (--file NAME | --config HOST) [--identity FILE]"
DETAILS = """\
Write one file of a backup to standard output, after decrypting it and
comparing it with the manifest. Contacts no etcd host."""
EXAMPLES = """\
exit codes:
  0 written   1 failed   2 interrupted   4 wrong input

examples:
  requorum extract backups/prod-20260301T020000Z --file v2.tar.gz
  requorum extract s3://ops/prod-20260301T020000Z --config etcd-0 --identity key
"""


def add_arguments(parser: Parser) -> None:
    parser.add_argument("backup", metavar="BACKUP", help="the backup's directory or s3:// URL")
    what = parser.add_mutually_exclusive_group(required=True)
    what.add_argument("--file", metavar="NAME", help="this file, such as snapshot.db")
    what.add_argument("--config", metavar="HOST", help="this host's files, as a tar archive to unpack in /")
    parser.add_argument("--identity", action="append", metavar="FILE", help="decrypt the backup with this private key")


def run(args: argparse.Namespace) -> int:
    try:
        location, identities = parse_location(args.backup), parse_identity_paths(args.identity)
    except ValueError as error:
        args.parser.error(str(error))
    if isinstance(location, Path) and not os.path.lexists(location) and os.access(location.parent, os.X_OK):
        args.parser.error(f"{args.backup!r} does not exist.")
    if sys.stdout.isatty():
        args.parser.error("The output is binary and may contain keys. Redirect it to a file or a pipe.")
    try:
        with reading(location):
            folder = open_folder(location)
            is_file = isinstance(location, Path) and os.path.isfile(location)
            if is_file or not any(name.startswith((MANIFEST, SNAPSHOT)) for name in folder.names()):
                args.parser.error(
                    f"{args.backup!r} is not a directory from `requorum backup`. "
                    "To read a snapshot, a data directory or an archive, use `requorum inspect` or `requorum salvage`."
                )
        return _extract(args, load_backup(folder), identities)
    except SnapshotError as error:
        return _fail(f"[{error.problem.code}] {error.problem.summary}", error.problem.remedy)
    except LocalDiskFullError as error:
        return _fail(error.found, error.advice)


def _extract(args: argparse.Namespace, backup: Backup, identities: tuple[Path, ...]) -> int:
    contents = backup.manifest.contents
    if args.file is None:
        suffix = config_archive("")
        hosts = [name.removesuffix(suffix) for name in contents if name.endswith(suffix)]
        name = config_archive(expand_host(args.config, hosts))
    else:
        name = args.file.removesuffix(ENCRYPTED)
    if name not in contents:
        return _fail(f"{backup.location} has no {name}.", f"Choose one of its files: {', '.join(contents)}.")
    with temp_directory() as temporary:
        copy_from_backup(backup, name, copy := temporary / "plain", identities)
        if SavedFile.of(copy) != contents[name]:
            return _fail(f"{name} does not have the SHA-256 that the manifest lists.", "Use another backup.")
        try:
            with open(sys.stdout.fileno(), "wb", closefd=False) as output, copy.open("rb") as file:
                if args.config:
                    write_for_host(copy, output)
                else:
                    shutil.copyfileobj(file, output)
        except tarfile.TarError as error:
            return _fail(f"{name} cannot be unpacked: {error}.", "Use another backup.")
        except OSError as error:
            return _fail(f"The output cannot be written: {error.strerror}.", "Check where it goes, and try again.")
    return 0


def _fail(reason: str, advice: str) -> int:
    warn("FAILED", "The file was not extracted. The backup is unchanged.")
    warn("reason", reason)
    warn("next", advice)
    return FAILED
