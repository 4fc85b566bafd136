"""One recovery commits the survivor's WAL twice, and etcd runs in between. What it acknowledged meanwhile must survive."""

import shlex
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.hosts.changes.wal import CommitWal, RestoreWal, wal_written_since
from requorum.hosts.facts.machine import system as machine
from requorum.hosts.facts.machine.system import Machine
from requorum.hosts.operations.etcd import move_member_aside
from requorum.run.change import Change, ChangeFailedError
from runbook import test_5_rejoin
from tests.unit.builders import STOPPED, recovery_marker, unit
from tests.unit.etcd.wal_writer import FIRST
from tests.unit.hosts.operations.wal_disk import SIZE, Disk, disk, log, record_of, shell
from tests.unit.local_shell import LocalShell, in_data_dir

__all__ = ["disk", "shell"]  # fixtures

NEXT = "0000000000000001-0000000000000020.wal"


def seen(disk: Disk, shell: LocalShell) -> Machine:
    command = in_data_dir(disk.folder, machine.command("/backup"))
    return machine.parse(shell.run(command, seconds=30).stdout)


def etcd_runs(disk: Disk) -> None:
    """Simulate etcd running after a forced start and some joins: the WAL grows, and its commit index lags behind."""
    writer = log()
    writer.state(5, 9)
    for index in range(10, 31):
        writer.entry(index, 6, b"acknowledged since the force")
    writer.state(6, 29)
    with disk.wal.open("r+b") as file:  # as etcd does: the same file
        file.write(writer.content)


def etcd_runs_into_its_next_segment(disk: Disk) -> None:
    etcd_runs(disk)
    (disk.wal.parent / NEXT).write_bytes(disk.wal.read_bytes())


