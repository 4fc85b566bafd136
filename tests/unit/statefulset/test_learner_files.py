"""A learner gets the member list with its first files, if it could not answer the leader otherwise."""

import json
from dataclasses import replace

import pytest

from requorum.etcd.api.responses import Member, MemberList
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import parse
from requorum.offline.backups.key_store import SnapshotStore
from requorum.offline.salvage.rescue.bolt_writer import write_database
from requorum.statefulset.data.learner_files import is_misadvertised, write_learner_files
from requorum.statefulset.facts.observations import PodObservation, Source
from requorum.statefulset.facts.settings import parse_settings
from tests.unit.hosts.facts.samples import Sample
from tests.unit.statefulset.builders import PLAIN, workload

VOTER = Member(0xA, "etcd-0", ("http://etcd-0.peers:2380",), (), is_learner=False)
LEARNER = Member(0xB, "", ("http://etcd-1.peers:2380",), (), is_learner=True)
CLUSTER = MemberList(0xC1, (VOTER, LEARNER))


def write_snapshot(path, learners):
    meta = [
        (b"confState", json.dumps({"voters": [VOTER.id], "learners": learners}).encode()),
        (b"consistent_index", (17).to_bytes(8, "big")),
        (b"term", (3).to_bytes(8, "big")),
    ]
    write_database(path, SnapshotStore(Sample("3.4.23").snapshot()).contents() | {b"meta": meta}, checksum=True)
    return path


def test_a_voter_is_misadvertised_if_the_member_list_lacks_its_url():
    short_name = workload(args=["--name=$(POD)", "--initial-advertise-peer-urls=http://$(POD):2380"])
    assert is_misadvertised(short_name, "etcd-0", CLUSTER)
    assert not is_misadvertised(PLAIN, "etcd-0", CLUSTER)


def test_a_voter_that_was_restarted_without_the_flag_is_misadvertised():
    unset = parse_settings({"initial-advertise-peer-urls": ""})
    start = PodObservation(Source.LOG, unset, member="etcd-0", revision=PLAIN.revision)
    assert is_misadvertised(replace(PLAIN, observed=(start,)), "etcd-0", CLUSTER)


def test_the_raft_snapshot_has_the_position_of_the_database_and_the_listed_urls(tmp_path):
    snapshot = write_snapshot(tmp_path / "db", [LEARNER.id])
    original = snapshot.read_bytes()
    database, raft_snapshot = write_learner_files(snapshot, tmp_path / "wal", CLUSTER, LEARNER.id)
    assert database.read_bytes() == original[:-32]
    assert raft_snapshot.name == "0000000000000003-0000000000000011.snap"
    node = json.loads(parse(parse(raft_snapshot.read_bytes()).bytes(2)).bytes(1))["Root"]
    for name in ("0", "members", "a", "raftAttributes"):
        node = node["Children"][name]
    assert json.loads(node["Value"]) == {"peerURLs": ["http://etcd-0.peers:2380"], "isLearner": False}


def test_a_snapshot_from_before_the_learner_is_refused(tmp_path):
    with pytest.raises(DataError, match="learners"):
        write_learner_files(write_snapshot(tmp_path / "db", []), tmp_path / "wal", CLUSTER, LEARNER.id)


def test_a_snapshot_without_a_term_gives_only_an_empty_wal(tmp_path):
    (tmp_path / "db").write_bytes(Sample("3.4.23").snapshot())
    assert write_learner_files(tmp_path / "db", tmp_path / "wal", CLUSTER, LEARNER.id) == []
    assert (tmp_path / "wal").exists()
