"""The rules for the record that commits the WAL, each tested by really changing a WAL in a temporary directory."""

import shlex
import struct
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from requorum.common.problems import Problem
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.changes.backup import CopyTree
from requorum.hosts.changes.wal import CommitWal, RestoreWal, VerifyOnCopy
from requorum.hosts.diagnosis.assessment.survivor import candidates
from requorum.hosts.diagnosis.preflight.hosts import SANDBOX_BYTES, check_host
from requorum.hosts.facts.machine import system as machine
from requorum.hosts.facts.machine.system import Machine
from requorum.hosts.operations.backup import BackupPaths, back_up_data
from requorum.hosts.operations.etcd import commit_wal, move_member_aside
from requorum.hosts.operations.fence import fence_host
from requorum.hosts.recovery.fixtures.cluster import commit_wal_advice
from requorum.run.change import ChangeFailedError
from tests.unit.builders import conf, data, facts, node, process
from tests.unit.etcd.wal_writer import FIRST, field, number
from tests.unit.hosts.operations.wal_disk import SIZE, Disk, log, record_of
from tests.unit.hosts.operations.wal_disk import disk as disk
from tests.unit.hosts.operations.wal_disk import shell as shell
from tests.unit.local_shell import LocalShell, in_data_dir, stand_in

pytestmark = pytest.mark.always

BACKUP = PurePosixPath("/backup")


def test_the_commit_index_is_raised_to_the_last_entry_and_never_lowered(disk: Disk, shell: LocalShell) -> None:
    assert record_of(disk).do(shell)
    assert (disk.read().commit, disk.read().tail.count if disk.read().tail else None) == (9, 0)
    assert disk.changes() == []
    received = log()
    received.snapshot(20, 5)
    received.state(5, 20)  # the entries end below the commit index now
    disk.wal.write_bytes(received.content.ljust(SIZE, b"\0"))
    assert disk.read().error == ""
    assert disk.changes() == []


def test_stale_entries_above_a_received_snapshot_are_refused(disk: Disk) -> None:
    stale = log(entries=30, commit=6)
    stale.snapshot(20, 5)
    stale.state(5, 20)
    disk.wal.write_bytes(stale.content.ljust(SIZE, b"\0"))
    found = disk.read()
    assert found.log is not None
    assert found.log.stale
    [candidate] = candidates([facts(0, data=data(0, stale=True))], keep_tail=True)
    assert "stale entries" in candidate.refusal


def test_a_damaged_record_is_not_taken_for_the_end_of_the_wal(disk: Disk) -> None:
    content = bytearray(disk.wal.read_bytes())
    content[len(log().content) - 100] ^= 1
    disk.wal.write_bytes(content)
    assert "damaged, not half written" in disk.read().error


def test_a_torn_record_is_zeroed_and_the_original_segment_is_saved(disk: Disk, shell: LocalShell) -> None:
    whole = log().content
    torn = whole + struct.pack("<Q", 2000) + b"x" * 20
    before = torn.ljust(SIZE, b"\0")
    disk.wal.write_bytes(before)
    disk.wal.chmod(0o600)
    change = record_of(disk)
    assert change.do(shell)
    after = disk.wal.read_bytes()
    assert after[: len(whole)] == whole
    assert after == (whole + change.append.record).ljust(SIZE, b"\0")
    assert disk.wal.stat().st_mode & 0o777 == 0o600
    [saved] = (disk.folder / "openshift-backup-requorum-r1/wal").glob("*.wal.*")
    assert saved.read_bytes() == before


def test_the_commit_stops_before_an_entry_that_removes_the_survivor(disk: Disk, shell: LocalShell) -> None:
    writer = log(entries=8)
    removal = field(2, 1) + field(3, 7)  # removes member 7, the owner of this WAL
    writer.record(2, field(1, 1) + field(2, 5) + field(3, 9) + b"\x22" + number(len(removal)) + removal)
    writer.entry(10, 5, b"behind it")
    writer.state(5, 6)
    disk.wal.write_bytes(writer.content.ljust(SIZE, b"\0"))
    found = disk.read()
    assert found.last_keepable_index == 8
    assert "membership changes: remove 7" in (found.tail.description if found.tail else "")
    assert record_of(disk).do(shell)
    assert disk.read().commit == 8
    gone = ConfChange(9, "remove", node(0), "", ())
    refused = facts(0, data=data(0, last=(2, 10), commit=6, consistent=9, changes=(gone,)))
    [candidate] = candidates([refused], keep_tail=True)
    assert "not in its own member list" in candidate.refusal


def test_applied_entries_are_committed_even_without_keep_tail(disk: Disk, shell: LocalShell) -> None:
    assert VerifyOnCopy not in map(type, disk.changes(whole=False, held=8))
    assert record_of(disk, whole=False, held=8).do(shell)
    assert disk.read().commit == 8
    assert disk.changes(whole=False, held=8) == []
    ahead = disk.read(held=10)
    reached = "expected entry 10 in member/wal, found 9 as the last"
    assert ahead.error.startswith(f"its database (member/snap/db) is ahead of its WAL: {reached}")
    assert candidates([facts(0, data=ahead)], keep_tail=False) == []


