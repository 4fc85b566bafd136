"""File changes, applied by a real bash in a temporary directory."""

import hashlib
import os
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from requorum.etcd.config import env_file
from requorum.hosts.changes.base import ChangeSequence, ClientChange
from requorum.hosts.changes.data_dir import MoveAside
from requorum.hosts.changes.files import RemoveFile, RemoveUnfinished, RestoreFile, WriteFile
from requorum.hosts.changes.settings import EditSettings
from requorum.hosts.facts import marker as markers
from requorum.remote import script as wire
from requorum.remote.recording import recorded_command
from requorum.run.change import ChangeFailedError
from tests.planted import leaks
from tests.unit.builders import conf, facts, name, parse_conf, recovery_marker
from tests.unit.local_shell import LocalShell, stand_in

HOST = name(0)
AWKWARD = 'KEY=a\'b "c" $HOME `id` \\ %s\nñ — no final newline'


@pytest.fixture
def shell() -> LocalShell:
    return LocalShell()


@pytest.fixture
def tiny(tmp_path: Path) -> Iterator[Path]:
    """A file system of 16 KiB. Mounting it needs root."""
    folder = tmp_path / "tiny"
    folder.mkdir()
    done = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16k", "tiny", folder], capture_output=True, check=False)
    if done.returncode != 0:
        pytest.skip(f"cannot mount a file system here: {done.stderr.decode().strip()}")
    yield folder
    subprocess.run(["umount", folder], check=True)


def test_write_creates_the_file_and_its_directory(tmp_path: Path, shell: LocalShell) -> None:
    path = tmp_path / "a folder" / "it's.conf"
    change = WriteFile(HOST, str(path), AWKWARD, mode="0600")
    assert change.do(shell)
    assert path.read_bytes() == AWKWARD.encode()
    assert path.stat().st_mode & 0o7777 == 0o600
    assert not change.do(shell)
    assert os.listdir(path.parent) == [path.name]


def test_write_keeps_owner_and_mode(tmp_path: Path, shell: LocalShell) -> None:
    path = tmp_path / "etcd.conf"
    path.write_text("A=1\n")
    path.chmod(0o640)
    if os.geteuid() == 0:
        os.chown(path, 1234, 2345)
    before = path.stat()
    assert WriteFile(HOST, str(path), "A=2\n", before="A=1\n").do(shell)
    after = path.stat()
    assert path.read_text() == "A=2\n"
    assert (after.st_mode, after.st_uid, after.st_gid) == (before.st_mode, before.st_uid, before.st_gid)
    assert after.st_ino != before.st_ino  # replaced atomically, not written in place


def test_write_refuses_a_concurrently_edited_file(tmp_path: Path, shell: LocalShell) -> None:
    path = tmp_path / "etcd.conf"
    path.write_text("A=theirs\n")
    with pytest.raises(ChangeFailedError, match="edited outside Requorum"):
        WriteFile(HOST, str(path), "A=2\n", before="A=1\n").do(shell)
    assert path.read_text() == "A=theirs\n"
    assert os.listdir(tmp_path) == ["etcd.conf"]


def test_write_is_already_applied_if_the_content_matches(tmp_path: Path, shell: LocalShell) -> None:
    """In a resumed run, the file has the new content instead of the one that was read."""
    path = tmp_path / "etcd.conf"
    path.write_text("A=2\n")
    assert not WriteFile(HOST, str(path), "A=2\n", before="A=1\n").do(shell)


def test_write_does_not_recreate_a_file_that_has_disappeared(tmp_path: Path, shell: LocalShell) -> None:
    with pytest.raises(ChangeFailedError):
        WriteFile(HOST, str(tmp_path / "etcd.conf"), "A=2\n", before="A=1\n").do(shell)
    assert os.listdir(tmp_path) == []


def test_write_on_a_full_disk_keeps_the_old_file(tiny: Path, shell: LocalShell) -> None:
    path = tiny / "etcd.conf"
    path.write_text("A=1\n")
    with pytest.raises(ChangeFailedError, match="No space left"):
        WriteFile(HOST, str(path), "A" * 40_000, before="A=1\n").do(shell)
    assert path.read_text() == "A=1\n"
    assert os.listdir(tiny) == ["etcd.conf"]


