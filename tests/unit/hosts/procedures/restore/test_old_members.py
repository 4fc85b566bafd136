"""The old cluster's members are dropped from a database that a tool before etcd 3.5 restores."""

import json
import subprocess
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from requorum.api import operations
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import read_buckets
from requorum.hosts.procedures.restore.changes import StageRestore
from requorum.offline.salvage.rebuild import clear_old_state
from requorum.offline.salvage.rescue.bolt_writer import write_database
from tests.unit.builders import emptied, machine
from tests.unit.hosts.procedures.restore.restores import ALL, RECOVERY, SNAPSHOT
from tests.unit.local_shell import LocalShell, stand_in

Contents = dict[bytes, list[tuple[bytes, bytes]]]
FORGOTTEN: Contents = {b"members": [], b"members_removed": []}


def write_snapshot(path: Path, member_count: int = 3) -> Contents:
    member = json.dumps({"peerURLs": ["https://etcd.example.com:2380"]}).encode()
    contents = {
        b"key": [((2).to_bytes(8, "big") + b"_" + bytes(8), b"\x0a\x03key")],
        b"members": [(b"%x" % (0x1000 + number), member) for number in range(member_count)],
        b"members_removed": [(b"dead", b"removed")],
        b"meta": [(b"consistent_index", (9).to_bytes(8, "big"))],
    }
    write_database(path, contents)
    return contents


def contents_of(path: Path) -> Contents:
    return {name: list(items) for name, items in read_buckets(path.read_bytes()).items()}


@pytest.fixture
def shell(tmp_path: Path) -> LocalShell:
    """Return a host whose `snapshot restore` only copies the file."""
    restore = 'mkdir -p "${!#}/member/snap" && cp "$3" "${!#}/member/snap/db"'
    stand_in(tmp_path / "bin", "etcdutl", restore)  # Otherwise the one beside another test's etcd would be used.
    return LocalShell(stand_in(tmp_path / "bin", "etcdctl", restore))


def stage_in(folder: Path, version: str, tool_version: str = "") -> StageRestore:
    paths = f"{folder}/snapshot.db", f"{folder}/new"
    return StageRestore("etcd-0", *paths, "m0", ("u",), "m0=u", "token", version, tool_version=tool_version)


@pytest.mark.parametrize(("version", "tool_version"), [("3.2.21", ""), ("3.4.23", "3.4.23"), ("3.5.16", "3.4.23")])
def test_staging_drops_only_the_members(shell: LocalShell, tmp_path: Path, version: str, tool_version: str) -> None:
    contents = write_snapshot(tmp_path / "snapshot.db")
    stage_in(tmp_path, version, tool_version).do(shell)
    database = tmp_path / "new.staged/member/snap/db"
    assert contents_of(database) == contents | FORGOTTEN
    assert contents_of(tmp_path / "snapshot.db") == contents
    # An abort compares these to tell whether etcd has run.
    state = subprocess.check_output(["stat", "-c", "%s %y", database], text=True, env={"LC_ALL": "C"})
    assert (tmp_path / "new.staged/database").read_text() == state


@pytest.mark.parametrize(("version", "tool_version"), [("3.5.0", ""), ("3.4.23", "3.5.16"), ("", "")])
def test_the_result_of_another_tool_is_not_touched(
    shell: LocalShell, tmp_path: Path, version: str, tool_version: str
) -> None:
    contents = write_snapshot(tmp_path / "snapshot.db")
    stage_in(tmp_path, version, tool_version).do(shell)
    assert len(shell.asked) == 1
    assert contents_of(tmp_path / "new.staged/member/snap/db") == contents


def test_a_resumed_run_edits_staged_data_but_not_installed_data(shell: LocalShell, tmp_path: Path) -> None:
    contents = write_snapshot(tmp_path / "snapshot.db")
    stage_in(tmp_path, "3.5.0").do(shell)  # as if the run had been killed before the edit
    (tmp_path / "new.staged").rename(tmp_path / "new.installed")
    assert not stage_in(tmp_path, "3.4.23").do(shell)
    assert contents_of(tmp_path / "new.installed/member/snap/db") == contents
    (tmp_path / "new.installed").rename(tmp_path / "new.staged")
    stage_in(tmp_path, "3.4.23").do(shell)
    assert contents_of(tmp_path / "new.staged/member/snap/db") == contents | FORGOTTEN


def test_a_bucket_of_several_pages_is_not_emptied(shell: LocalShell, tmp_path: Path) -> None:
    contents = write_snapshot(tmp_path / "snapshot.db", member_count=200)
    stage_in(tmp_path, "3.4.23").do(shell)
    assert contents_of(tmp_path / "new.staged/member/snap/db") == contents | {b"members_removed": []}


def test_the_change_knows_the_version_of_the_hosts_tool() -> None:
    host = replace(emptied(0), machine=machine(0, etcd_version="3.5.16", etcdctl_version="3.4.23", etcdutl_version=""))
    change = operations.restore.stage(host, RECOVERY, ALL, SNAPSHOT, PurePosixPath("/backup"))[-1]
    assert change.tool_version == "3.4.23"


@pytest.mark.parametrize(("release", "dropped"), [("3.2", FORGOTTEN), ("3.4", FORGOTTEN), ("3.5", {})])
def test_a_salvage_or_a_rebuild_drops_them_from_a_copy(tmp_path: Path, release: str, dropped: Contents) -> None:
    given = tmp_path / "snapshot.db"
    contents = write_snapshot(given)
    (tmp_path / "work").mkdir()
    snapshot = Snapshot("given", given.stat().st_size, "", 2, 1, etcd_version=release, local_path=str(given))
    result, _ = clear_old_state(snapshot, tmp_path / "work")
    assert contents_of(Path(result.local_path)) == contents | dropped
    assert contents_of(given) == contents
