"""Establish that a host has no etcd data, although its settings are unknown. Changes nothing.

Invariant: a host counts as emptied only after a complete search. Data that cannot be read, or that may be on a disk
which is not mounted, is not absent.
"""

import posixpath
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import PurePosixPath

from requorum.common.parsing.backup_names import is_data_copy
from requorum.common.shell import sh, shell_script
from requorum.etcd.storage.backend import read_db
from requorum.etcd.storage.errors import DataError
from requorum.hosts.facts.machine.nearby_data import SECONDS
from requorum.hosts.storage.member_data import read_data
from requorum.remote import Remote, harmless
from requorum.remote.probes.database import read_database


@dataclass(frozen=True)
class DataSearch:
    data: tuple[str, ...] = ()
    """The directories that have, or may have, a member's writes."""
    hidden: tuple[str, ...] = ()
    """The unmounted file systems and dangling links that may hide data."""
    is_complete: bool = True
    has_blank_member: bool = False
    """etcd has been started without data, so its launcher may be restarting it."""

    @property
    def doubt(self) -> str:
        """Why the host does not count as emptied, as a sentence; empty if it does."""
        if self.data:
            return f"There is etcd data in {', '.join(self.data)}."
        if self.hidden:
            return f"Data may be on a disk that is not mounted ({', '.join(self.hidden)})."
        return "" if self.is_complete else f"The search for its data did not finish within {SECONDS} s."

    @property
    def data_dir(self) -> str:
        """The data directory of the only data that was found; otherwise empty. etcd must not run on a backup."""
        is_clear = len(self.data) == 1 and self.data[0].endswith("/member") and not is_data_copy(self.data[0])
        return posixpath.dirname(self.data[0]) if is_clear else ""


def search_data(
    remote: Remote, data_dir: str = "", wal_dir: str = "", foreign: Collection[str] = (), likely: Collection[str] = ()
) -> DataSearch:
    """Search the surroundings of these directories, or the whole host if the first is unknown. Raises RemoteError.

    `foreign` has the data directories of other applications' etcd, which do not count. A search of the whole host
    begins with the `likely` directories, because it may run out of time.
    """
    known = [path for path in (data_dir, wal_dir) if path]
    roots = [*known, posixpath.dirname(data_dir)] if data_dir else [*likely, "/"]
    calls = sh(t"find_data {SECONDS:raw} {roots:words}\nfind_unmounted\n")
    script = f"#: search for etcd's data\n{shell_script('hosts/survey/discovery/search.sh')}{calls}"
    answers: dict[str, list[str]] = {}
    for line in remote.run(harmless(script), seconds=SECONDS + 20).stdout.splitlines():
        topic, _, value = line.partition("=")
        answers.setdefault(topic, []).append(value)

    hidden = []
    for place in (*answers.get("unmounted", ()), *answers.get("dangling", ())):
        is_above = any(PurePosixPath(path, "member/wal").is_relative_to(place) for path in known)
        if is_above or not data_dir:
            hidden.append(place)
    folders = {posixpath.dirname(path) for path in answers.get("file", ())}
    member_dirs = {folder.removesuffix("/snap").removesuffix("/wal") for folder in folders}
    members = sorted(
        member_dirs - {posixpath.join(directory, "member") for directory in foreign if directory != data_dir}
    )
    data = tuple(member for member in members if not _is_blank(remote, member, folders))
    return DataSearch(data, tuple(dict.fromkeys(hidden)), "searched" in answers, len(data) < len(members))


def _is_blank(remote: Remote, member: str, folders: set[str]) -> bool:
    """Return whether a directory has only what etcd writes when it starts without data."""
    snap = f"{member}/snap"
    wal = f"{member}/wal"
    if snap not in folders:
        return False
    try:
        database = read_database(remote, snap, read_db())
        if wal not in folders:
            return database.revision <= 1
        data = read_data(remote, wal, snap, database)
    except DataError:
        return False
    return not data.error and data.unwritten
