"""Real etcd serves a bumped copy of its data under the old IDs, and passes the bump on to a new member."""

from __future__ import annotations

from pathlib import Path

import pytest

from requorum.changes import bump
from requorum.changes.base import ChangeFailedError
from requorum.facts.marker import DatabaseBump
from tests.tail.tail_cluster import Cluster, Etcd, Member, b64, until
from tests.tail.test_snapshot_restore import BUMP, KEYS, FakeRemote, ctl, put


class FakeHost(FakeRemote):
    """Other tests run etcd on this machine too, so this host does not look for running ones."""

    def run(self, script, *, seconds, **_):
        return super().run(script.replace("! etcd_lives", "true"), seconds=seconds)


def everything(member: Member, revision: int = 0) -> dict:
    return member.client(30).call("kv/range", key=b64(b"\0"), range_end=b64(b"\0"), revision=str(revision))


def stop_and_stage(member: Member) -> Path:
    member.process.terminate()
    member.process.wait(60)
    snap, wal, staging = member.data / "member/snap", member.data / "member/wal", member.folder / "bump"
    original = (snap / "db").read_bytes()
    paths = map(str, (snap, wal, staging, member.folder / "scratch"))
    change = bump.StageBump("etcd-0", *paths, DatabaseBump(0, 0, BUMP), member.name, (), member.etcd.version)
    assert change.do(FakeHost(member))
    assert (snap / "db").read_bytes() == original
    return staging.with_suffix(".staged")


@pytest.mark.parametrize("was_compacted", [False, pytest.param(True, marks=pytest.mark.full)])
def test_only_the_revision_changes(etcds: list[Etcd], tmp_path: Path, was_compacted: bool) -> None:
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 1) as cluster:
            [member] = cluster.members
            member.client(30).call("lease/grant", TTL="3600", ID="7")
            leased = put(member, {b"leased": b"x"}, lease="7")
            if was_compacted:
                ctl(member, "compact", "--physical", str(leased))
            put(member, KEYS | {b"gone": b"x"})
            ctl(member, "del", "gone")
            before = everything(member)
            revision = int(before["header"]["revision"]) + BUMP

            member.directory = stop_and_stage(member).name
            member.start([member])
            until("the bumped member", member.serves)
            after = everything(member)
            assert after["kvs"] == before["kvs"]
            assert after["header"] | {"raft_term": 0} == before["header"] | {"raft_term": 0, "revision": str(revision)}
            with pytest.raises(ValueError, match="compacted"):
                everything(member, revision - 1)

            cluster.members.append(joiner := Member(etcd, cluster.folder, "joiner"))
            member.client(30).call("cluster/member/add", peerURLs=[joiner.peer])
            joiner.start(cluster.members, state="existing")
            until("the new member", joiner.serves)
            ctl(joiner, "lease", "revoke", "7")
            ctl(joiner, "compact", "--physical", str(revision + 1))
            assert put(joiner, {b"later": b"x"}) == revision + 2
            assert everything(member)["kvs"] == everything(joiner)["kvs"]
            assert member.hash_at(revision + 2) == joiner.hash_at(revision + 2)


def test_copy_that_is_not_bumped_is_not_staged(etcds: list[Etcd], tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(bump, "_write_marks", lambda *_: "true")
    with Cluster.of(etcds[-1], tmp_path, 1) as cluster:
        with pytest.raises(ChangeFailedError, match=f"its revision is 1 instead of {BUMP + 1}"):
            stop_and_stage(cluster.members[0])
        assert not (tmp_path / "bump.staged").exists()
