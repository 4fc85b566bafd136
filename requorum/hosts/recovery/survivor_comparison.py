"""Compare the survivor's data after a forced start or a revision bump with its data before. Changes nothing."""

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Literal, TypeVar

from requorum.audit.journal.records import StoreMeasured
from requorum.common import invocation
from requorum.common.consent import LossKind, flags_for
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.common.wording import command as command_line
from requorum.etcd.storage.backend import read_db
from requorum.etcd.storage.errors import DataError
from requorum.hosts.facts.bump import ForcedCopy, is_bumped, parse_forced_copy
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.storage.member_data import fetched_store
from requorum.hosts.survey.comparisons.hashes import (
    DatabaseFile,
    count_keys,
    has_hashes_of_copy,
    has_same_hash,
    page_bounds,
)
from requorum.hosts.survey.comparisons.keys import KeyComparison, SavedKeys
from requorum.remote import RemoteError, UnexpectedOutputError, harmless
from requorum.remote.probes.database import read_database
from requorum.run.verdict import Verdict

Result = TypeVar("Result")


def accept_advice(kind: str) -> str:
    """Return the command that continues although a comparison has failed, as a line of its own."""
    return command_line(invocation.command("recovery", adding=flags_for(LossKind.DIFFERENCE, kind)))


def inspect_copy_advice(kind: str = "v3") -> str:
    """Return what to do if the survivor differs from its backup, or the backup cannot be read."""
    return (
        "Inspect the backup in the survivor's backup directory: etcd-data-* for v3 keys, etcd-v2-* for v2 keys.\n"
        "To keep the survivor's keys as they are, run the following. The backup stays, and the report notes this.\n"
        + accept_advice(kind)
    )


def compare_with_backup(cluster: Cluster) -> tuple[list[Problem], str]:
    """Compare the survivor's keys with its backup, at the backup's revision.

    A resumed recovery compares with the backup that was made before the forced start.

    Returns:
        A problem if keys differ, and the reason if the comparison is missing or incomplete (otherwise empty).
    """
    if cluster.diagnosis.verdict is Verdict.LOST:
        database = str(cluster.backup.database(cluster.survivor.surveyed))
    else:
        database = find_in_last_copy(cluster, "data", "member/snap/db")
    copy = _read_forced_copy(cluster)
    if copy and database and (copy.backup == database or cluster.diagnosis.verdict is not Verdict.LOST):
        return compare_with_database(cluster, copy.backup, copy.bumped, copy)
    if not database:
        return [], describe_missing_copy(cluster, "data")
    problems, skipped = compare_with_database(cluster, database)
    # A bump of a running survivor compacts the backup's revision, and is made only after the complete comparison.
    return problems, "" if is_bumped(cluster.survivor.surveyed) else skipped


def forced_copy_path(cluster: Cluster) -> str:
    """Return the file on the survivor that stores the `ForcedCopy`."""
    return str(cluster.backup.directory / f"etcd-bump-{cluster.recovery}.txt")


def _read_forced_copy(cluster: Cluster) -> ForcedCopy | None:
    """Return the report on the copy that was forced and bumped; None unless the survivor runs on such a copy."""
    if cluster.marker.database_bump is None:
        return None
    remote = cluster.run.remotes[cluster.survivor.name]
    command = sh(t"cat {forced_copy_path(cluster)}")  # not recorded: the output has keys
    copy = parse_forced_copy(remote.run(command, seconds=30).stdout)
    return copy if copy and cluster.survivor.status.revision >= copy.bumped else None


def compare_with_database(
    cluster: Cluster, database: str, at: int = 0, copy: ForcedCopy | None = None
) -> tuple[list[Problem], str]:
    """Compare the survivor's keys with a database on its host. The result is that of `compare_with_backup`.

    `at` is the survivor's revision that corresponds to the database's newest one, if they differ. With `copy`, it also
    has the writes that were only in the WAL.
    """
    kind = "bump" if at and not copy else "v3"
    try:
        differing, skipped = _compare(cluster, database, at, copy)
    except (DataError, OSError) as error:
        if cluster.run.inventory.consent.allows(LossKind.DIFFERENCE, naming=[kind]):
            return [], f"{database} cannot be read, which `--accept-difference {kind}` accepts: {error}"
        raise UnexpectedOutputError(
            cluster.survivor.name, expected=f"a readable {database}", found=str(error), advice=inspect_copy_advice(kind)
        ) from None
    problems, accepted = judge_differences(cluster, kind, database, differing)
    return problems, " ".join(filter(None, (accepted, skipped)))


