"""Move a data directory aside and back, really run with bash in a temporary directory."""

import contextlib
import os
import shlex
import shutil
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from requorum.hosts import operations
from requorum.hosts.changes.data_dir import MoveAside, MoveBack
from requorum.hosts.facts.host import HostFacts
from requorum.run.change import ChangeFailedError
from tests.unit.builders import STOPPED, conf, facts, machine, name, recovery_marker, unit
from tests.unit.local_shell import LocalShell, Said

HOST = name(0)


@pytest.fixture
def shell() -> LocalShell:
    return LocalShell()


def data_dir(directory: Path) -> Path:
    found = directory / "etcd data"
    (found / "member" / "wal").mkdir(parents=True)
    (found / "member" / "wal" / "0.wal").write_text("log")
    (found / ".hidden").write_text("x")
    (found / "openshift-backup-20261105").mkdir()
    found.chmod(0o700)
    return found


def test_move_aside_takes_everything_but_backups(tmp_path: Path, shell: LocalShell) -> None:
    directory = data_dir(tmp_path)
    if os.geteuid() == 0:
        os.chown(directory, 1234, 2345)
    to = directory / "openshift-backup-requorum-r1"
    change = MoveAside(HOST, str(directory), str(to))
    assert change.do(shell)
    assert sorted(os.listdir(directory)) == ["openshift-backup-20261105", "openshift-backup-requorum-r1"]
    assert (to / "1" / "member" / "wal" / "0.wal").read_text() == "log"
    assert (to / "1" / ".hidden").read_text() == "x"
    kept, made = directory.stat(), (to / "1").stat()
    assert (made.st_mode, made.st_uid, made.st_gid) == (kept.st_mode, kept.st_uid, kept.st_gid)
    assert not change.do(shell)


def test_a_second_move_aside_overwrites_nothing(tmp_path: Path, shell: LocalShell) -> None:
    """A joiner started and failed, leaving files with the same names."""
    directory = data_dir(tmp_path)
    to = directory / "openshift-backup-requorum-r1"
    change = MoveAside(HOST, str(directory), str(to))
    change.do(shell)
    (directory / "member").mkdir()
    (directory / "member" / "second").touch()
    assert change.do(shell)
    assert (to / "1" / "member" / "wal" / "0.wal").read_text() == "log"
    assert (to / "2" / "member" / "second").exists()


def test_move_aside_resumes_after_an_interrupted_pass(tmp_path: Path, shell: LocalShell) -> None:
    directory = data_dir(tmp_path)
    to = directory / "openshift-backup-requorum-r1"
    (to / "1").mkdir(parents=True)
    (directory / ".hidden").rename(to / "1" / ".hidden")
    assert MoveAside(HOST, str(directory), str(to)).do(shell)
    assert sorted(p.name for p in to.glob("*/*")) == [".hidden", "member"]


def test_move_aside_resumes_in_the_directory_of_the_interrupted_pass(tmp_path: Path, shell: LocalShell) -> None:
    """The first pass alone must contain the original data."""
    directory = data_dir(tmp_path)
    to = directory / "openshift-backup-requorum-r1"
    (to / "1.part").mkdir(parents=True)
    (directory / ".hidden").rename(to / "1.part" / ".hidden")
    change = MoveAside(HOST, str(directory), str(to))
    assert change.do(shell)
    assert sorted(str(p.relative_to(to)) for p in to.glob("*/*")) == ["1/.hidden", "1/member"]
    (to / "1").rename(to / "1.part")
    assert change.do(shell), "everything was moved, but the pass was not renamed"
    assert [p.name for p in to.iterdir()] == ["1"]


def test_move_aside_of_an_empty_directory_does_nothing(tmp_path: Path, shell: LocalShell) -> None:
    assert not MoveAside(HOST, str(tmp_path), f"{tmp_path}/openshift-backup-requorum-r1").do(shell)
    assert os.listdir(tmp_path) == []


def test_move_aside_of_a_missing_directory_fails(tmp_path: Path, shell: LocalShell) -> None:
    gone = tmp_path / "gone"
    with pytest.raises(ChangeFailedError, match="does not exist"):
        MoveAside(HOST, str(gone), f"{gone}/openshift-backup-requorum-r1").do(shell)


def test_move_aside_leaves_lost_and_found(tmp_path: Path, shell: LocalShell) -> None:
    directory = data_dir(tmp_path)
    (directory / "lost+found").mkdir()
    change = MoveAside(HOST, str(directory), f"{directory}/openshift-backup-requorum-r1")
    assert change.do(shell)
    assert sorted(os.listdir(directory)) == ["lost+found", "openshift-backup-20261105", "openshift-backup-requorum-r1"]
    assert not change.do(shell)


