"""`inspect` and `salvage` compare the members of a real cluster by their keys."""

import json
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.real_etcd.tail_cluster import Cluster, Member, b64, until

OLD = (b"/first", b"/second", b"/third")
"""Keys from before a restore, which no WAL covers."""


def etcdctl(member: Member, *words: object) -> None:
    command = [member.etcd.folder / "etcdctl", f"--endpoints=127.0.0.1:{member.client_port}", *map(str, words)]
    subprocess.run(command, env={"ETCDCTL_API": "3"}, check=True, capture_output=True, timeout=60)


def put(member: Member, key: bytes, value: bytes) -> None:
    member.client(20).call("kv/put", key=b64(key), value=b64(value))


def stop(member: Member) -> None:
    member.process.terminate()
    member.process.wait()


@pytest.fixture(scope="module")
def members(etcds, tmp_path_factory) -> Path:
    """Return a directory with three members. m2 was stopped early, so it lacks a write and a compaction."""
    path = tmp_path_factory.mktemp("agreement")
    with Cluster.of(etcds[-1], path / "seed", 1) as seed:
        for key in OLD:
            put(seed.members[0], key, key + b"=right")
        etcdctl(seed.members[0], "snapshot", "save", path / "seed.db")
    cluster = Cluster.of(etcds[-1], path / "live", 3)
    peers = ",".join(f"{one.name}={one.peer}" for one in cluster.members)
    for one in cluster.members:
        identity = ("--name", one.name, "--initial-advertise-peer-urls", one.peer, "--initial-cluster", peers)
        etcdctl(one, "snapshot", "restore", path / "seed.db", "--data-dir", one.data, *identity)
    with cluster:
        first, second, behind = cluster.members
        put(first, b"/changes", b"1")
        put(first, b"/new", b"/new=right")
        until("every member has the writes", lambda: all(one.serves() for one in cluster.members))
        stop(behind)
        until("a leader", first.serves)
        put(first, b"/changes", b"2")
        etcdctl(first, "compact", "--physical", 7)
        until("both members have the compaction", second.serves)
        stop(first)
        second.kill()
        for one in cluster.members:
            shutil.move(one.data, path / "members" / one.name)
    return path / "members"


@pytest.fixture
def copies(members, tmp_path) -> Path:
    subprocess.run(["cp", "-r", "--sparse=always", f"{members}/.", tmp_path], check=True)
    return tmp_path


def change(copies: Path, member: str, key: bytes, to: bytes = b"wrong") -> None:
    database = copies / member / "member/snap/db"
    content = database.read_bytes()
    assert key + b"=right" in content
    database.write_bytes(content.replace(key + b"=right", key + b"=" + to))


@pytest.fixture
def run(etcds, copies):
    def run(line: str) -> dict:
        command = [sys.executable, "-m", "requorum", *shlex.split(line), "--json"]
        done = subprocess.run(command, cwd=copies, env={"PATH": etcds[-1].path}, capture_output=True, check=False)
        return json.loads(done.stdout)

    return run


def test_members_at_different_revisions_agree(run):
    found = run("inspect m0 m1 m2")
    assert (found["exit"], found["differing_keys"]) == (0, [])


def test_the_majority_of_each_key_decides(copies, run):
    change(copies, "m0", b"/first")
    change(copies, "m2", b"/second")
    found = run("inspect m0 m1 m2")
    assert (found["exit"], found["differing_keys"]) == (1, ["/first", "/second"])
    assert [one["starts"] for one in found["inputs"]] == ["unsafe", "yes", "unsafe"]
    found = run("salvage m0 m1 m2 -o out.db")
    assert (found["exit"], found["base"]) == (0, "m1/member/snap/db")
    assert any("/first, /second" in text for text in found["warnings"])
    assert b"=wrong" not in (copies / "out.db").read_bytes()


def test_without_a_majority_the_operator_chooses(copies, run):
    change(copies, "m0", b"/first")
    shutil.copytree(copies / "m0", copies / "again")  # A second copy of a member is no second vote.
    assert any("--prefer=m1" in line for line in run("inspect m0 again m1")["next"])
    refusal = run("salvage m0 again m1 -o out.db --accept-loss")
    assert (refusal["exit"], refusal["codes"]) == (6, ["members-differ"])
    [chosen] = (line for line in refusal["next"][0].splitlines() if line.endswith("--prefer=m1"))
    assert run(chosen.partition("requorum ")[2])["base"] == "m1/member/snap/db"
    assert b"=wrong" not in (copies / "out.db").read_bytes()


def test_three_different_values_have_no_majority(copies, run):
    change(copies, "m0", b"/first")
    change(copies, "m1", b"/first", b"other")
    assert run("salvage m0 m1 m2 -o out.db --accept-loss")["codes"] == ["members-differ"]


def test_the_wal_decides_between_two_members(copies, run):
    change(copies, "m0", b"/new")
    assert run("salvage m0 m1 -o out.db")["base"] == "m1/member/snap/db"


def test_an_unknown_preference_is_wrong_input(run):
    assert run("salvage m0 m1 -o out.db --prefer m7")["exit"] == 4


def test_a_changed_value_in_the_newest_record_is_outvoted(members, copies, run):
    """Without WALs, that record also has to show that the databases share a history."""
    content = (members.parent / "seed.db").read_bytes()[:-32]
    for name, value in (("a", b"wrong"), ("b", b"right"), ("c", b"right")):
        (copies / f"{name}.db").write_bytes(content.replace(b"/third=right", b"/third=" + value))
    assert run("inspect a.db b.db c.db")["differing_keys"] == ["/third"]
    assert run("salvage a.db b.db c.db -o out.db --accept-loss")["base"] == "b.db"
    assert "No majority decides" in " ".join(run("salvage a.db b.db --rescue -o other.db --accept-loss")["losses"])
