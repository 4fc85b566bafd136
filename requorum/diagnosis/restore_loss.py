"""Find the data that a restore would give up: whatever a host has that is not known to be in the snapshot.

Invariant: readable data counts as contained in the snapshot only if both have one history, and neither its database nor
its WAL goes beyond the snapshot's revision. Damaged data is no loss, except for a database that can still be read.
"""

from __future__ import annotations

from collections.abc import Iterator

from requorum.diagnosis.hazards.deleted_data import process_with_detached_files
from requorum.diagnosis.wording import as_sentence
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.data_dir import DataDir
from requorum.facts.host import HostFacts


def describe_losses(facts: HostFacts, snapshot: Snapshot, *, is_declared_lost: bool) -> list[str]:
    """Return a sentence for each thing on a host that may be missing from the snapshot.

    Declaring a reachable host lost gives up what no member could start on, as it does for a forced start.
    """
    if facts.api.is_healthy:
        is_bare = facts.live_data is not None and facts.live_data.is_bare_control_plane
        return [] if is_bare or is_never_written(facts) else [_describe_healthy(facts, snapshot)]
    found = list(_in_member_data(facts, snapshot))
    return found if is_declared_lost else [*found, *_elsewhere(facts, snapshot)]


def is_never_written(facts: HostFacts) -> bool:
    """Return whether a healthy member's cluster is empty. Only its WAL shows whether there were v2 writes."""
    if facts.api.status is None or facts.api.status.revision > 1:
        return False
    data = facts.live_data
    return data.unwritten if data is not None and not data.error else not facts.v2.served


def _describe_healthy(facts: HostFacts, snapshot: Snapshot) -> str:
    revision = facts.api.status.revision if facts.api.status is not None else 0
    if revision > snapshot.revision:
        return f"It is healthy at revision {revision}, {_ahead(revision, snapshot)}."
    return f"It is healthy at revision {revision}, and may accept writes at any moment."


def _in_member_data(facts: HostFacts, snapshot: Snapshot) -> Iterator[str]:
    data = facts.data
    if process_with_detached_files(facts) is not None and not (data and data.unwritten):
        yield "etcd is running on files that were deleted or moved. They cannot be compared, and stopping etcd may destroy them."
    if data is not None and data.busy:
        yield "etcd keeps writing to its database, so it cannot be compared with the snapshot."
    elif data is not None and not data.error and (excess := _excess(data, snapshot, facts.matches_snapshot)):
        yield f"Its data {excess}."
    if facts.has_v2_data:
        yield "It has v2 data, which no snapshot contains. An ordinary recovery keeps it."


def _elsewhere(facts: HostFacts, snapshot: Snapshot) -> Iterator[str]:
    data, machine = facts.data, facts.machine
    if machine.data_hidden:
        yield f"Its data cannot be compared with the snapshot. {as_sentence(machine.data_hidden)}"
    revision = facts.db_only_revision or ((data.revision or 0) if data is not None and data.error else 0)
    if revision > snapshot.revision:
        yield (
            f"Its database has no usable WAL, but is at revision {revision}, {_ahead(revision, snapshot)}. "
            f"A copy of {facts.conf.snap_dir}/db can be restored instead."
        )
    for copy in facts.nearby_data:
        if copy.data.unread:
            yield f"The data in {copy.folder} could not be read from the host."
        elif excess := _excess(copy.data, snapshot, None):
            yield f"The data in {copy.folder} {excess}."
    if machine.nearby_search_timed_out and not facts.has_data:
        yield "The search around its data directory did not finish, so its data may have been moved there."


def _excess(data: DataDir, snapshot: Snapshot, matches: bool | None) -> str:
    """Return how data goes beyond the snapshot, as a predicate; empty if it does not.

    `matches` is `HostFacts.matches_snapshot`. Without it, a common member counts as a common history.
    """
    if data.db is None or data.unwritten or data.is_bare_control_plane:
        return ""
    revision = data.db.revision
    if revision > snapshot.revision:
        return f"is at revision {revision}, {_ahead(revision, snapshot)}"
    if data.error or data.log is None:
        return ""
    if revision <= 1:
        return "was written to, but not through the v3 API. No snapshot contains v2 data; an ordinary recovery keeps it"
    if not (snapshot.member_ids & {member.id for member in data.members} if matches is None else matches):
        return f"is at revision {revision}, but is not known to share a history with the snapshot, so it cannot be compared"
    last = data.log.last_index
    writes = last - (data.consistent_index or 0) if data.unapplied_writes is None else data.unapplied_writes
    if revision + writes > snapshot.revision and last > snapshot.consistent_index:
        return f"is at revision {revision}, but its WAL may have later writes, up to revision {revision + writes}"
    return ""


def _ahead(revision: int, snapshot: Snapshot) -> str:
    return f"which is {revision - snapshot.revision} ahead of the snapshot"