def test_move_aside_follows_a_symlink_to_the_data(tmp_path: Path, shell: LocalShell) -> None:
    """Regression: with etcd's disk mounted elsewhere, the directory was taken for empty."""
    directory, link = data_dir(tmp_path), tmp_path / "link"
    link.symlink_to(directory)
    assert MoveAside(HOST, str(link), f"{link}/openshift-backup-requorum-r1").do(shell)
    assert (directory / "openshift-backup-requorum-r1" / "1" / "member" / "wal" / "0.wal").read_text() == "log"
    assert sorted(os.listdir(directory)) == ["openshift-backup-20261105", "openshift-backup-requorum-r1"]


@dataclass
class OtherSystem(LocalShell):
    """A host whose /var/lib is redirected to `var_lib`."""

    var_lib: Path = Path()

    def run(self, script: str, *, seconds: float, change: bool = False) -> Said:
        return super().run(script.replace("/var/lib", shlex.quote(str(self.var_lib))), seconds=seconds, change=change)


@pytest.mark.parametrize("linked", [False, True])
def test_move_aside_of_a_system_directory_is_refused(tmp_path: Path, linked: bool) -> None:
    """This applies regardless of the survey, and also through a symlink."""
    directory = data_dir(tmp_path)
    before = sorted(directory.rglob("*"))
    (tmp_path / "link").symlink_to(directory)
    data = tmp_path / "link" if linked else directory
    with pytest.raises(ChangeFailedError, match="a system directory") as failed:
        MoveAside(HOST, str(data), f"{data}/openshift-backup-requorum-r1").do(OtherSystem(var_lib=directory))
    assert f"{directory}/requorum" in str(failed.value)
    assert sorted(directory.rglob("*")) == before


def test_after_move_aside_there_is_no_data() -> None:
    moved = MoveAside(HOST, "/var/lib/etcd", "/var/lib/etcd/openshift-backup-requorum-r1").after(facts(0))
    assert not moved.has_data
    assert moved.machine.data_entries == ()


# -- moving back


@dataclass
class Crashing(LocalShell):
    """A host without an etcd process that goes down after `moves` calls of `mv`."""

    moves: int = 0

    def run(self, script: str, *, seconds: float, change: bool = False) -> Said:
        left = shlex.quote(str(self.left))
        counted = f"""mv() {{
  local n; n=$(cat {left})
  [ "$n" -gt 0 ] || kill -9 $$ $BASHPID
  echo $((n - 1)) > {left}; command mv "$@"
}}"""
        self.left.write_text(str(self.moves))
        lives = "! etcd_lives ||"
        return super().run(f"{counted}\n{script.replace(lives, 'true ||')}", seconds=seconds, change=change)

    left: Path = Path()


@pytest.fixture
def alone() -> LocalShell:
    """Return a shell that sees no etcd process, whatever else runs on this machine."""
    return LocalShell(alone=True)


class Moved:
    """A data directory with a separate WAL directory, which the operations of one recovery move aside and back."""

    def __init__(self, directory: Path, alone: LocalShell) -> None:
        self.data, self.log, self.shell = data_dir(directory), directory / "log", alone
        self.log.mkdir()
        (self.log / "5.wal").write_text("log")
        (self.log / "6.wal").write_text("newer")
        self.aside = self.data / "openshift-backup-requorum-r1"
        self.after = self.data / "openshift-backup-requorum-r1-after"
        self.found = self.tree()

    def tree(self) -> dict[str, str]:
        """Return every path with its content, except for what a failed join has left."""
        paths = sorted(p for top in (self.data, self.log) for p in top.rglob("*") if self.after not in (p, *p.parents))
        return {str(path): path.read_text() if path.is_file() else "" for path in paths}

    def join(self) -> None:
        """Leave the files of a learner that started here and was removed."""
        (self.data / "member" / "snap").mkdir(parents=True)
        (self.data / "member" / "snap" / "db").write_text("the learner's")
        (self.log / "0.wal").write_text("the learner's")
        (self.log / "5.wal").write_text("the learner's")

    def host(self) -> HostFacts:
        """Return the host as a survey would find it."""
        begun = replace(recovery_marker(), recovery="r1")
        there = {path.parent for path in self.aside.rglob("[0-9]*") if path.is_dir()}
        found = frozenset(str(path).partition("requorum-")[2] for path in there)
        settings = conf(0, ETCD_DATA_DIR=str(self.data), ETCD_WAL_DIR=str(self.log))
        here = machine(0, has_wal=any(self.log.glob("*.wal")), data_aside=found)
        return facts(0, unit=unit(STOPPED, fenced=True), conf=settings, machine=here, marker=begun)

    def out(self, shell: LocalShell | None = None) -> None:
        """Move the data aside. Raises ChangeFailedError if that is interrupted."""
        for change in operations.etcd.move_member_aside(self.host(), "r1"):
            change.do(shell or self.shell)

    def back(self, shell: LocalShell | None = None) -> None:
        """Move the data back. Raises ChangeFailedError if that is interrupted."""
        for change in operations.etcd.restore_data(self.host()):
            change.do(shell or self.shell)


