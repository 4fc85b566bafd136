"""What cannot be read is reported, and is never taken for absent."""

import shlex
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.cli.init.ansible.files import variable_files
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.inputs import open_inputs
from requorum.plugin.site.directories import load_sites
from requorum.run.snapshots.found import describe_found
from requorum.run.snapshots.search import search_control_node, search_host
from tests.file_modes import OBEYING_MODES, unreadable
from tests.unit.offline.backups.stored_backups import FakeRemote, saved
from tests.unit.run.snapshots.snapshot_files import GOOD, accepted, refused, write

NOT_LISTED, NOT_ENTERED = 0o100, 0o400


class UnprivilegedRemote(FakeRemote):
    def run(self, script: str, **options):
        return super().run(shlex.join([*OBEYING_MODES, "bash", "-c", script]), **options)


@pytest.mark.parametrize(
    ("part", "mode"), [("", 0), ("new", 0), ("new", NOT_LISTED), ("new", NOT_ENTERED), ("new/b.db", 0)]
)
def test_a_search_names_what_it_could_not_read(tmp_path: Path, part: str, mode: int) -> None:
    directory = tmp_path / "all"
    write(directory / "a.db", GOOD)
    write(directory / "new/b.db", GOOD)
    with unreadable(directory / part, mode):
        text = describe_found(search_control_node(directory, "prod"), [str(directory)])
        problem = refused(directory)  # The only snapshot that can be read may be the older one.
    assert "could not be searched" in text
    assert f"{directory / part}" in text.partition("could not be searched")[2]
    assert "Permission denied" in text
    assert str(directory / part) in problem.summary


@pytest.mark.parametrize("part", ["", "manifest.json"])
def test_an_unreadable_backup_hides_neither_itself_nor_the_others(tmp_path: Path, part: str) -> None:
    older = saved(tmp_path, hours=2)
    newer = saved(tmp_path, hours=1)
    with unreadable(newer.directory / part):
        snapshots = search_control_node(tmp_path, "prod")
    faults = [(snapshot.source, snapshot.fault) for snapshot in snapshots]
    assert faults == [(str(older.directory), ""), (str(newer.directory), "Permission denied")]


def test_a_doubted_backup_is_offered_and_restored_with_its_doubt(tmp_path: Path) -> None:
    backup = saved(tmp_path, hours=1, snapshot=GOOD, doubt="The members differ.")
    assert "may be wrong" in describe_found(search_control_node(tmp_path, "prod"), [])
    assert any("The members differ." in note for note in accepted(backup.directory).notes)


def test_a_search_on_a_host_tells_unreadable_from_absent(tmp_path: Path) -> None:
    remote = UnprivilegedRemote()
    write(tmp_path / "all/new/b.db", GOOD)
    assert search_host(remote, str(tmp_path / "absent")) == []
    assert [snapshot.fault for snapshot in search_host(remote, str(tmp_path / "all"))] == [""]
    with unreadable(tmp_path / "all/new"):
        [snapshot] = search_host(remote, str(tmp_path / "all"))
    assert "unreadable" in snapshot.fault


def test_the_other_segments_of_a_wal_are_not_overlooked(tmp_path: Path) -> None:
    segment = write(tmp_path / "copy/0000000000000000-0000000000000000.wal", bytes(64))
    with (
        unreadable(segment.parent, NOT_LISTED),
        pytest.raises(SnapshotError) as raised,
        open_inputs([segment], []),
    ):
        pass
    assert raised.value.problem.code == "snapshot-unreadable"


def test_ansibles_variables_are_not_overlooked(tmp_path: Path) -> None:
    write(tmp_path / "host_vars/a.yml", b"ansible_port: 2222")
    with unreadable(tmp_path / "host_vars"):
        assert variable_files(tmp_path / "host_vars", "a") != []


def faults_of(config: pytest.Config, root: Path) -> str:
    [site] = load_sites(config, [root], SimpleNamespace(are_checks=False), ())
    return "".join(site.faults.values())


@pytest.mark.parametrize(
    ("part", "mode"), [("runbook", NOT_ENTERED), ("runbook/more", NOT_ENTERED), ("runbook/more", 0)]
)
def test_a_sites_steps_do_not_vanish(pytestconfig: pytest.Config, tmp_path: Path, part: str, mode: int) -> None:
    write(tmp_path / "runbook/more/deeper/test_notify.py", b"")
    with unreadable(tmp_path / part, mode):
        assert "cannot be read: Permission denied" in faults_of(pytestconfig, tmp_path)


@pytest.mark.parametrize("link", ["runbook", "runbook/shared"])
def test_a_link_to_missing_steps_is_a_fault(pytestconfig: pytest.Config, tmp_path: Path, link: str) -> None:
    (tmp_path / link).parent.mkdir(exist_ok=True)
    (tmp_path / link).symlink_to(tmp_path / "not-mounted")
    assert f"{tmp_path / link} cannot be read" in faults_of(pytestconfig, tmp_path)
