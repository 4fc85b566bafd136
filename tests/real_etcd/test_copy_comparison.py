"""A member is compared with a database file by hashes, with real etcd in the member and in the sandbox."""

import time
from dataclasses import replace
from pathlib import Path
from typing import cast

import pytest

from lab import wait
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import read_image
from requorum.etcd.versions import capabilities
from requorum.hosts.changes.backup import CopyTree
from requorum.hosts.survey.comparisons import hashes as copy_comparison
from requorum.hosts.survey.comparisons.hashes import DatabaseFile, has_same_hash
from requorum.remote import Remote
from tests.real_etcd.member_facts import facts_of
from tests.real_etcd.members import BUMP, FakeRemote, ctl, filled, put, restored, save
from tests.real_etcd.tail_cluster import Etcd, Member

BY_HASHKV, BY_CHECKSUM = "endpoint hashkv", "| cksum"


@pytest.fixture(autouse=True)
def no_database_is_small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(copy_comparison, "SMALL_BYTES", 0)


def confirmed_by(member: Member, snapshot: Snapshot, bumped_to: int = 0, size: int = 0) -> str:
    """Return the method that confirms the member's data; empty if none does."""
    fake, path = FakeRemote(member), Path(snapshot.local_path)
    remote, before, scratch = cast(Remote, fake), path.read_bytes(), path.with_name("scratch")
    db = read_image(before)
    file = DatabaseFile(remote, facts_of(member), str(path), replace(db, size=size or db.size), str(scratch))
    is_same = has_same_hash(remote, file.facts, file, bumped_to)
    assert (path.read_bytes(), scratch.exists()) == (before, False)
    return "" if not is_same else BY_CHECKSUM if fake.count(BY_CHECKSUM) else BY_HASHKV


def test_only_the_same_data_is_confirmed(etcds: list[Etcd], tmp_path: Path) -> None:
    for etcd in etcds:
        folder, method = tmp_path / etcd.version, BY_HASHKV if etcd.supports_hash else BY_CHECKSUM
        snapshot = filled(etcd, folder)
        others = [filled(etcd, folder / key.hex(), changed={key: b"another"}) for key in (b"k/0200", b"\0first")]
        with restored(etcd, snapshot, folder / "restored") as member:
            written = put(member, {b"k/0005": b"a client's write"})
            assert confirmed_by(member, snapshot) == method
            assert confirmed_by(member, others[0]) == ""
            assert confirmed_by(member, snapshot, size=1 << 40) == "", "the disk has no room for the sandbox"
            ctl(member, "compact", "--physical", str(snapshot.revision - 1))
            assert confirmed_by(member, snapshot) == method, "the sandbox compacts too"
            ctl(member, "compact", "--physical", str(snapshot.revision))  # Up to 3.4, hashkv refuses this revision.
            assert confirmed_by(member, snapshot)
            assert [confirmed_by(member, other) for other in others] == ["", ""]
            ctl(member, "compact", "--physical", str(written))
            assert confirmed_by(member, snapshot) == ""


def test_the_hash_that_was_saved_with_a_copy_replaces_the_sandbox(etcds: list[Etcd], tmp_path: Path) -> None:
    for etcd in (one for one in etcds if one.supports_hash):
        folder = tmp_path / etcd.version
        snapshot, other = filled(etcd, folder), filled(etcd, folder / "other", changed={b"k/0200": b"another"})
        copy = folder / "copy/member/snap/db"

        def compared(member: Member, copy: Path = copy) -> tuple[bool, bool]:
            """Return whether the member is confirmed, and whether that took a sandbox."""
            fake, own = FakeRemote(member), facts_of(member)
            file = DatabaseFile(fake, own, str(copy), read_image(copy.read_bytes()), str(tmp_path / "scratch"))
            return has_same_hash(fake, own, file), bool(fake.count("in a sandbox"))

        with restored(etcd, snapshot, folder / "restored") as member:
            database = member.data / "member/snap/db"
            wait.until(lambda at=database: time.time() - at.stat().st_ctime > 4, "etcd has stopped writing", 30)
            CopyTree("etcd-0", str(member.data), str(folder / "copy"), saves_hash=True).do(FakeRemote(member))
            put(member, {b"k/0005": b"a client's write"})
            assert compared(member) == (True, False)
            with restored(etcd, other, folder / "differs") as different:
                assert compared(different) == (False, True)
            copy.write_bytes(Path(other.local_path).read_bytes())
            assert compared(member) == (False, True), "the saved hash is not that of the new file"


def test_a_copy_with_users_is_hashed(etcds: list[Etcd], tmp_path: Path) -> None:
    for etcd in etcds:
        folder = tmp_path / etcd.version
        with restored(etcd, filled(etcd, folder), folder / "restored") as member:
            assert confirmed_by(member, filled(etcd, folder / "users", auth=True))


def test_a_copy_with_the_corrupt_alarm_is_compacted_and_hashed(etcds: list[Etcd], tmp_path: Path) -> None:
    for etcd in (one for one in etcds if one.supports_hash):
        folder = tmp_path / etcd.version
        with restored(etcd, filled(etcd, folder), folder / "restored") as member:
            member.client(30).call("maintenance/alarm", action="ACTIVATE", memberID="1", alarm="CORRUPT")
            snapshot = save(member, folder / "alarm.db")
            ctl(member, "alarm", "disarm")
            ctl(member, "compact", "--physical", str(snapshot.revision - 1))
            assert confirmed_by(member, snapshot) == BY_HASHKV


def test_a_bumped_member_is_confirmed(etcds: list[Etcd], tmp_path: Path) -> None:
    able = [etcd for etcd in etcds if capabilities(etcd.version).bumps_revision]
    if not able:
        pytest.skip("none of these etcd versions can bump the revision")
    for etcd in able:
        folder = tmp_path / etcd.version
        snapshot, other = filled(etcd, folder), filled(etcd, folder / "other", changed={b"k/0200": b"another"})
        with restored(etcd, snapshot, folder / "restored", BUMP) as member:
            put(member, {b"k/0200": b"a client's write"})
            assert confirmed_by(member, snapshot, snapshot.revision + BUMP) == BY_HASHKV
            assert confirmed_by(member, other, snapshot.revision + BUMP) == ""