@pytest.fixture
def moved(tmp_path: Path, alone: LocalShell) -> Moved:
    return Moved(tmp_path, alone)


def test_data_and_a_separate_wal_are_moved_back(moved: Moved) -> None:
    """Regression: the WAL was moved back into the data directory, so the host never matched its baseline."""
    moved.out()
    assert sorted(path.name for path in moved.aside.glob("log/1/*")) == ["5.wal", "6.wal"]
    moved.log.rmdir()  # as etcd does when it creates a WAL
    moved.back()
    assert moved.tree() == moved.found
    assert not moved.after.exists()
    assert operations.etcd.restore_data(moved.host()) == []


def test_files_of_other_programs_stay_in_place(moved: Moved) -> None:
    """An entry script may delete the data if it misses its marker."""
    moved.out()
    assert [path.name for path in (moved.aside / "1").iterdir()] == ["member"]
    moved.join()
    (moved.data / "pid").write_text("new")
    moved.back()
    assert moved.tree() == moved.found | {str(moved.data / "pid"): "new"}


def test_a_wal_directory_inside_the_data_directory_is_moved_too(tmp_path: Path, shell: LocalShell) -> None:
    data = data_dir(tmp_path)
    (data / "log").mkdir()
    host = facts(0, conf=conf(0, ETCD_DATA_DIR=str(data), ETCD_WAL_DIR=f"{data}/log"))
    for change in operations.etcd.move_member_aside(host, "r1"):
        change.do(shell)
    assert sorted(os.listdir(data / "openshift-backup-requorum-r1/1")) == ["log", "member"]


@pytest.mark.parametrize("is_created_again", [False, True])
def test_what_an_earlier_release_moved_aside_comes_back(moved: Moved, is_created_again: bool) -> None:
    MoveAside(HOST, str(moved.data), str(moved.aside)).do(moved.shell)
    if is_created_again:
        (moved.data / ".hidden").write_text("new")
    moved.back()
    assert moved.tree() == moved.found | {str(moved.data / ".hidden"): "new" if is_created_again else "x"}
    assert [path.read_text() for path in moved.after.rglob(".hidden")] == ["x"] * is_created_again


@pytest.mark.parametrize("joins", [1, 2])
def test_the_data_of_failed_joins_makes_way_for_the_original(moved: Moved, joins: int) -> None:
    """Regression: after a join rollback nothing was moved back, and the removed learner's data counted as the original."""
    for _ in range(joins):
        moved.out()
        moved.join()
    moved.back()
    assert moved.tree() == moved.found
    kept = [path for path in moved.after.rglob("*") if path.is_file()]
    assert {path.read_text() for path in kept} == {"the learner's"}
    assert len(kept) == 3 * joins
    assert operations.etcd.restore_data(moved.host()) == []


@pytest.mark.parametrize("moves", range(7))
@pytest.mark.parametrize("again", [False, True], ids=["aborted again", "resumed, and aborted again"])
def test_an_interrupted_move_back_is_resumed(moved: Moved, tmp_path: Path, moves: int, again: bool) -> None:
    """A second join was in progress. Wherever the abort is interrupted, the original and the joins' data stay apart."""
    moved.out()
    moved.join()
    moved.out()
    moved.join()
    with contextlib.suppress(ChangeFailedError):
        moved.back(Crashing(moves=moves, left=tmp_path / "left"))
    if again:
        moved.out()
    moved.back()
    assert moved.tree() == moved.found


@pytest.mark.parametrize("moves", range(6))
@pytest.mark.parametrize("again", [False, True], ids=["aborted", "resumed, and aborted"])
def test_an_interrupted_move_aside_is_restored_completely(
    moved: Moved, tmp_path: Path, moves: int, again: bool
) -> None:
    with contextlib.suppress(ChangeFailedError):
        moved.out(Crashing(moves=moves, left=tmp_path / "left"))
    if again:
        moved.out()
        moved.join()
    moved.back()
    assert moved.tree() == moved.found