def test_the_commit_is_tested_on_a_copy_which_needs_space_and_tools(disk: Disk) -> None:
    kinds = [type(change) for change in disk.changes()]
    assert (kinds[0], kinds[-1]) == (VerifyOnCopy, CommitWal)
    with_tail = facts(0, data=disk.read())
    need = 2 * with_tail.machine.data_used + SANDBOX_BYTES

    def problems(**more: object) -> list[Problem]:
        return check_host(replace(with_tail, machine=replace(with_tail.machine, **more)), BACKUP)  # type: ignore[arg-type]

    assert problems(backup_free=need) == []
    [no_space], [no_tool] = problems(backup_free=need - 1), problems(missing=("unshare",))
    assert (no_space.code, "sandbox etcd" in no_space.summary) == ("backup-no-space", True)
    assert (no_tool.code, "unshare" in no_tool.summary) == ("sandbox-tools-missing", True)
    assert (
        check_host(facts(0, machine=replace(with_tail.machine, backup_free=need - 1, missing=("unshare",))), BACKUP)
        == []
    )


@pytest.mark.parametrize("whole", [True, False])
def test_the_host_is_fenced_before_the_commit(disk: Disk, whole: bool) -> None:
    """Its peers may lack what this member commits alone, so a reboot must not bring them together."""
    assert disk.changes(whole=whole, held=8)[-4:] == [*fence_host(disk.facts), record_of(disk, whole=whole, held=8)]


def test_term_and_vote_are_kept(disk: Disk, shell: LocalShell) -> None:
    assert record_of(disk).do(shell)
    found = disk.read().log
    assert found is not None
    assert (found.term, found.vote, found.last_index) == (5, 7, 9)


def test_the_term_is_raised_if_its_hard_state_was_torn_off(disk: Disk, shell: LocalShell) -> None:
    """A forced start appends in the hard state's term. After an entry of a later term, that would make the WAL unreadable."""
    writer = log()
    writer.entry(10, 6, b"the first of a new leader")
    disk.wal.write_bytes(writer.content.ljust(SIZE, b"\0"))
    assert record_of(disk).do(shell)
    found = disk.read().log
    assert found is not None
    assert (found.term, found.vote, found.commit) == (6, 0, 10)


def test_a_separate_wal_directory_is_backed_up_committed_and_moved_aside(
    disk: Disk, shell: LocalShell, tmp_path: Path
) -> None:
    elsewhere = tmp_path / "wal"
    elsewhere.mkdir()
    moved = facts(0, conf=conf(0, ETCD_DATA_DIR=str(disk.folder), ETCD_WAL_DIR=f"{elsewhere}/"))
    paths = BackupPaths(PurePosixPath("/backup"), "r1", None)
    assert [c.source for c in back_up_data(moved, paths) if isinstance(c, CopyTree)] == [
        str(disk.folder),
        str(elsewhere),
    ]
    change = commit_wal(moved, disk.read(), paths, whole=True)[-1]
    disk.wal.rename(elsewhere / FIRST)
    assert change.do(shell)
    disk = Disk(disk.folder)
    (elsewhere / FIRST).rename(disk.wal)
    assert disk.read().commit == 9
    disk.wal.rename(elsewhere / FIRST)
    for aside in move_member_aside(moved, "r1"):
        aside.do(shell)
    assert list(elsewhere.iterdir()) == []
    elsewhere.rmdir()
    assert [aside.do(shell) for aside in move_member_aside(moved, "r1")] == [False, False]
    assert list((disk.folder / "openshift-backup-requorum-r1").glob(f"log/1/{FIRST}"))


def test_a_wal_directory_that_is_not_in_the_settings_is_refused() -> None:
    running = replace(process(), environ={"ETCD_WAL_DIR": "/elsewhere"})
    flagged = replace(process(), argv=("etcd", "--wal-dir=/elsewhere"))
    for one in (running, flagged):
        assert "wal-dir-mismatch" in [problem.code for problem in check_host(facts(0, processes=(one,)), BACKUP)]
    named = conf(0, ETCD_WAL_DIR="/elsewhere")
    assert check_host(facts(0, conf=named, processes=(running,)), BACKUP) == []


def test_repeating_the_change_does_nothing(disk: Disk, shell: LocalShell) -> None:
    change = record_of(disk)
    assert change.do(shell)
    after = disk.wal.read_bytes()
    assert not change.do(shell)
    assert disk.wal.read_bytes() == after


@pytest.mark.parametrize("change", ["the size", "a byte"])
def test_a_segment_that_changed_since_it_was_read_is_left_alone(disk: Disk, shell: LocalShell, change: str) -> None:
    content = disk.wal.read_bytes()
    keep = record_of(disk)
    keep = replace(keep, append=replace(keep.append, sha256="0" * 64)) if change == "a byte" else keep
    if change == "the size":
        content = content + b"\0"
        disk.wal.write_bytes(content)
    with pytest.raises(ChangeFailedError, match="has changed since it was read"):
        keep.do(shell)
    assert disk.wal.read_bytes() == content


