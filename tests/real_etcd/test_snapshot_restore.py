"""The sandbox for a snapshot, and the comparison of a restored member with it, against real etcd."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from requorum.etcd.snapshot import Snapshot
from requorum.etcd.versions import capabilities
from requorum.hosts.changes.sandbox_restore import NOT_RESTORED
from requorum.hosts.facts.state import key_pages
from requorum.hosts.procedures.restore.trial import trial_script
from requorum.offline.backups.snapshot_file import read_file
from tests.real_etcd.members import BUMP, KEYS, compare, ctl, filled, matches, put, restored, save
from tests.real_etcd.tail_cluster import Cluster, Etcd


@pytest.fixture(autouse=True)
def small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_pages, "LARGEST_PAGE", 30_000)


def test_a_restored_member_matches_and_any_other_does_not(etcds: list[Etcd], tmp_path: Path) -> None:
    for etcd in etcds:
        folder = tmp_path / etcd.version
        snapshot = filled(etcd, folder)
        assert (snapshot.key_count, snapshot.revision) == (len(KEYS) + 1, 8)
        other = filled(etcd, folder / "other", changed={b"k/0200": b"secret", b"\0first": b"secret", b"more": b""})
        with restored(etcd, snapshot, folder / "restored") as member:
            written = put(member, {b"k/0005": b"a client's write", b"new": b"x"})
            found, remote = compare(snapshot, member)
            assert found == matches(snapshot)
            assert bool(remote.count("next_page")) != etcd.supports_hash, "etcd's own hash is enough"
            found, remote = compare(snapshot, member, by_hash=False)
            assert found == matches(snapshot)
            assert remote.count("--limit") == 1, "only the page of the keys that begin with NUL is fetched"

            [problem], _ = compare(other, member)[0]
            expected = ["\0first: another value", "k/0200: another value", "more: missing"]
            assert problem.summary.splitlines()[1:] == expected

            ctl(member, "compact", "--physical", str(written))
            problems, [note] = compare(snapshot, member)[0]
            assert not problems
            assert f"1 of the snapshot's {snapshot.key_count} keys were not compared" in note
            [problem], _ = compare(other, member)[0]
            assert problem.summary.splitlines()[1:] == expected[:2]


def test_a_member_that_is_behind_or_has_more_differs(etcds: list[Etcd], tmp_path: Path) -> None:
    with Cluster.of(etcds[-1], tmp_path / "first", 1) as first, Cluster.of(etcds[-1], tmp_path / "second", 1) as second:
        [source], [member] = first.members, second.members
        empty = save(source, tmp_path / "empty.db")
        assert compare(empty, member, by_hash=False)[0] == matches(empty)
        put(source, {b"a": b"1"})
        snapshot = save(source, tmp_path / "one.db")
        [problem], _ = compare(snapshot, member)[0]
        assert "has not reached revision 2" in problem.summary
        put(member, {b"0": b"1", b"a": b"1"})
        [problem], _ = compare(snapshot, member)[0]
        assert problem.summary.splitlines()[1:] == ["0: not in the snapshot"]


def test_a_member_is_compared_after_a_bump(etcds: list[Etcd], tmp_path: Path) -> None:
    able = [etcd for etcd in etcds if capabilities(etcd.version).bumps_revision]
    if not able:
        pytest.skip("none of these etcd versions can bump the revision")
    for etcd in able:
        folder = tmp_path / etcd.version
        snapshot, other = filled(etcd, folder), filled(etcd, folder / "other", changed={b"k/0200": b"another"})
        with restored(etcd, snapshot, folder / "restored", BUMP) as member:
            found, remote = compare(snapshot, member, BUMP)
            assert (found, remote.count("next_page")) == (matches(snapshot), 0)
            assert put(member, {b"k/0200": b"a client's write"}) == snapshot.revision + BUMP + 1
            assert compare(snapshot, member, BUMP)[0] == matches(snapshot)
            [problem], _ = compare(other, member, BUMP)[0]
            assert problem.summary.splitlines()[1:] == ["k/0200: another value"]
            again = save(member, folder / "again.db")
        assert (again.key_count, again.revision) == (snapshot.key_count, snapshot.revision + BUMP + 1)
        for bump in (0, BUMP):  # the record of the first bump is in this snapshot
            with restored(etcd, again, folder / "twice", bump) as member:
                found, remote = compare(again, member, bump)
                assert (found, remote.count("next_page")) == (matches(again), 0)
                assert compare(again, member, bump, by_hash=False)[0] == matches(again)


def try_in_sandbox(etcd: Etcd, snapshot: Snapshot, folder: Path) -> subprocess.CompletedProcess[str]:
    scratch = folder / "scratch"
    script = trial_script(snapshot, snapshot.local_path, str(scratch), str(folder / "none"), etcd.version, 0)
    env = {"PATH": etcd.path, "LC_ALL": "C", "etcd_path": str(etcd.folder / "etcd")}
    done = subprocess.run(["bash", "-c", script], env=env, capture_output=True, text=True, timeout=120, check=False)
    assert not scratch.exists()
    return done


def count_in(done: subprocess.CompletedProcess[str]) -> Any:
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)["count"]


@pytest.mark.parametrize("auth", [False, True])
def test_the_sandbox_serves_the_snapshot(etcds: list[Etcd], tmp_path: Path, auth: bool) -> None:
    for etcd in etcds:
        folder = tmp_path / etcd.version
        snapshot = filled(etcd, folder, auth=auth)
        path = Path(snapshot.local_path)
        content = path.read_bytes()
        assert snapshot.auth_enabled == auth
        assert count_in(try_in_sandbox(etcd, snapshot, folder)) == snapshot.key_count
        assert path.read_bytes() == content
        if auth:
            continue
        path.write_bytes(content[:-32])
        assert count_in(try_in_sandbox(etcd, read_file(path, "db"), folder)) == snapshot.key_count
        path.write_bytes(content[:-32] + bytes(32))
        rejected = try_in_sandbox(etcd, snapshot, folder)
        assert (rejected.returncode, rejected.stderr.splitlines()[0]) == (1, NOT_RESTORED)
        assert "expected sha256" in rejected.stderr


def test_a_stored_alarm_does_not_fail_the_sandbox(etcds: list[Etcd], tmp_path: Path) -> None:
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 1) as cluster:
            [member] = cluster.members
            put(member, {b"a": b"1"})
            alarm = "CORRUPT" if etcd.supports_hash else "NOSPACE"
            member.client(30).call("maintenance/alarm", action="ACTIVATE", memberID="1", alarm=alarm)
            snapshot = save(member, tmp_path / f"{etcd.version}.db")
        assert count_in(try_in_sandbox(etcd, snapshot, tmp_path)) == 1