@pytest.fixture
def log(tmp_path: Path) -> Iterator[Path]:
    """Yield a WAL directory on another file system than the data."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as elsewhere:
        if Path(elsewhere).stat().st_dev == tmp_path.stat().st_dev:
            pytest.skip("/dev/shm is not a separate file system")
        yield Path(elsewhere)


def test_an_interrupted_copy_across_file_systems_is_repeated(log: Path, tmp_path: Path, alone: LocalShell) -> None:
    data = tmp_path / "data"
    part = data / "openshift-backup-requorum-r1" / "log" / "1.part"
    part.mkdir(parents=True)
    for name_, there in (("0.wal", "whole"), ("1.wal", "whole"), ("2.wal", "")):
        (log / name_).write_text("whole")
        (part / name_).write_text("whole") if there and name_ == "0.wal" else None
    (part / "requorum.tmp").write_text("who")
    aside = MoveAside(HOST, str(log), str(part.parent), needed=False)
    assert aside.do(alone)
    assert list(log.iterdir()) == []
    assert {path.name: path.read_text() for path in (part.parent / "1").glob("*.wal")} == dict.fromkeys(
        ("0.wal", "1.wal", "2.wal"), "whole"
    )
    assert MoveBack(HOST, str(log), str(part.parent), f"{data}/after/log").do(alone)
    assert {path.name: path.read_text() for path in log.iterdir()} == dict.fromkeys(
        ("0.wal", "1.wal", "2.wal"), "whole"
    )


@pytest.mark.parametrize("cut", ["never", "in the copy", "in the removal"])
def test_a_directory_on_another_file_system_is_copied_completely_before_it_is_deleted(
    log: Path, tmp_path: Path, alone: LocalShell, cut: str
) -> None:
    """An operator keeps older segments in the WAL directory. An interrupted `mv` would leave half of them on either side."""
    data = tmp_path / "data"
    part = data / "openshift-backup-requorum-r1" / "log" / "1.part"
    part.mkdir(parents=True)
    files = {"old/0.wal": "first", "old/more/1.wal": "second"}
    (log / "old" / "more").mkdir(parents=True)
    (log / "old" / "link").symlink_to("nowhere")
    copied = {"never": None, "in the copy": part / "requorum.tmp", "in the removal": part / "old"}[cut]
    for file, content in files.items():
        (log / file).write_text(content)
    if copied:
        shutil.copytree(log / "old", copied, symlinks=True)
        (copied / "0.wal" if cut == "in the copy" else log / "old" / "0.wal").unlink()
    found = {**files, "old/link": "nowhere"}
    assert MoveAside(HOST, str(log), str(part.parent), needed=False).do(alone)
    assert (list(log.iterdir()), contents(part.parent / "1", "old")) == ([], found)
    assert MoveBack(HOST, str(log), str(part.parent), f"{data}/after/log").do(alone)
    assert contents(log, "old") == found


def contents(directory: Path, within: str) -> dict[str, str]:
    """Return every file and symlink below a subdirectory, with its content or target."""
    return {
        str(path.relative_to(directory)): os.readlink(path) if path.is_symlink() else path.read_text()
        for path in (directory / within).rglob("*")
        if path.is_symlink() or path.is_file()
    }


def test_move_back_overwrites_nothing(moved: Moved) -> None:
    """Half of the data is back, and a file with the same name has appeared meanwhile."""
    moved.out()
    (moved.aside / "1").rename(moved.aside / "1.part")
    (moved.data / "member").mkdir()
    with pytest.raises(ChangeFailedError, match="member already exists"):
        moved.back()
    assert (moved.aside / "1.part" / "member" / "wal" / "0.wal").read_text() == "log"


def test_nothing_is_moved_back_while_etcd_runs(moved: Moved) -> None:
    moved.out()
    shell = LocalShell(alone=True)
    change = operations.etcd.restore_data(moved.host())[0]
    script = (
        f"(exec -a etcd bash -c 'printf etcd > /proc/self/comm; sleep 2; :') &\nsleep 0.2\n{change.script()}\nkill $!"
    )
    result = shell.run(script, seconds=60)
    assert "etcd is running, so its data was not moved" in result.stderr
    assert (moved.aside / "1" / "member" / "wal" / "0.wal").exists()


def test_the_host_is_fenced_before_its_data_is_moved_back(moved: Moved) -> None:
    """A removed learner may still be running, or start at the next boot."""
    moved.out()
    host = replace(moved.host(), unit=unit(STOPPED))
    assert operations.etcd.restore_data(host)[:-2] == operations.fence.fence_host(host)
