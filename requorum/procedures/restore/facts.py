"""Read what the diagnosis needs to compare the hosts' data with a snapshot. Changes nothing."""

from __future__ import annotations

from dataclasses import replace

from requorum.backups.snapshot_file import read_local
from requorum.diagnosis.verdict.unreachable import Survey, reached_hosts
from requorum.engine.survey.surveyor import Surveyor
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import read_record
from requorum.etcd.storage.errors import DataError
from requorum.facts.bump import has_v2_data
from requorum.facts.host import HostFacts
from requorum.facts.state.database import read_database
from requorum.remote import Remote, RemoteError
from requorum.threads import map_concurrently


def compare_hosts(surveyor: Surveyor, survey: Survey, snapshot: Snapshot) -> Survey:
    """Return the survey with `matches_snapshot`, `has_v2_data`, and the data of healthy members without v3 writes."""

    def read(facts: HostFacts) -> HostFacts:
        data, status = facts.data, facts.api.status
        if facts.api.is_healthy and status is not None and status.revision <= 1 and facts.live_data is None:
            return replace(facts, live_data=surveyor.data(facts))
        if data is None or data.unwritten or (not snapshot.replayed and (data.error or data.db is None)):
            return facts
        remote = surveyor.remotes[facts.name]
        facts = replace(facts, has_v2_data=facts.enables_v2 and _has_v2_data(remote, facts))
        if snapshot.replayed or data.db is None or not 1 < data.db.revision <= snapshot.revision:
            return facts
        below = (data.db.revision + 1).to_bytes(8, "big")
        return replace(facts, matches_snapshot=has_record(remote, facts.conf.snap_dir, snapshot, below))

    return {**survey, **{facts.name: facts for facts in map_concurrently(read, reached_hosts(survey))}}


def _has_v2_data(remote: Remote, facts: HostFacts) -> bool:
    """Return whether a member may have v2 keys or users; True if that is unknown."""
    try:
        return has_v2_data(remote, facts)
    except RemoteError:
        return True


def has_record(remote: Remote, snap: str, snapshot: Snapshot, below: bytes) -> bool:
    """Return whether the database in `snap` has the snapshot's newest record below a key; False if that is unknown."""
    try:
        record = read_local(snapshot.local_path, read_record(below))
        return record is not None and record == read_database(remote, snap, read_record(record[1]))
    except (DataError, RemoteError, OSError):
        return False
