"""A real etcd joins from the files that Requorum writes, although the leader advertises a URL that leads nowhere."""

import subprocess
from pathlib import Path

import pytest

from requorum.etcd.api.responses import parse_list
from requorum.etcd.storage.wal.sandbox_log import SEGMENT
from requorum.statefulset.data.learner_files import write_learner_files
from tests.ports import free_port
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, until


def ask(member: Member, *words: str, check: bool = True) -> str:
    command = [str(member.etcd.folder / "etcdctl"), f"--endpoints=127.0.0.1:{member.client_port}", *words]
    return subprocess.run(command, env={}, capture_output=True, text=True, check=check, timeout=60).stdout


def test_a_learner_joins_a_misadvertised_leader_and_survives_a_restart(etcds: list[Etcd], tmp_path: Path) -> None:
    etcd = max(etcds, key=lambda etcd: etcd.version)
    if etcd.version < "3.5":
        pytest.skip("needs etcd 3.5 or later")
    with Cluster.of(etcd, tmp_path / "cluster", 1) as cluster:
        [leader] = cluster.members
        leader.kill()
        leader.start(cluster.members, f"--initial-advertise-peer-urls=http://127.0.0.1:{free_port()}")
        until("the leader", leader.serves)
        ask(leader, "put", "/before", "1")
        joiner = Member(etcd, cluster.folder, "joiner")
        cluster.members.append(joiner)
        ask(leader, "member", "add", joiner.name, "--learner", f"--peer-urls={joiner.peer}")
        listed = parse_list(ask(leader, "member", "list", "--write-out=json"))
        [learner] = [member for member in listed.members if member.is_learner]

        files = joiner.data / "member"
        (files / "snap").mkdir(parents=True)
        (files / "wal").mkdir()
        ask(leader, "snapshot", "save", str(files / "snap/db"))
        write_learner_files(files / "snap/db", files / "wal" / SEGMENT, listed, learner.id)
        ask(leader, "put", "/after", "2")
        joiner.start(cluster.members)
        until("the promotion", lambda: "promoted" in ask(leader, "member", "promote", learner.hex_id, check=False))
        until("the new member", joiner.serves)
        joiner.kill()
        joiner.start(cluster.members)
        until("the restarted member", joiner.serves)

        ask(joiner, "put", "/last", "3")
        assert ask(joiner, "get", "--prefix", "/").split() == ["/after", "2", "/before", "1", "/last", "3"]
        assert ask(joiner, "member", "list") == ask(leader, "member", "list")
        assert joiner.hash_at(4) == leader.hash_at(4)