def test_write_follows_a_symbolic_link(tmp_path: Path, shell: LocalShell) -> None:
    """/etc/etcd/etcd.conf may link to a directory that a configuration tool manages."""
    target = tmp_path / "managed" / "etcd.conf"
    target.parent.mkdir()
    target.write_text("A=1\n")
    target.chmod(0o640)
    link = tmp_path / "etcd.conf"
    link.symlink_to("managed/etcd.conf")
    assert WriteFile(HOST, str(link), "A=2\n", before="A=1\n").do(shell)
    assert link.is_symlink()
    assert target.read_text() == "A=2\n"
    assert target.stat().st_mode & 0o7777 == 0o640


def test_write_removes_the_temporary_file_of_a_killed_write(tmp_path: Path, shell: LocalShell) -> None:
    """It removes nothing else, although an operator's own copy may have a similar name."""
    path, copy = tmp_path / "etcd.conf", tmp_path / "etcd.conf.requorum.backup"
    left = tmp_path / "etcd.conf.requorum.new-Ab12Cd"
    for one in (copy, left):
        one.write_text("A=2\n")
    WriteFile(HOST, str(path), "A=2\n").do(shell)
    assert sorted(tmp_path.iterdir()) == [path, copy]


def labelled(folder: Path) -> None:
    """Fake an SELinux host on which a new file gets a different label from the one that it replaces."""
    stand_in(folder, "getenforce", "echo Enforcing")
    stand_in(folder, "stat", "case $3 in *.requorum.*) echo tmp_t;; *) echo etc_t;; esac")


def test_abort_removes_the_temporary_file_of_a_killed_write(tmp_path: Path, shell: LocalShell) -> None:
    conf, left = tmp_path / "etcd/etcd.conf", tmp_path / "etcd/etcd.conf.requorum.new-a1B2c3"
    conf.parent.mkdir()
    conf.write_text("A=1\n")
    left.write_text("A=")
    change = RemoveUnfinished(HOST, (str(tmp_path / "etcd"), str(tmp_path / "nowhere")))
    assert change.do(shell)
    assert (left.exists(), conf.read_text()) == (False, "A=1\n")
    assert not change.do(shell)


def test_write_keeps_the_selinux_label(tmp_path: Path) -> None:
    """The SELinux commands are fakes that record their arguments."""
    labelled(tmp_path / "bin")
    stand_in(tmp_path / "bin", "chcon", f'echo "$1" >> {tmp_path}/asked')
    path = tmp_path / "etcd.conf"
    path.write_text("A=1\n")
    assert WriteFile(HOST, str(path), "A=2\n").do(LocalShell(tmp_path / "bin"))
    assert (tmp_path / "asked").read_text() == f"--reference={path}\n"


def test_write_that_cannot_set_the_label_keeps_the_old_file(tmp_path: Path) -> None:
    """etcd may be unable to read a configuration with the wrong label."""
    labelled(tmp_path / "bin")
    stand_in(tmp_path / "bin", "chcon", "echo no >&2; exit 1")
    path = tmp_path / "etcd.conf"
    path.write_text("A=1\n")
    with pytest.raises(ChangeFailedError):
        WriteFile(HOST, str(path), "A=2\n").do(LocalShell(tmp_path / "bin"))
    assert path.read_text() == "A=1\n"
    assert sorted(os.listdir(tmp_path)) == ["bin", "etcd.conf"]


def test_write_is_described_as_a_diff() -> None:
    shown = WriteFile(HOST, "/etc/x", "a\nB\n", before="a\nb\n", is_generated=True).describe()
    assert shown.splitlines()[:2] == ["--- /etc/x", "+++ /etc/x"]
    assert "-b\n+B" in shown
    assert WriteFile(HOST, "/etc/x", "new", is_generated=True).describe().splitlines() == [
        "--- /dev/null",
        "+++ /etc/x",
        "@@ -0,0 +1 @@",
        "+new",
    ]


def test_secret_next_to_an_edit_is_not_shown() -> None:
    """An etcd.conf that serves as a container's environment may contain a proxy password."""
    old = "HTTPS_PROXY=http://me:hunter2@proxy:3128\nETCD_INITIAL_CLUSTER=a,b\nETCDCTL_USER=root:hunter2\n"
    shown = WriteFile(HOST, env_file.PATH, old.replace("a,b", "a"), old).describe()
    assert "hunter2" not in shown
    assert "-ETCD_INITIAL_CLUSTER=a,b\n+ETCD_INITIAL_CLUSTER=a\n" in shown


