"""Verify that running members have exactly the snapshot's keys, with their revisions, values and leases. Changes nothing.

A member hashes its own records, and the same hash is computed from the file, so no value has to leave the host. That hash
is missing in etcd 3.2, and differs after some compactions. The keys are then compared in pages.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from requorum import progress
from requorum.backups.key_store import with_bump_record
from requorum.backups.snapshot_file import SnapshotError, open_store
from requorum.engine.comparisons.keys import KeyComparison, SavedKeys
from requorum.engine.fixtures.cluster import Cluster
from requorum.etcd.snapshot import Snapshot
from requorum.facts.state.api import hash_command, parse_hash
from requorum.problems import Problem
from requorum.remote import Remote, harmless

Findings = tuple[list[Problem], list[str]]


def compare_with_snapshot(cluster: Cluster, hosts: Sequence[str]) -> Findings:
    """Compare the members on these hosts with the run's snapshot, all at once. Clients may already be writing.

    Returns:
        A problem for each member that differs, and notes for the report. Raises RemoteError.
    """
    run, restore = cluster.run, cluster.marker.restore
    if (snapshot := cluster.diagnosis.snapshot) is None:
        raise RuntimeError("this run has no snapshot")
    remotes = {name: run.remotes[name] for name in hosts}
    hashing = {name for name in hosts if run.reached[name].supports_hash}
    try:
        return compare_members(snapshot, restore.bump if restore else 0, remotes, hashing)
    except SnapshotError as error:
        return [error.problem], []


def compare_members(snapshot: Snapshot, bump: int, remotes: Mapping[str, Remote], hashing: set[str]) -> Findings:
    """Compare members that were restored with this bump. Those in `hashing` have `endpoint hashkv`.

    Raises SnapshotError and RemoteError.
    """
    # The first revision of the restored cluster. After a bump, no older one can be read.
    revision = snapshot.last_record + bump if bump else snapshot.revision
    hashes = {with_bump_record(snapshot.live_hash, revision)} if bump else {snapshot.records_hash, snapshot.live_hash}

    def compare(name: str) -> Findings:
        if name in hashing and _read_hash(remotes[name], revision, snapshot.size) in hashes:
            return [], []
        return _compare_keys(KeyComparison(remotes[name], saved, "snapshot"), snapshot, revision)

    with open_store(snapshot) as store, ThreadPoolExecutor(max_workers=max(1, len(remotes))) as pool:
        saved = SavedKeys(store)
        found = list(pool.map(compare, remotes))
    problems = [problem for problems, _ in found for problem in problems]
    notes = [note for _, notes in found for note in notes]
    if not problems and not notes:
        notes = [f"Every member has the snapshot's {snapshot.key_count} keys, with the same values and revisions."]
    return problems, notes


def _read_hash(remote: Remote, revision: int, size: int) -> int | None:
    seconds = int(progress.seconds_for(size, base=60))
    with progress.task("Hash the data", remote.name):
        result = remote.run(harmless(hash_command(revision, seconds=seconds)), seconds=2 * seconds + 30)
    try:
        return parse_hash(result.stdout).value if result.exit == 0 else None
    except ValueError:
        return None


def _compare_keys(comparison: KeyComparison, snapshot: Snapshot, revision: int) -> Findings:
    name = comparison.remote.name
    differences, left_out = comparison.describe(revision)
    note = (
        f"A client has compacted revision {revision}, so {name} was compared as it is now. "
        f"{left_out} of the snapshot's {snapshot.key_count} keys were not compared, "
        "because they have been rewritten or are gone."
    )
    summary = "\n".join([f"The member's keys differ from the snapshot {snapshot.label}:", *differences])
    remedy = (
        "Keep clients away from this member. Check its disk (dmesg), and that etcd uses the configured data directory."
    )
    problems = [Problem("member-differs-from-snapshot", name, summary, remedy)] if differences else []
    return problems, [] if left_out is None else [note]
