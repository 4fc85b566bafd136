"""Stage a bumped copy of a real member's data."""

from pathlib import Path

from requorum.etcd.bump import DatabaseBump
from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.wal.log import LogReader
from requorum.hosts.procedures.bump import changes as bump
from tests.real_etcd.members import BUMP, FakeRemote
from tests.real_etcd.tail_cluster import Member


class FakeHost(FakeRemote):
    """Other tests run etcd on this machine too, so this host does not look for running ones."""

    def run(self, script, *, seconds, stdin=b"", **_):
        return super().run(script.replace("! etcd_lives", "true"), seconds=seconds, stdin=stdin)


def stop_and_stage(member: Member, force: bump.Force | None = None) -> Path:
    member.process.terminate()
    member.process.wait(60)
    snap, wal, staging = member.data / "member/snap", member.data / "member/wal", member.folder / "bump"
    original = (snap / "db").read_bytes()
    paths = map(str, (snap, wal, staging, member.folder / "scratch"))
    record, report = DatabaseBump(0, 0, BUMP), str(member.folder / "report")
    log, _ = LogReader(None).read([(path.name, path.read_bytes()) for path in wal.glob("*.wal")])
    version = member.etcd.version
    change = bump.StageBump("etcd-0", *paths, record, member.name, (), version, force=force, report=report, log=log)
    assert change.do(FakeHost(member))
    assert (snap / "db").read_bytes() == original
    return staging.with_suffix(".staged")


def copy_revision(member: Member, to: Path) -> int:
    member.copy_database(to)
    return read_image(to.read_bytes()).revision
