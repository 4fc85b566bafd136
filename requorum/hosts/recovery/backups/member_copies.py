"""Verify that the backup of a member's data is complete and readable. Changes nothing."""

import re
from pathlib import PurePosixPath

from requorum.common.decisions import Decisions
from requorum.common.parsing.backup_names import SUMS
from requorum.common.problems import Evidence, Problem
from requorum.common.shell import sh
from requorum.common.wording import rerun_with
from requorum.etcd.storage.errors import DataError
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember, discard_advice
from requorum.hosts.storage.member_data import verify_database
from requorum.remote import UnexpectedOutputError, harmless

_DATABASE = re.compile(r"^\w+  \./member/snap/db$", re.MULTILINE)
_DAMAGE = re.compile(r"integrity check failed|freepages|\bpage\b|invalid database|checksum")
_SEGMENT = re.compile(r"^\w+  \./(.*/)?[0-9a-f]+-[0-9a-f]+\.wal$", re.MULTILINE)


def has_wal(sums: str) -> bool:
    """Return whether a checksum file lists a WAL segment of the member, in any directory (`wal-dir` or a symlink may move it).

    Only regular files have checksums, so a symlink that leaves the copy does not count. A WAL with a database next to it,
    outside `member`, belongs to an old copy and does not count either.
    """
    parents = {str(PurePosixPath(directory).parent) for directory in _SEGMENT.findall(sums)}
    return any(parent == "member" or f"  ./{parent}/snap/db\n" not in sums for parent in parents)


def has_database(sums: str) -> bool:
    return bool(_DATABASE.search(sums))


def check_copy_complete(cluster: Cluster, etcd: EtcdMember) -> list[Problem]:
    """Return a problem if the member has a WAL or a database that is missing from this recovery's backup."""
    facts, paths = etcd.surveyed, cluster.backup
    wal_copy = paths.wal(facts) if facts.conf.own_wal_dir else paths.data(facts)
    required = [(wal_copy, has_wal, "WAL")] if facts.machine.data_has_wal else []
    if cluster.surveyed_revision(etcd) or facts.db_only_revision:
        required.append((paths.data(facts), has_database, "database"))
    remote, copies = cluster.run.remotes[etcd.name], dict.fromkeys(copy for copy, _, _ in required)
    sums = {copy: remote.run(harmless(sh(t"cat {f'{copy}/{SUMS}'}")), seconds=30).stdout for copy in copies}
    return [
        Problem(
            "backup-incomplete",
            etcd.name,
            f"The backup {copy} contains no {part}, although the member has one.",
            f"If part of the data is on a disk that is not mounted, mount it.\n{discard_advice(copy)}",
        )
        for copy, is_listed, part in required
        if not is_listed(sums[copy])
    ]


def verified_revision(cluster: Cluster, etcd: EtcdMember, database: PurePosixPath) -> tuple[int, str]:
    """Return the revision of a copied database or a snapshot, and a note if `snapshot status` could not read it.

    The file has been verified by its checksum. If etcd's tool fails without reporting damage, Requorum reads every
    record instead. Raises UnexpectedOutputError for a damaged file.
    """
    try:
        return etcd.snapshot_revision(str(database)), ""
    except UnexpectedOutputError as error:
        failure = error.found
    advice = discard_advice(database.parents[2] if database.name == "db" else database.parent)
    replacement = Decisions(replace=(etcd.name,))
    damage = Problem("data-damaged", etcd.name, failure, advice, evidence=Evidence.DAMAGED_DATA)
    advice = damage.offering(
        replacement,
        "If the new copy fails too, the member's own database is damaged.",
        f"In that case {rerun_with(replacement)} to use another member.",
    ).remedy
    if _reports_damage(failure):
        raise UnexpectedOutputError(etcd.name, expected=f"an intact {database}", found=failure, advice=advice)
    try:
        verified = verify_database(cluster.run.remotes[etcd.name], str(database))
    except DataError as error:
        raise UnexpectedOutputError(
            etcd.name, expected=f"an intact {database}", found=f"{failure}\n{error}", advice=advice
        ) from None
    reason = failure.strip().partition("\n")[0]
    remark = f"`snapshot status` failed on {database} ({reason}). Requorum read its {verified.key_count} keys instead."
    return verified.revision, remark


def _reports_damage(failure: str) -> bool:
    """Return whether bbolt found a bad page. Leaked pages do not count: old tools report them for any newer database."""
    lines = [line for line in failure.splitlines() if "unreachable unfreed" not in line]
    if "unreachable unfreed" in failure:
        lines = [line for line in lines if "integrity check failed" not in line]
    return any(_DAMAGE.search(line) for line in lines)