def test_facts_after_write_and_remove() -> None:
    old = facts(0)
    text = conf(0, (0,)).text
    assert WriteFile(HOST, env_file.PATH, text).after(old).conf == parse_conf(text)
    marked = WriteFile(HOST, markers.PATH, recovery_marker().text()).after(old)
    assert marked.marker == recovery_marker()
    assert RemoveFile(HOST, markers.PATH).after(marked) == old
    assert WriteFile(HOST, "/etc/other", "x").after(old) == old
    assert RemoveFile(HOST, "/etc/other").after(old) == old


def test_write_replaces_a_link_to_something_other_than_a_file(tmp_path: Path, shell: LocalShell) -> None:
    """A drop-in that links to /dev/null has been disabled. /dev/null itself must not be replaced."""
    link = tmp_path / "fence.conf"
    link.symlink_to("/dev/null")
    assert WriteFile(HOST, str(link), "[Unit]\n").do(shell)
    assert not link.is_symlink()
    assert link.stat().st_mode & 0o7777 == 0o644  # not that of /dev/null
    assert Path("/dev/null").is_char_device()


def test_remove(tmp_path: Path, shell: LocalShell) -> None:
    path = tmp_path / "it's a file"
    path.touch()
    change = RemoveFile(HOST, str(path))
    assert change.do(shell)
    assert not path.exists()
    assert not change.do(shell)
    assert change.describe() == f"rm {shlex.quote(str(path))}"


def test_remove_a_broken_link(tmp_path: Path, shell: LocalShell) -> None:
    path = tmp_path / "link"
    path.symlink_to("nowhere")
    assert RemoveFile(HOST, str(path)).do(shell)
    assert not path.is_symlink()


def test_move_aside_of_a_mount_point_moves_its_contents(tiny: Path, shell: LocalShell) -> None:
    (tiny / "member").mkdir()
    device = tiny.stat().st_dev
    to = tiny / "openshift-backup-requorum-r1"
    assert MoveAside(HOST, str(tiny), str(to)).do(shell)
    assert (to / "1" / "member").stat().st_dev == device
    assert os.listdir(tiny) == [to.name]


# -- restoring


@pytest.fixture
def conf_and_backup(tmp_path: Path) -> tuple[Path, Path]:
    """An edited etcd.conf, and its backup, which has a different owner and mode."""
    path, backup = tmp_path / "etcd.conf", tmp_path / "backup"
    path.write_bytes(b"A=2\n")
    backup.write_bytes(b"A=1 # \xe9\n")
    backup.chmod(0o640)
    if os.geteuid() == 0:
        os.chown(backup, 1234, 2345)
    return path, backup


def restore(path: Path, backup: Path, *, sha: bytes = b"A=1 # \xe9\n", instead: bytes = b"A=2\n") -> RestoreFile:
    sums = [hashlib.sha256(content).hexdigest() for content in (sha, instead)]
    return RestoreFile(HOST, str(path), str(backup), *sums)


def test_restore_brings_back_content_owner_and_mode(conf_and_backup: tuple[Path, Path], shell: LocalShell) -> None:
    path, backup = conf_and_backup
    change = restore(path, backup)
    assert change.do(shell)
    kept, found = backup.stat(), path.stat()
    assert path.read_bytes() == b"A=1 # \xe9\n"
    assert (found.st_mode, found.st_uid, found.st_gid) == (kept.st_mode, kept.st_uid, kept.st_gid)
    assert not change.do(shell)
    assert sorted(os.listdir(path.parent)) == ["backup", "etcd.conf"]


def test_restore_fixes_the_mode_if_only_that_differs(conf_and_backup: tuple[Path, Path], shell: LocalShell) -> None:
    path, backup = conf_and_backup
    path.write_bytes(backup.read_bytes())
    path.chmod(0o600)
    assert restore(path, backup).do(shell)
    assert path.stat().st_mode & 0o7777 == 0o640


def test_restore_follows_a_link(conf_and_backup: tuple[Path, Path], shell: LocalShell) -> None:
    path, backup = conf_and_backup
    path.rename(path.parent / "real")
    path.symlink_to("real")
    assert restore(path, backup).do(shell)
    assert path.is_symlink()
    assert path.read_bytes() == backup.read_bytes()


def test_restore_keeps_the_label_of_the_replaced_file(conf_and_backup: tuple[Path, Path], tmp_path: Path) -> None:
    """A copy from a backup on NFS would have the NFS label."""
    path, backup = conf_and_backup
    tools, log = tmp_path / "bin", tmp_path / "labelled"
    stand_in(tools, "getenforce", "echo Enforcing")
    stand_in(tools, "chcon", f'echo "$*" >> {log}')
    assert restore(path, backup).do(LocalShell(tools))
    assert log.read_text().startswith(f"--reference={path} {path}.requorum.new-")


