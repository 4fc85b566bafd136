"""Find what would break an upgrade to etcd 3.6 in local files."""

import re
from collections.abc import Sequence
from dataclasses import replace

from requorum.common.problems import Problem
from requorum.etcd.storage import raft_snapshot
from requorum.etcd.storage.backend import Db
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.membership import voter_ids_of
from requorum.etcd.upgrade import (
    V2_CONTENT,
    Obstacles,
    compare_members,
    describe_obstacles,
    is_before_upgrade,
    v2_request_pattern,
)
from requorum.offline.salvage.inspection.member import Inspection


def warn_of_upgrade(inputs: Sequence[Inspection]) -> list[Problem]:
    """Return the warnings about the inputs. Damaged files are left out, because they contradict each other anyway."""
    obstacles_by_label = {}
    for inspection in inputs:
        db = inspection.database.summary
        if db is None or inspection.damage or not is_before_upgrade(inspection.database.etcd_version):
            continue
        obstacles = _compare_with_wal(inspection, db) if inspection.log else _compare_with_conf_state(db)
        label = inspection.source.label if len(inputs) > 1 else ""
        obstacles_by_label[label] = replace(obstacles, has_v2_data=_has_v2_data(inspection))
    return describe_obstacles(obstacles_by_label)


def _compare_with_wal(inspection: Inspection, db: Db) -> Obstacles:
    log = inspection.log
    if log is None or inspection.applied < log.snapshot_index:
        return Obstacles()  # etcd will replace the database with one that it has received.
    members = DataDir(log, db, "", raft=inspection.raft).members
    voters = voter_ids_of(members)
    pending = {change.node_id for change in log.conf_changes if change.index > inspection.applied}
    return compare_members(db.members, voters, {member.id for member in members} - voters, pending)


def _compare_with_conf_state(db: Db) -> Obstacles:
    """Compare the list with Raft's own, which a database has from 3.5 on."""
    if db.learners is None:
        urls = [url for member in db.members for url in set(member.peer_urls)]
        return Obstacles(has_shared_urls=len(set(urls)) < len(urls))
    voters = set(db.voters)
    learners = set(db.learners)
    # A restore keeps the old cluster's state until the next change of members.
    if not voters or not voters | learners <= {member.id for member in db.members}:
        return Obstacles()
    return compare_members(db.members, voters, learners)


def _has_v2_data(inspection: Inspection) -> bool:
    """Return whether the Raft snapshot from which etcd starts has v2 data, or any later entry."""
    log = inspection.log
    snap_dir = inspection.source.snap_dir
    if log is None or snap_dir is None:
        return False
    snapshot = snap_dir / raft_snapshot.file_name(log.snapshot_term, log.snapshot_index)
    if snapshot.exists() and re.search(V2_CONTENT.encode(), snapshot.read_bytes()):
        return True
    request = re.compile(v2_request_pattern(inspection.database.etcd_version).encode())
    for stretch in inspection.stretches:
        replayed = stretch.between(log.snapshot_index + 1, stretch.last)
        if any(map(request.match, replayed.requests_backwards())):
            return True
    return False
