"""Write the files that a learner has once the leader has sent it a snapshot.

A learner that starts with an empty WAL has no member list, so it answers the leader at the leader's
`initial-advertise-peer-urls`. A cluster can work although those lead nowhere. These files include the member list.
"""

import json
import mmap
import os
import posixpath
from pathlib import Path
from typing import Any

from requorum.etcd.api.responses import MemberList
from requorum.etcd.config.values import LOCAL_PEER_URL, PEER_URLS, split_urls
from requorum.etcd.storage.backend import Db, read_image
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import encode, encode_field
from requorum.etcd.storage.wal import sandbox_log
from requorum.etcd.storage.wal.segment import crc32c
from requorum.statefulset.facts.objects import Workload
from requorum.statefulset.facts.observations import Source
from requorum.statefulset.facts.survey import Replica

_VOTERS = 1
_LEARNERS = 2


def is_misadvertised(workload: Workload, name: str, cluster: MemberList) -> bool:
    """Return whether a pod's voter is known to advertise a peer URL that the member list does not have for it."""
    settings = workload.settings(name)
    advertised = settings.get(PEER_URLS)
    for observation in workload.observed:
        is_own_start = observation.member == name and observation.origin in (Source.LOG, Source.PROCESS)
        if is_own_start and observation.written(PEER_URLS) == "":  # A script may give it only at the first start.
            advertised = LOCAL_PEER_URL
    urls = set(split_urls(advertised))
    entries = filter(Replica(name, settings).is_listed_as, cluster.voters)
    return any(not urls.issubset(member.peer_urls) for member in entries)


def write_learner_files(snapshot: Path, segment: Path, cluster: MemberList, learner_id: int) -> list[Path]:
    """Turn a verified snapshot into a database, write the WAL's segment, and return the files for `member/snap`.

    A snapshot from before etcd 3.5 lacks its Raft term, so it gives an empty WAL and no files.
    Raises DataError if the snapshot has other members than `cluster`.
    """
    with snapshot.open("rb") as source, mmap.mmap(source.fileno(), 0, access=mmap.ACCESS_READ) as image:
        database = read_image(image)
    index = database.consistent_index
    term = database.term
    if not index or not term:
        segment.write_bytes(sandbox_log.encode_empty_log(learner_id, cluster.cluster_id))
        return []
    learners = {member.id for member in cluster.members if member.is_learner}
    if learner_id not in learners or learners != set(database.learners or ()):
        raise DataError("its learners are not those of the member list")

    membership = b"".join(encode_field(_VOTERS, member.id) for member in cluster.voters)
    membership += b"".join(encode_field(_LEARNERS, member_id) for member_id in learners)
    with segment.open("wb") as file:
        sandbox_log.write_log_at_snapshot(file, learner_id, cluster.cluster_id, index, term, membership)
    raft_snapshot = snapshot.with_name(f"{term:016x}-{index:016x}.snap")
    content = encode(_render_v2_store(cluster, database), encode(membership, index, term))
    raft_snapshot.write_bytes(encode(crc32c(content, 0), content))
    size = snapshot.stat().st_size
    os.truncate(snapshot, size - size % database.page_size)  # This removes the checksum.
    return [snapshot, raft_snapshot]


def _render_v2_store(cluster: MemberList, database: Db) -> bytes:
    """etcd 3.5 reads its members from this store."""
    members = {}
    for member in cluster.members:
        members[member.hex_id] = {
            "attributes": json.dumps({"name": member.name, "clientURLs": member.client_urls}),
            "raftAttributes": json.dumps({"peerURLs": member.peer_urls, "isLearner": member.is_learner}),
        }
    removed = {f"{member_id:x}": "" for member_id in database.removed}
    about_cluster: dict[str, Any] = {"members": members, "removed_members": removed}
    if database.cluster_version:
        about_cluster["version"] = database.cluster_version
    return json.dumps({"Root": _render_node("/", {"0": about_cluster, "1": {}})}).encode()


def _render_node(path: str, content: str | dict[str, Any]) -> dict[str, Any]:
    if isinstance(content, str):
        return {"Path": path, "Value": content, "Children": None}
    children = {name: _render_node(posixpath.join(path, name), child) for name, child in content.items()}
    return {"Path": path, "Value": "", "Children": children}
