"""Read how much of a member's database is live data, and how far it is compacted. This changes nothing."""

import base64
from collections.abc import Iterable, Iterator
from contextlib import suppress

from requorum.common.shell import sh
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.usage import Usage, estimate_usage
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.shell import CTL
from requorum.hosts.facts.state.key_pages import PAGES, encode_bounds
from requorum.hosts.operations.backup import BackupPaths
from requorum.hosts.storage.member_data import fetch_database, fetched_store
from requorum.hosts.survey.comparisons.hashes import page_bounds
from requorum.offline.backups.database_file import inspect_database
from requorum.remote import Remote, RemoteError, harmless, temp_directory
from requorum.remote.probes.database import read_busy_database
from requorum.remote.watch import watch_read

SIZES_COMMAND = f"""#: list the size of every key
{CTL}{PAGES}set -o pipefail
export LC_ALL=C
PATIENCE=60s
pages 0 | tr '{{' '\\n' |
  awk -F'"' '$2 == "key" {{ print substr($4, 1, 88), int((length($4) + ($12 == "value" ? length($14) : 0)) * 3 / 4) }}'"""
"""Prints the start of each key in base64, and the size of the key and its value. It reads the bounds of the pages."""

_RECORD_OVERHEAD = 14
"""The typical size of a record's revisions, version and field headers."""


def measure_usage(remote: Remote, facts: HostFacts) -> Usage:
    """Measure the live data. A healthy member lists it. Otherwise, or if that fails, the database is fetched.

    Pages of binary keys need transactions, which etcd refuses at the quota before 3.4.20 and in 3.5.0 to 3.5.6.

    Raises DataError, OSError, RemoteError or ValueError.
    """
    if facts.api.is_healthy:
        with suppress(RemoteError):
            return _list_usage(remote, facts)
    with fetched_store(remote, f"{facts.conf.snap_dir}/db") as store:
        return estimate_usage(store.sizes())


def measure_backup(remote: Remote, backup: BackupPaths) -> Usage:
    """Measure a recovery's first backup on a host. It has the history even if an interrupted run has compacted that.

    Raises DataError, OSError or RemoteError.
    """
    copies = sh(t"{backup.directory}/etcd-*{backup.recovery}")
    listing = remote.run(f"ls -dtr -- {copies}/snapshot.db {copies}/member/snap/db 2> /dev/null", seconds=60)
    oldest = listing.stdout.partition("\n")[0]
    if not oldest:
        raise DataError(f"{backup.directory} has no database of this recovery.")
    with temp_directory() as directory, fetch_database(remote, oldest, directory).open("rb") as file:
        database = inspect_database(file, is_member=oldest.endswith("/db"))
    if database.usage is None:
        raise DataError(database.damage)
    return database.usage


def _list_usage(remote: Remote, facts: HostFacts) -> Usage:
    bounds, script = encode_bounds(page_bounds(remote, facts)), watch_read("Measure the keys", 0, SIZES_COMMAND)
    with temp_directory() as directory:
        remote.fetch(script, directory / "sizes", seconds=120, stdin=bounds)
        with (directory / "sizes").open("rb") as listing:
            return estimate_usage(parse_sizes(listing))


def parse_sizes(lines: Iterable[bytes]) -> Iterator[tuple[bytes, int]]:
    """Parse the output of `SIZES_COMMAND`. Raises ValueError if it is malformed."""
    for key, size in map(bytes.split, lines):
        yield base64.b64decode(key), int(size) + _RECORD_OVERHEAD


def has_started_since_edit(remote: Remote, facts: HostFacts) -> bool:
    """Return whether the running etcd is known to have read the present version of its settings file."""
    if len(facts.processes) != 1:
        return False
    booted = "$(awk '/^btime/ {print $2}' /proc/stat)"
    started = f"$(({booted} + {facts.processes[0].started} / $(getconf CLK_TCK)))"
    # Both parts of the start time are rounded down.
    script = sh(t'[ "$(stat -L -c %Y {facts.conf.path})" -le $(({started:raw} + 1)) ]')
    with suppress(RemoteError):
        return remote.run(harmless(script)).exit == 0
    return False


def read_compact_revision(remote: Remote, facts: HostFacts) -> int | None:
    """Return the revision of the last compaction; 0 if there was none, and None if the database cannot be read."""
    if facts.data is not None:
        return facts.data.db.compact_revision if facts.data.db else None
    with suppress(DataError, RemoteError):
        return read_busy_database(remote, facts.conf.snap_dir).compact_revision
    return None