@pytest.mark.parametrize(
    ("wrong", "message"),
    [
        ({"sha": b"A=7\n"}, "has changed since the backup was made"),
        ({"instead": b"A=7\n"}, "was changed by something else"),
    ],
)
def test_restore_refuses_unexpected_content(
    conf_and_backup: tuple[Path, Path], shell: LocalShell, wrong: dict[str, bytes], message: str
) -> None:
    path, backup = conf_and_backup
    with pytest.raises(ChangeFailedError, match=message):
        restore(path, backup, **wrong).do(shell)
    assert path.read_bytes() == b"A=2\n"


def test_remove_also_removes_the_directory_only_if_empty(tmp_path: Path, shell: LocalShell) -> None:
    folder = tmp_path / "etcd.service.d"
    folder.mkdir()
    (folder / "ours.conf").touch()
    (folder / "theirs.conf").touch()
    assert RemoveFile(HOST, str(folder / "ours.conf")).do(shell)
    assert os.listdir(folder) == ["theirs.conf"]
    assert RemoveFile(HOST, str(folder / "theirs.conf")).do(shell)
    assert not folder.exists()


@pytest.mark.parametrize("applied", [0, 1, 2])
def test_interrupted_sequence_resumes(tmp_path: Path, shell: LocalShell, applied: int) -> None:
    """A failing change stops the later ones. Earlier ones stay applied, and are not repeated."""
    one, two, three = (tmp_path / name for name in ("one", "two", "three"))
    three.write_text("theirs\n")
    files = [WriteFile(HOST, str(one), "1\n"), WriteFile(HOST, str(two), "2\n")]
    change = ChangeSequence(HOST, (*files, WriteFile(HOST, str(three), "new\n", "old\n")))
    for part in files[:applied]:
        part.do(shell)
    inodes = [path.stat().st_ino for path in (one, two)[:applied]]
    with pytest.raises(ChangeFailedError, match="three has changed since it was read"):
        change.do(shell)
    assert (one.read_text(), two.read_text(), three.read_text()) == ("1\n", "2\n", "theirs\n")
    assert [path.stat().st_ino for path in (one, two)[:applied]] == inodes
    three.write_text("old\n")
    asked = len(shell.asked)
    assert change.do(shell)
    assert (three.read_text(), len(shell.asked) - asked) == ("new\n", 1)
    assert not change.do(shell)
    assert change.describe().startswith(f"--- {three}\n")


def send(change: ClientChange) -> tuple[str, bytes]:
    """Return the command line and the input that a host gets."""
    return wire.wrap(change.script(), mark="mark", seconds=30, sudo=False, stdin=None, locked=False)


@pytest.mark.parametrize("kind", [WriteFile, EditSettings])
@pytest.mark.parametrize("is_in_sequence", [False, True])
def test_an_operators_file_is_on_no_command_line(tmp_path: Path, kind: type[WriteFile], is_in_sequence: bool) -> None:
    path = tmp_path / "a file"
    path.write_text("old\n")
    path.chmod(0o600)
    content = "ü\nplanted-4c1e-secret\n"
    change = kind(HOST, str(path), content, "old\n")
    line, sent = send(ChangeSequence(HOST, (change,)) if is_in_sequence else change)
    assert leaks(line + recorded_command(change.script()), ["planted-4c1e-secret"]) == []
    subprocess.run(["sh", "-c", line], input=sent, capture_output=True, check=True)
    assert (path.read_text(), path.stat().st_mode & 0o7777) == (content, 0o600)


def test_a_script_that_arrives_in_part_writes_nothing(tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_text("old\n")
    line, sent = send(WriteFile(HOST, str(path), "new\n" * 1000, "old\n"))
    for size in (0, sent.index(b"| base64 -d") - 100, len(sent) - 1):
        done = subprocess.run(["sh", "-c", line], input=sent[:size], capture_output=True, check=False)
        assert (done.returncode, b"did not arrive whole" in done.stderr) == (1, True)
        assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {"file": "old\n"}


def test_edit_refuses_a_concurrently_edited_file(tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_text("other\n")
    with pytest.raises(ChangeFailedError, match="edited outside Requorum"):
        WriteFile(HOST, str(path), "new\n", "old\n").do(LocalShell())
    assert path.read_text() == "other\n"