def second_record(disk: Disk, first: CommitWal) -> CommitWal:
    if (disk.wal.parent / NEXT).exists():  # not a valid segment, so it cannot be read
        return replace(first, append=replace(first.append, segment=NEXT, offset=SIZE // 2, size=SIZE, sha256=""))
    return record_of(disk)


def restore_with_change(disk: Disk, shell: LocalShell, aside: Path) -> None:
    assert RestoreWal("etcd-0", str(disk.wal.parent), str(aside)).do(shell)


@pytest.mark.parametrize("back", [restore_with_change])
@pytest.mark.parametrize("runs", [etcd_runs, etcd_runs_into_its_next_segment])
def test_a_rollback_restores_the_wal_from_before_the_last_commit(
    disk: Disk,
    shell: LocalShell,
    runs: Callable[[Disk], None],
    back: Callable[[Disk, LocalShell, Path], None],
) -> None:
    """Rolling back to before the first forced start would lose what the member and its new peers have acknowledged."""
    first, aside = record_of(disk), disk.folder / "openshift-backup-requorum-r1/wal"
    assert first.do(shell)
    runs(disk)
    written = {path.name: path.read_bytes() for path in disk.wal.parent.iterdir()}
    assert second_record(disk, first).do(shell)
    found = seen(disk, shell)
    assert (found.saved_segment.startswith(str(aside)), found.ran_after_commit) == (True, ("r1",))
    back(disk, shell, aside)
    assert {path.name: path.read_bytes() for path in disk.wal.parent.iterdir()} == written
    [before_first] = disk.folder.glob("openshift-backup-requorum-r1/wal-ran-*/*.wal.*")
    assert before_first.name == f"{FIRST}.{first.append.offset}"


def test_a_former_survivor_joins_with_its_wal_moved_aside(
    disk: Disk, shell: LocalShell, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The forced start was refused because a host with more data came back. That host is the next run's survivor."""
    assert record_of(disk).do(shell)
    surveyed = replace(
        disk.facts, unit=unit(STOPPED), marker=replace(recovery_marker(1), recovery="r1"), machine=seen(disk, shell)
    )
    for change in move_member_aside(surveyed, "r1"):
        assert change.do(shell)
    applied: list[list[Change]] = []

    class FirstChangeError(Exception):
        """The rest of the step needs a cluster."""

    def apply(changes: list[Change]) -> None:
        applied.append(changes)
        raise FirstChangeError

    for phase in ("precondition", "action"):
        monkeypatch.setattr(test_5_rejoin, phase, lambda *_, **__: nullcontext(SimpleNamespace(apply=apply)))
    for check in ("check_certificates", "check_accepted"):
        monkeypatch.setattr(test_5_rejoin.joins, check, lambda *_: [])
    etcd = SimpleNamespace(surveyed=surveyed, read_facts=lambda _: replace(surveyed, machine=seen(disk, shell)))
    cluster = SimpleNamespace(
        survivor=SimpleNamespace(processes=(1,), surveyed=None),
        diagnosis=SimpleNamespace(members=(), verdict=None),
        is_outage_assumed=False,
    )
    with pytest.raises(FirstChangeError):
        test_5_rejoin.test_join.__wrapped__(SimpleNamespace(name="b", facts=surveyed, etcd=etcd), cluster, None)
    assert applied == [[]]


def test_a_wal_that_etcd_has_run_on_cannot_be_rolled_back(disk: Disk, shell: LocalShell) -> None:
    """etcd was started without the force flag between the two commits."""
    aside = disk.folder / "openshift-backup-requorum-r1/wal"
    asked = wal_written_since(str(disk.wal.parent), str(aside))
    assert record_of(disk).do(shell)
    assert shell.run(asked, seconds=10).stdout == ""
    etcd_runs(disk)
    assert record_of(disk).do(shell)
    assert shell.run(asked, seconds=10).stdout == f"{FIRST}\n"


CUTS = ("mv -T", "mkdir -p", 'rm -f "$new" &&', "ln ", "mv -fT", "stat -c '%i %y' \"$new\"", 'mv -fT "$new"')


@pytest.mark.parametrize("links", [True, False], ids=["one disk", "a separate disk"])
@pytest.mark.parametrize("cut", CUTS)
def test_an_interrupted_second_commit_can_be_repeated(disk: Disk, shell: LocalShell, cut: str, links: bool) -> None:
    assert record_of(disk).do(shell)
    etcd_runs(disk)
    written, second = disk.wal.read_bytes(), record_of(disk)
    script = second.script() if links else second.script().replace("ln ", "false no-link ")
    cut = cut if links else cut.replace("ln ", "false no-link ")
    assert cut in script
    killed = script.replace(cut, f"kill -9 $$; {cut}", 1)
    assert shell.run(f"bash -c {shlex.quote(killed)}", seconds=30).exit == 137
    assert disk.wal.read_bytes() == written
    assert shell.run(f"bash -c {shlex.quote(script)}", seconds=30).exit == 0
    aside = disk.folder / "openshift-backup-requorum-r1/wal"
    assert [path.read_bytes() for path in aside.glob("*.wal.*")] == [written]
    assert len(list(aside.parent.glob("wal-ran-*"))) == 1
    assert RestoreWal("etcd-0", str(disk.wal.parent), str(aside)).do(shell)
    assert disk.wal.read_bytes() == written


def test_an_original_saved_by_an_interrupted_run_does_not_overwrite_later_writes(disk: Disk, shell: LocalShell) -> None:
    """With the WAL on a separate disk the original is another file, and nothing records yet what replaced it."""
    script = record_of(disk).script().replace("ln ", "false ")
    killed = script.replace("stat -c '%i %y' \"$new\"", "kill -9 $$; ", 1)
    assert shell.run(f"bash -c {shlex.quote(killed)}", seconds=30).exit == 137
    etcd_runs(disk)
    written = disk.wal.read_bytes()
    aside = disk.folder / "openshift-backup-requorum-r1/wal"
    with pytest.raises(ChangeFailedError, match="etcd has written to these WAL segments"):
        restore_with_change(disk, shell, aside)
    assert record_of(disk).do(shell)
    restore_with_change(disk, shell, aside)
    assert disk.wal.read_bytes() == written


@pytest.mark.parametrize("runs", [False, True], ids=["etcd has not run", "etcd has run since"])
@pytest.mark.parametrize("links", [True, False], ids=["one disk", "a separate disk"])
@pytest.mark.parametrize("cut", CUTS[-2:])
def test_an_interrupted_second_commit_of_another_length(
    disk: Disk, shell: LocalShell, cut: str, links: bool, runs: bool
) -> None:
    """`keep_tail` changed between two runs. The WAL still has only the first record, whatever has been recorded."""
    original, first = disk.wal.read_bytes(), record_of(disk)
    assert first.do(shell)
    longer = replace(first.append, offset=first.append.offset + len(first.append.record), sha256="")
    script = replace(first, append=longer).script()
    script = script if links else script.replace("ln ", "false ")
    killed = script.replace(cut, f"kill -9 $$; {cut}", 1)
    assert killed != script
    assert shell.run(f"bash -c {shlex.quote(killed)}", seconds=30).exit == 137
    aside, last = disk.folder / "openshift-backup-requorum-r1/wal", first
    if runs:
        etcd_runs(disk)
        original, last = disk.wal.read_bytes(), record_of(disk)
        script = last.script() if links else last.script().replace("ln ", "false ")
        assert shell.run(f"bash -c {shlex.quote(script)}", seconds=30).exit == 0
    found = seen(disk, shell)
    assert (found.saved_segment, {*found.ran_after_commit}) == (
        f"{aside}/{FIRST}.{last.append.offset}",
        {"r1"} if runs else set(),
    )
    assert RestoreWal("etcd-0", str(disk.wal.parent), str(aside)).do(shell)
    assert disk.wal.read_bytes() == original