def judge_differences(cluster: Cluster, kind: str, copy: str, differences: Sequence[str]) -> tuple[list[Problem], str]:
    """Return the differences between the survivor and a backup as a problem or, if they are accepted, as a note."""
    if not differences:
        return [], ""
    accept = flags_for(LossKind.DIFFERENCE, kind)
    if cluster.run.inventory.consent.allows(LossKind.DIFFERENCE, naming=[kind]):
        return [], f"`{accept}` accepts these differences from {copy}: {'; '.join(differences)}."
    summary = "\n".join([f"The survivor's keys differ from the backup {copy}:", *differences])
    return [
        Problem("survivor-differs-from-backup", cluster.survivor.name, summary, inspect_copy_advice(kind), accept)
    ], ""


def not_compared_note(reason: str) -> str:
    """Return the note for a comparison that is missing or incomplete."""
    return f"The survivor's data was not fully compared with the backup: {reason}"


def describe_missing_copy(cluster: Cluster, content: str) -> str:
    """Return the reason for skipping a comparison whose backup is gone."""
    location = f"{cluster.backup.directory} on {cluster.survivor.name}"
    return f"{location} contains no copy of its {content} from before the forced start"


def find_in_last_copy(cluster: Cluster, kind: Literal["data", "v2"], file: str, host: str = "") -> str:
    """Return the path of a file in this recovery's last backup before the forced start; empty if there is none.

    The backup is that of `host`, or of the survivor.
    """
    paths = cluster.backup
    remote = cluster.run.remotes[host or cluster.survivor.name]
    glob = sh(t"etcd-{kind:raw}-*{paths.recovery}/{file:raw}")
    command = sh(t"cd {paths.directory} && ls -d {glob:raw} 2>/dev/null || true")
    listing = remote.run(harmless(command), seconds=30)
    pattern = re.compile(rf"etcd-{kind}-(?:(\d+)\.(\d+)-)?{re.escape(paths.recovery)}/{file}")
    copies = [match for line in listing.stdout.splitlines() if (match := pattern.fullmatch(line.strip()))]
    last = max(copies, key=lambda match: (int(match[1] or 0), int(match[2] or 0)), default=None)  # by term and index
    return str(paths.directory / last[0]) if last else ""


def _compare(cluster: Cluster, database: str, at: int, copy: ForcedCopy | None) -> tuple[list[str], str]:
    survivor = cluster.survivor
    remote, facts = cluster.run.remotes[survivor.name], survivor.surveyed
    try:
        # Not `snapshot status`: it reports the last record, which a compaction at a deletion removes.
        db = read_database(remote, database.removesuffix("/db"), read_db())
        # The survivor is asked first, because the rest can outlast Kubernetes' compaction. That would hide missing keys.
        count, _ = count_keys(remote, facts, at or db.revision) or (None, 0)
        is_from_before = copy is not None or not at  # A later bump is compared with data from after the forced start.
        before = StoreMeasured("before", survivor.name, copy.saved if copy else db.revision, count)
        file = DatabaseFile(remote, facts, database, db, str(cluster.backup.sandbox))
        if has_hashes_of_copy(remote, facts, file, copy) if copy else has_same_hash(remote, facts, file, at):
            if is_from_before:
                cluster.run.journal.add(before)
            return [], ""
        with fetched_store(remote, database) as store:
            if is_from_before:
                cluster.run.journal.add(before if copy else replace(before, keys=store.key_count))
            comparison = KeyComparison(remote, SavedKeys(store, page_bounds(remote, facts)), "backup", copy)
            differing, left_out = retry_once(lambda: comparison.describe(at or db.revision))
            surplus = 0 if left_out is None or count is None else count - store.key_count
            if surplus and not (copy and copy.explains_count(surplus)):
                differing.append(f"{count} keys instead of {store.key_count}, before the revision was compacted")
    except UnexpectedOutputError as error:
        if not survivor.is_healthy():
            raise
        return [], f"etcdctl could not list the survivor's keys: {error.found}"
    compacted = (
        f"revision {db.revision} has been compacted, so only the keys that still exist and were not written since "
        "were compared"
    )
    return differing, "" if left_out is None and (copy is None or copy.lists_writes) else compacted


def retry_once(read: Callable[[], Result]) -> Result:
    """Call `read`, and once more if it fails: a comparison is not skipped for a transient error."""
    try:
        return read()
    except RemoteError:
        return read()
