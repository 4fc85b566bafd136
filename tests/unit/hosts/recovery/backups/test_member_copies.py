"""A copy that `snapshot status` cannot read is accepted only if nothing says that it is damaged."""

from pathlib import Path, PurePosixPath
from types import SimpleNamespace

import pytest

from requorum.etcd.storage.backend import read_image
from requorum.hosts.recovery.backups.member_copies import verified_revision
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from requorum.remote import UnexpectedOutputError
from tests.unit.builders import facts, machine
from tests.unit.hosts.facts.samples import Sample
from tests.unit.local_shell import LocalShell, stand_in

CHECK = "Error: snapshot file integrity check failed. 2 errors found.\npage 4: unreachable unfreed\n"


def verify(directory: Path, content: bytes, failure: str) -> tuple[int, str]:
    database = directory / "copy/member/snap/db"
    database.parent.mkdir(parents=True)
    database.write_bytes(content)

    def fails(_: str) -> int:
        raise UnexpectedOutputError("etcd-0", expected="an answer", found=failure, advice="")

    cluster = SimpleNamespace(run=SimpleNamespace(remotes={"etcd-0": LocalShell()}))
    return verified_revision(cluster, SimpleNamespace(name="etcd-0", snapshot_revision=fails), PurePosixPath(database))


@pytest.mark.parametrize("failure", ["panic: nil pointer dereference", f"{CHECK}page 5: unreachable unfreed"])
def test_a_readable_copy_is_accepted_with_a_note(tmp_path: Path, failure: str) -> None:
    content = Sample("3.4.23").snapshot()
    revision, note = verify(tmp_path, content, failure)
    assert revision == read_image(content).revision > 1
    assert failure.partition("\n")[0] in note


@pytest.mark.parametrize(
    ("size", "failure"),
    [
        (None, f"{CHECK}page 5: multiple references"),
        (None, "panic: freepages: failed to get all reachable pages"),
        (9000, "panic"),
        (0, "invalid database"),
    ],
)
def test_a_damaged_copy_is_refused(tmp_path: Path, size: int | None, failure: str) -> None:
    with pytest.raises(UnexpectedOutputError) as refused:
        verify(tmp_path, Sample("3.4.23").snapshot()[:size], failure)
    assert f"mv -T {tmp_path}/copy {tmp_path}/copy.rejected" in refused.value.advice


@pytest.mark.parametrize("is_assumed", [False, True], ids=["known to the survey", "found after the extraction"])
def test_without_etcdutl_requorum_reads_the_snapshot(tmp_path: Path, is_assumed: bool) -> None:
    host = facts(0, machine=machine(0, etcd_version="3.6.4", tools_assumed=is_assumed))
    shell = LocalShell(stand_in(tmp_path / "bin", "etcdctl", "echo etcdctl version: 3.6.4"), alone=True)
    member = EtcdMember(SimpleNamespace(remotes={host.name: shell}, survey={host.name: host}), host.name, host)
    content = Sample("3.4.23").snapshot()
    snapshot = tmp_path / "snapshot.db"
    snapshot.write_bytes(content)
    assert member.snapshot_revision(str(snapshot)) == read_image(content).revision

    snapshot.write_bytes(content[:8192].ljust(len(content), b"\0"))
    with pytest.raises(UnexpectedOutputError, match="invalid database"):
        member.snapshot_revision(str(snapshot))