def test_the_wal_is_not_changed_while_etcd_runs(disk: Disk, shell: LocalShell, tmp_path: Path) -> None:
    before = disk.wal.read_bytes()
    etcd = stand_in(tmp_path / "bin", "never", "") / "etcd"
    etcd.write_bytes(Path("/bin/sleep").read_bytes())
    etcd.chmod(0o755)
    with subprocess.Popen([etcd, "60"]) as running:
        try:
            with pytest.raises(ChangeFailedError, match="etcd is running"):
                record_of(disk).do(LocalShell())
        finally:
            running.kill()
    assert disk.wal.read_bytes() == before


@pytest.fixture
def tiny(tmp_path: Path) -> Iterator[Path]:
    """Yield a file system with space for one segment but not for two. Needs root."""
    folder = tmp_path / "tiny"
    folder.mkdir()
    done = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=96k", "tiny", folder], capture_output=True, check=False)
    if done.returncode != 0:
        pytest.skip(f"cannot mount a file system here: {done.stderr.decode().strip()}")
    yield folder
    subprocess.run(["umount", folder], check=True)


def test_a_full_disk_leaves_the_wal_unchanged(tiny: Path, shell: LocalShell) -> None:
    disk = Disk(tiny / "etcd")
    disk.wal.parent.mkdir(parents=True)
    writer = log()
    writer.entry(10, 5, b"x" * 50_000)
    disk.wal.write_bytes(writer.content.ljust(SIZE, b"\0"))
    before = disk.wal.read_bytes()
    with pytest.raises(ChangeFailedError):
        record_of(disk).do(shell)
    assert disk.wal.read_bytes() == before
    assert [path.name for path in disk.wal.parent.iterdir()] == [FIRST]


def test_the_wal_can_be_restored_until_etcd_runs(disk: Disk, shell: LocalShell) -> None:
    """The peers came back before the forced start, and may lack what this member has committed alone."""
    before = disk.wal.read_bytes()
    assert record_of(disk).do(shell)

    def seen() -> Machine:
        script = in_data_dir(disk.folder, machine.command("/backup"))
        return machine.parse(shell.run(script, seconds=30).stdout)

    saved, ran = seen().saved_segment, seen().ran_after_commit
    assert ran == ()
    assert saved.startswith(str(disk.folder / "openshift-backup-requorum-r1/wal" / FIRST))
    assert RestoreWal(disk.facts.name, str(disk.wal.parent), str(Path(saved).parent)).do(shell)
    assert disk.wal.read_bytes() == before
    assert (seen().saved_segment, seen().ran_after_commit) == ("", ())
    assert record_of(disk).do(shell)
    with disk.wal.open("ab") as log_of_etcd:
        log_of_etcd.write(b"it runs")
    assert (seen().saved_segment, seen().ran_after_commit) == ("", ("r1",))


def test_the_first_of_two_originals_is_restored(disk: Disk, shell: LocalShell) -> None:
    """`keep_tail` was switched on during a recovery, so two records were appended and two originals saved."""
    before = disk.wal.read_bytes()
    first, aside = record_of(disk), disk.folder / "openshift-backup-requorum-r1/wal"
    assert first.do(shell)
    offset = first.append.offset + len(first.append.record)
    assert first.append.offset < 1000 <= offset + 1000, "sorted as text, the longer one would come first"
    second = replace(first, append=replace(first.append, offset=offset + 1000, size=disk.wal.stat().st_size, sha256=""))
    assert second.do(shell)
    assert len(list(aside.glob("*.wal.*"))) == 2
    script = in_data_dir(disk.folder, machine.command("/backup"))
    seen = machine.parse(shell.run(script, seconds=30).stdout)
    assert seen.saved_segment == f"{aside}/{FIRST}.{first.append.offset}"
    assert RestoreWal(first.host, first.wal_dir, str(aside)).do(shell)
    assert disk.wal.read_bytes() == before
    assert not aside.exists()


def test_an_interrupted_commit_can_be_repeated(disk: Disk, shell: LocalShell) -> None:
    """The script is killed before each of its commands in turn. Repeating it gives the normal result."""
    change = record_of(disk)
    before = disk.wal.read_bytes()
    script = change.script()
    for command in ("cp -a", "truncate -s", "dd of=", "ln ", "mv -fT", 'mv -fT "$new"'):
        assert f"{command}" in script
        killed = script.replace(command, f"kill -9 $$; {command}", 1)
        assert shell.run(f"bash -c {shlex.quote(killed)}", seconds=30).exit == 137
        assert disk.wal.read_bytes() == before, command
    assert change.do(shell)
    assert disk.read().commit == 9
    [saved] = (disk.folder / "openshift-backup-requorum-r1/wal").glob("*.wal.*")
    assert saved.read_bytes() == before


def test_the_advice_offers_the_lossless_options_first() -> None:
    """The option that can lose writes comes last, and says so."""
    assert commit_wal_advice().startswith("Correct the cause")
    assert commit_wal_advice().endswith("`etcd.keep_tail: false`, which may lose acknowledged writes.")
