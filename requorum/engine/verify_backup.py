"""Whether the copy of a member's data holds what the member has. Reads only."""

from __future__ import annotations

import re
import shlex
from mmap import ACCESS_READ, mmap
from pathlib import PurePosixPath

from requorum.changes.backup import SUMS
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.engine.fetch import fetch_database
from requorum.engine.survey import UnexpectedOutputError
from requorum.etcd.storage.backend import check_all_buckets, keys_at, read_image
from requorum.etcd.storage.errors import DataError
from requorum.remote import temp_directory

_DATABASE = re.compile(r"^\w+  \./member/snap/db$", re.MULTILINE)
_DAMAGE = re.compile(r"integrity check failed|freepages|\bpage\b|invalid database|checksum")
_SEGMENT = re.compile(r"^\w+  \./(.*/)?[0-9a-f]+-[0-9a-f]+\.wal$", re.MULTILINE)


def has_wal(sums: str) -> bool:
    """A segment of a log is among these checksums, in whatever folder `ETCD_WAL_DIR` or a link says.

    They are of regular files: a link that leads out of a copy has none. An old copy beside `member` has a database beside
    its log, and is not the member's.
    """
    owners = {str(PurePosixPath(folder).parent) for folder in _SEGMENT.findall(sums)}
    return any(owner == "member" or f"  ./{owner}/snap/db\n" not in sums for owner in owners)


def has_database(sums: str) -> bool:
    """The same of the database."""
    return bool(_DATABASE.search(sums))


def check_copy_complete(cluster: Cluster, etcd: EtcdMember) -> list[str]:
    """Which of its log and its database a member has, and the copies of this recovery do not; empty where they are whole."""
    facts, place = etcd.surveyed, cluster.backup
    log = place.log(facts) if facts.conf.own_wal_dir else place.data(facts)
    wanted = [(log, has_wal, "log")] if facts.machine.data_has_wal else []
    if cluster.surveyed_revision(etcd):
        wanted.append((place.data(facts), has_database, "database"))
    remote = cluster.run.remotes[etcd.name]
    return [
        f"{copy} on {etcd.name} holds no {what}, and the member has one"
        for copy, held, what in wanted
        if not held(remote.run(f"cat {shlex.quote(f'{copy}/{SUMS}')}", seconds=30).stdout)
    ]


def discard_advice(copy: PurePosixPath) -> str:
    """Return the advice for a finished copy that fails its check: a rerun would find the same copy."""
    path = shlex.quote(str(copy))
    move = f"mv -T {path} {path}.rejected-$(date +%s)"
    return f"Check the disk (dmesg, df -h). Move the copy aside, then rerun to make a new one:\n{move}"


def verified_revision(cluster: Cluster, etcd: EtcdMember, database: PurePosixPath) -> tuple[int, str]:
    """Return the revision of a copied database or a snapshot, and a note if `snapshot status` could not read it.

    The file has been verified by its checksum. If etcd's tool fails without reporting damage, every record is read here
    instead. Raises Unexpected for a damaged file.
    """
    try:
        return etcd.snapshot_revision(str(database)), ""
    except UnexpectedOutputError as error:
        failure = error.found
    advice = (
        f"{discard_advice(database.parents[2] if database.name == 'db' else database.parent)}\n"
        "If the new copy fails too, the member's own database is damaged: move its data aside and use another member."
    )
    if _reports_damage(failure):
        raise UnexpectedOutputError(etcd.name, expected=f"an intact {database}", found=failure, advice=advice)
    try:
        with temp_directory() as folder:
            image = fetch_database(cluster.run.remotes[etcd.name], str(database), folder)
            with image.open("rb") as file, mmap(file.fileno(), 0, access=ACCESS_READ) as content:
                check_all_buckets(content)
                count, revision = len(keys_at(content)), read_image(content).revision
    except (DataError, ValueError) as error:  # ValueError: an empty file cannot be mapped
        raise UnexpectedOutputError(
            etcd.name, expected=f"an intact {database}", found=f"{failure}\n{error}", advice=advice
        ) from None
    reason = failure.strip().partition("\n")[0]
    return revision, f"`snapshot status` failed on {database} ({reason}). Requorum read its {count} keys instead."


def _reports_damage(failure: str) -> bool:
    """Return whether bbolt found a bad page. Leaked pages do not count: old tools report them for any newer database."""
    lines = [line for line in failure.splitlines() if "unreachable unfreed" not in line]
    if "unreachable unfreed" in failure:
        lines = [line for line in lines if "integrity check failed" not in line]
    return any(_DAMAGE.search(line) for line in lines)
