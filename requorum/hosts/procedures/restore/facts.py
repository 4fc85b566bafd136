"""Read what the diagnosis needs to compare the hosts' data with a snapshot. Changes nothing."""

from contextlib import suppress
from dataclasses import replace

from requorum.common.threads import map_concurrently
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import read_record
from requorum.etcd.storage.descent import Relation, relate
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.keyless import Keyless, find_lacking, read_keyless
from requorum.hosts.diagnosis.assessment.excess import stored_revision
from requorum.hosts.diagnosis.preflight.authentication import accepts_common_name
from requorum.hosts.diagnosis.unreachable import Survey, reached_hosts
from requorum.hosts.facts.bump import has_v2_data
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.survey.authentication import is_auth_enabled
from requorum.hosts.survey.forks import readable_wal
from requorum.hosts.survey.histories import find_keyless
from requorum.hosts.survey.surveyor import Surveyor
from requorum.offline.backups.snapshot_file import read_local
from requorum.remote import LocalDiskFullError, Remote, RemoteError
from requorum.remote.probes.database import read_database
from requorum.run.snapshots.state import read_state

_UNREAD = "unreadable users, roles or leases"


def compare_hosts(surveyor: Surveyor, survey: Survey, snapshot: Snapshot) -> Survey:
    """Return the survey with `matches_snapshot`, `beyond_snapshot` and `has_v2_data`.

    It also has the data of healthy members without v3 writes.
    """
    restored = None if snapshot.replayed else _read_restored(snapshot)  # A replay accounts for every entry itself.

    def read(facts: HostFacts) -> HostFacts:
        data = facts.data
        status = facts.api.status
        has_no_v3_writes = status is not None and status.revision <= 1
        if facts.api.is_healthy and has_no_v3_writes and facts.live_data is None:
            return replace(facts, live_data=surveyor.data(facts))
        remote = surveyor.remotes[facts.name]
        if restored and not facts.api.is_healthy:
            facts = replace(facts, beyond_snapshot=_compare_keyless(restored, remote, facts))
        if data is None or data.unwritten:
            return facts
        is_unreadable = data.error or data.db is None
        if is_unreadable and not snapshot.replayed:
            return facts
        facts = replace(facts, has_v2_data=facts.enables_v2 and _has_v2_data(remote, facts))
        if snapshot.replayed or data.db is None or not 1 < data.db.revision <= snapshot.revision:
            return facts
        return replace(facts, matches_snapshot=_is_continued_by(snapshot, remote, facts.conf.snap_dir))

    return {**survey, **{facts.name: facts for facts in map_concurrently(read, reached_hosts(survey))}}


def requires_login(surveyor: Surveyor, survey: Survey) -> bool:
    """Return whether a healthy member has authentication enabled, and takes the host's certificate as the login."""
    for facts in reached_hosts(survey):
        if facts.api.is_healthy and accepts_common_name(facts):
            return is_auth_enabled(surveyor.remotes[facts.name])
    return False


def _read_restored(snapshot: Snapshot) -> Keyless | None:
    with suppress(DataError, OSError):
        return read_local(snapshot.local_path, read_keyless())
    return None


def _compare_keyless(restored: Keyless, remote: Remote, facts: HostFacts) -> dict[str, str]:
    """Return `HostFacts.beyond_snapshot`. Raises LocalDiskFullError."""
    lacking = {}
    if stored_revision(facts) > 1:
        has_wal = facts.data is not None and facts.data.has_wal
        lacking[""] = _find_lacking_in(restored, remote, facts.conf.snap_dir, facts.conf.wal_dir if has_wal else "")
    for copy in facts.nearby_data:
        if copy.data.db and copy.data.db.revision > 1:
            member = copy.folder.removesuffix("/wal")
            wal = f"{member}/wal" if copy.data.has_wal else ""
            lacking[copy.folder] = _find_lacking_in(restored, remote, f"{member}/snap", wal)
    return lacking


def _find_lacking_in(restored: Keyless, remote: Remote, snap: str, wal: str) -> str:
    """Compare a snapshot with a database and the WAL that continues it. What cannot be read counts as a difference."""
    keyless = find_keyless(remote, snap)
    if keyless is None:
        return _UNREAD
    try:
        if wal:
            with readable_wal(remote, wal) as stretches:
                keyless = keyless.after(stretches)
    except LocalDiskFullError:
        raise
    except DataError, RemoteError:
        return _UNREAD
    return find_lacking(restored, keyless)


def _is_continued_by(snapshot: Snapshot, remote: Remote, snap: str) -> bool:
    """Return whether a snapshot is shown to have every write of the database in `snap`, which is not ahead of it."""
    try:
        return relate(read_state(remote, f"{snap}/db"), read_state(None, snapshot.local_path)) is Relation.SAME
    except DataError:
        return False


def _has_v2_data(remote: Remote, facts: HostFacts) -> bool:
    """Return whether a member may have v2 keys or users; True if that is unknown."""
    try:
        return has_v2_data(remote, facts)
    except RemoteError:
        return True


def has_newest_record(remote: Remote, snap: str, snapshot: Snapshot) -> bool:
    """Return whether the database in `snap` has the snapshot's newest record; False if that is unknown."""
    try:
        record = read_local(snapshot.local_path, read_record(b"\xff"))
        return record is not None and record == read_database(remote, snap, read_record(record[1]))
    except DataError, RemoteError, OSError:
        return False
