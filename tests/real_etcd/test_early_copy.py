"""A copy that is forced while its member still runs has every write, and is used only for the data that it was made from."""

import time
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from requorum.etcd.bump import DatabaseBump
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.operations.etcd import commit_record
from requorum.hosts.procedures.bump.changes import Force, StageBump
from requorum.hosts.procedures.bump.early_copy import BumpAlongside, EarlyCopy, UnusableCopyError, fields_of
from requorum.run.change import ChangeFailedError
from tests.real_etcd import tail_host
from tests.real_etcd.bumped_copies import FakeHost
from tests.real_etcd.members import BUMP, everything, put
from tests.real_etcd.tail_cluster import BUSY, Cluster, Etcd, Member, b64, until


@dataclass
class Survivor:
    """A former leader that is still running. Its WAL ends with a write that no other member has."""

    member: Member
    revision: int
    """That of the last acknowledged write."""

    def read(self) -> DataDir:
        return tail_host.read(tail_host.LocalHost(self.member.etcd), tail_host.facts_of(self.member.data))

    def change(self, data: DataDir, commit: int) -> StageBump:
        member, folder = self.member, self.member.folder
        snap, wal = member.data / "member/snap", member.data / "member/wal"
        force = Force(str(snap / "db"), False, data.unapplied_writes != 0, False, commit)
        paths = map(str, (snap, wal, folder / "bump", folder / "scratch"))
        record, report = DatabaseBump(0, 0, BUMP), str(folder / "report")
        return StageBump("etcd-0", *paths, record, member.name, (), member.etcd.version, force=force, report=report)

    def copy_early(self) -> EarlyCopy:
        data = self.read()
        change = self.change(data, data.last_keepable_index)
        early = BumpAlongside(**fields_of(change), commit=commit_record(data.log, data.last_keepable_index), size=0)
        revision = Future()
        try:
            revision.set_result(early.bump(FakeHost(self.member)))
        except ChangeFailedError as error:
            revision.set_exception(error)
        return EarlyCopy(early, data, revision)

    def stop(self) -> None:
        self.member.kill()

    def adopt(self, early: EarlyCopy, data: DataDir) -> StageBump:
        return early.adopt(FakeHost(self.member), self.change(data, data.commit), data)


@contextmanager
def without_quorum(etcd: Etcd, folder: Path) -> Iterator[Survivor]:
    with Cluster.of(etcd, folder, 3) as cluster:
        leader = next(member for member in cluster.members if is_leader(member))
        revision = put(leader, {b"acknowledged": b"x"})
        client = leader.client(0.5)
        for member in cluster.members:
            if member is not leader:
                member.kill()
        with suppress(*BUSY):
            client.call("kv/put", key=b64(b"uncommitted"), value=b64(b"x"))
        database = leader.data / "member/snap/db"
        until("a database that has settled", lambda: time.time() - database.stat().st_ctime > 4)
        yield Survivor(leader, revision)


def is_leader(member: Member) -> bool:
    status = member.client(30).call("maintenance/status")
    return status["leader"] == status["header"]["member_id"]


def test_copy_has_the_uncommitted_write_and_is_adopted_only_for_the_same_data(etcds: list[Etcd], tmp_path) -> None:
    for etcd in etcds:
        with without_quorum(etcd, tmp_path / etcd.version) as survivor:
            member, early = survivor.member, survivor.copy_early()
            assert early.surveyed.has_tail
            assert not (member.folder / "bump.staged").exists()
            survivor.stop()
            with pytest.raises(UnusableCopyError, match="another commit index"):  # as with `keep_tail: false`
                survivor.adopt(early, survivor.read())

            assert tail_host.kept(etcd, member.data).word == tail_host.PREDICTED
            stopped = survivor.read()
            longer = replace(stopped, log=replace(stopped.log, last_index=stopped.log.last_index + 1))
            with pytest.raises(UnusableCopyError, match="other entries"):
                survivor.adopt(early, longer)
            with pytest.raises(UnusableCopyError, match="another revision"):
                survivor.adopt(early, replace(stopped, db=replace(stopped.db, revision=stopped.db.revision + 1)))
            commit = early.change.commit
            for offset in (commit.offset - 1, commit.offset + 9):  # in the survivor's records, and in the appended one
                segment = member.folder / "bump.part/member/wal" / commit.segment
                with flipped(segment, offset), pytest.raises(UnusableCopyError, match="WAL differs"):
                    survivor.adopt(early, stopped)

            assert survivor.adopt(early, stopped).do(FakeHost(member))
            member.directory = "bump.staged"
            member.start([member])
            until("the member, alone and without the flag", member.serves)
            served = everything(member)
            revisions = {item["key"]: int(item["mod_revision"]) for item in served["kvs"]}
            assert revisions == {b64(b"acknowledged"): survivor.revision, b64(b"uncommitted"): survivor.revision + 1}
            assert int(served["header"]["revision"]) == survivor.revision + 1 + BUMP
            assert f"written {b64(b'uncommitted')}" in (member.folder / "report").read_text()


@contextmanager
def flipped(path: Path, offset: int) -> Iterator[None]:
    with path.open("r+b", buffering=0) as file:
        file.seek(offset)
        [byte] = file.read(1)
        file.seek(offset)
        file.write(bytes([byte ^ 1]))
        yield
        file.seek(offset)
        file.write(bytes([byte]))


def test_database_that_is_being_written_is_not_copied(etcds: list[Etcd], tmp_path: Path) -> None:
    with without_quorum(etcds[-1], tmp_path) as survivor:
        (survivor.member.data / "member/snap/db").touch()
        early = survivor.copy_early()
        with pytest.raises(UnusableCopyError, match="etcd is writing to its database"):
            survivor.adopt(early, early.surveyed)
