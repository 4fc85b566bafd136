"""Hashes confirm a bumped or restored member while clients write, without an export. Any other data still fails."""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path, PurePosixPath
from types import SimpleNamespace

import pytest

from requorum.audit.journal.file import Journal
from requorum.etcd.api.client import PROBE
from requorum.hosts.facts.bump import parse_forced_copy
from requorum.hosts.operations.backup import BackupPaths
from requorum.hosts.procedures.bump import changes as bump
from requorum.hosts.recovery import survivor_comparison as survivor
from requorum.hosts.survey.comparisons import hashes
from requorum.offline.backups.key_store import SnapshotStore
from tests.real_etcd.bumped_copies import FakeHost, copy_revision, stop_and_stage
from tests.real_etcd.member_facts import facts_of
from tests.real_etcd.members import compare, ctl, matches, put, restored, save
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, until
from tests.unit.builders import inventory

KEYS = {b"first": b"x", b"lease holder": b"x", b"last": b"the right value"}
EXPORTS = ("| cksum", "next_page")
"""One of these is in every command that lists all keys."""


@pytest.fixture(autouse=True)
def no_database_is_small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hashes, "SMALL_BYTES", 0)
    monkeypatch.setattr(survivor, "fetched_store", lambda _, path: nullcontext(SnapshotStore(Path(path).read_bytes())))


@contextmanager
def with_history(etcd: Etcd, folder: Path, keys: dict[bytes, bytes]) -> Iterator[Member]:
    """Yield a member with history before and after a compaction, as Kubernetes has. Its database is copied to `db`."""
    with Cluster.of(etcd, folder, 1) as cluster:
        [member] = cluster.members
        ctl(member, "compact", "--physical", str(put(member, {b"first": b"old", b"gone": b"x"})))
        put(member, {b"first": b"newer"})
        ctl(member, "del", "gone")
        revision = put(member, keys)
        until("the flush", lambda: copy_revision(member, folder / "db") == revision)
        yield member


def bump_and_write(member: Member, backup: Path, *, is_behind: bool) -> None:
    """Force and bump the member. The first client then overwrites a key, as a leader election does."""
    if is_behind:
        put(member, {b"only in the WAL": b"x"})
    member.directory = stop_and_stage(member, bump.Force(str(backup), False, is_behind, True)).name
    member.start([member])
    until("the bumped member", member.serves)
    put(member, {b"lease holder": b"another"})


def differences(member: Member, backup: Path) -> tuple[list[str], bool]:
    """Compare as step 45 does. Return the differences, and whether the keys were exported."""
    host, facts = FakeHost(member), facts_of(member)
    cluster = SimpleNamespace(
        survivor=SimpleNamespace(name=facts.name, surveyed=facts),
        run=SimpleNamespace(
            inventory=inventory(), remotes={facts.name: host}, journal=Journal(member.folder / "journal.jsonl")
        ),
        backup=BackupPaths(PurePosixPath(member.folder), "r1", None),
    )
    copy = parse_forced_copy((member.folder / "report").read_text())
    problems, skipped = survivor.compare_with_database(cluster, str(backup), copy.bumped, copy)
    assert skipped == ""
    lines = [line for problem in problems for line in problem.summary.splitlines()[1:]]
    return lines, any(host.count(text) for text in EXPORTS)


@pytest.mark.parametrize("is_behind", [pytest.param(False, marks=pytest.mark.always), True])
def test_only_the_same_keys_pass_after_a_bump(etcds: list[Etcd], tmp_path: Path, is_behind: bool) -> None:
    variants = {
        "same": (KEYS, []),
        "changed": (KEYS | {b"last": b"the wrong value"}, ["last: another value"]),
        "dropped": ({key: value for key, value in KEYS.items() if key != b"last"}, ["last: missing"]),
    }
    for etcd in (one for one in etcds if one.supports_hash):
        backup = tmp_path / etcd.version / "backup/db"
        backup.parent.mkdir(parents=True)
        for name, (keys, expected) in variants.items():
            with with_history(etcd, tmp_path / etcd.version / name, keys) as member:
                if name == "same":
                    (member.folder / "db").rename(backup)
                bump_and_write(member, backup, is_behind=is_behind)
                assert differences(member, backup) == (expected, bool(expected)), f"{name} on {etcd.version}"


def test_value_that_changes_after_the_sandbox_fails(etcds: list[Etcd], tmp_path: Path) -> None:
    """The running member is hashed, and not only the copy from which it started."""
    for etcd in (one for one in etcds if one.supports_hash):
        with with_history(etcd, tmp_path / etcd.version, KEYS) as member:
            backup = member.folder / "db"
            bump_and_write(member, backup, is_behind=True)
            member.process.terminate()
            member.process.wait(60)
            database = member.data / "member/snap/db"
            database.write_bytes(database.read_bytes().replace(b"the right value", b"the wrong value"))
            member.start([member])
            until("the damaged member", member.serves)
            assert differences(member, backup) == (["last: another value"], True)


def test_snapshot_that_is_compacted_at_its_own_revision_is_compared_by_hash(etcds: list[Etcd], tmp_path: Path) -> None:
    """An operator often compacts before a snapshot. A restore writes the test key before it compares."""
    for etcd in (one for one in etcds if one.supports_hash):
        folder, snapshots = tmp_path / etcd.version, []
        for name, keys in (("same", KEYS), ("changed", KEYS | {b"last": b"the wrong value"})):
            with with_history(etcd, folder / name, keys) as source:
                ctl(source, "compact", "--physical", str(put(source, {b"newest": b"x"})))
                snapshots.append(save(source, folder / f"{name}.db"))
        same, changed = snapshots
        with restored(etcd, same, folder / "restored") as member:
            ctl(member, "put", f"{PROBE}/etcd-0", "etcd-0")
            put(member, {b"lease holder": b"another"})
            found, remote = compare(same, member)
            assert (found, remote.count("next_page")) == (matches(same), 0)
            [problem], _ = compare(changed, member)[0]
            assert problem.summary.splitlines()[1:] == ["last: another value"]
