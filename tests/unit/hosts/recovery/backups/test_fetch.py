"""Fetching during a recovery: a real journal and executor, and a fake host that runs scripts with the local bash."""

import os
import signal
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path, PurePosixPath
from types import SimpleNamespace
from typing import Any

import pytest

from requorum.audit.integrity.seal import describe
from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import BackupVerified, ChangeEnded, Noted, StepEnded
from requorum.audit.report.builder import build_report
from requorum.common.fetched import POINTER, RUNS, CopyPlaces
from requorum.hosts.changes.backup import CopyTree
from requorum.hosts.changes.model import HostModel
from requorum.hosts.operations.backup import Copy
from requorum.hosts.plugin.run_hooks import finish_fetching
from requorum.hosts.recovery.backups import fetch as backup_fetch
from requorum.hosts.recovery.backups.fetch import (
    BackgroundFetch,
    check_fetch_space,
    check_fetched,
    fetch_later,
    finish_fetches,
    temporary_space_notes,
)
from requorum.plugin import signals
from requorum.run.executor import ChangeStoppedError, Executor
from requorum.run.verdict import Verdict
from tests.unit.builders import healthy, name
from tests.unit.local_shell import LocalShell
from tests.unit.remote.loopback_sshd import becomes_true

pytestmark = pytest.mark.always

HOST = name(0)
ARCHIVE = f"backup/{HOST}-data.tar.gz"


class FakeHost(LocalShell):
    """Counts its transfers, which wait until the link is open."""

    is_far = False

    def __init__(self) -> None:
        super().__init__()
        self.host, self.transfers, self.link = HOST, 0, threading.Event()
        self.link.set()

    def fetch(self, script: str, to: Path, *, seconds: float, size: int = 0) -> str:
        self.transfers += 1
        assert self.link.wait(60)
        return super().fetch(script, to, seconds=seconds)

    def close(self) -> None:
        pass


class World:
    def __init__(self, root: Path) -> None:
        self.root, self.host, self.backgrounds = root, FakeHost(), list[BackgroundFetch]()

    def run(self, run: str = "r1", *, fetch: object = "all", verdict: Verdict = Verdict.LOST) -> Any:
        folder = self.root / "reports" / run
        folder.mkdir(parents=True)
        (folder / "journal.jsonl").touch()
        working = self.root / RUNS / "prod" / run
        working.parent.mkdir(parents=True, exist_ok=True)
        places = CopyPlaces(working, working, is_encrypted=False)
        (folder / POINTER).write_bytes(places.as_pointer(folder))
        return SimpleNamespace(
            name=run, changes=True, recovery="r1", step="step", folder=folder, backup_folder=working,
            copies=places, place_copies=lambda needed: None,
            journal=Journal(folder / "journal.jsonl"), remotes={HOST: self.host}, reached={HOST: healthy(0)},
            inventory=SimpleNamespace(
                backup=SimpleNamespace(fetch=fetch, directory=PurePosixPath(self.root / "host")),
                etcd=SimpleNamespace(hosts=[SimpleNamespace(name=HOST, is_local=False)]),
            ),
            current_diagnosis=SimpleNamespace(verdict=verdict, survivor=HOST, to_start=(), down=False),
            hosts=lambda role: (HOST,),
        )  # fmt: skip

    def executor(self, run: Any, model: HostModel | None = None) -> Executor:
        return Executor(
            {HOST: self.host}, run.journal, run.step, model=model, alive=lambda: True, fetched=run.backup_folder
        )

    def copy(self, run: Any, position: str = "2.9", content: str = "data") -> Path:
        place = self.root / "host" / f"etcd-data-{position}-r1"
        (self.root / "data").mkdir(exist_ok=True)
        (self.root / "data/file").write_text(content)
        CopyTree(HOST, str(self.root / "data"), str(place)).do(LocalShell())
        fetch_later(self.executor(run), run, HOST, [Copy("data", PurePosixPath(place), 4)])
        return place

    def background(self, run: Any) -> BackgroundFetch:
        self.backgrounds.append(BackgroundFetch(run))
        self.backgrounds[-1].start()
        return self.backgrounds[-1]

    def finish(self, run: Any) -> dict[str, str]:
        """Run the last step. Return the directory on the host of each archive."""
        run.step = "last"
        finish_fetches(self.executor(run), run)
        assert check_fetched(run) == []
        fetched = [one for one in records(run, BackupVerified) if one.copy]
        assert len(fetched) == len({one.copy for one in fetched})
        assert all(describe(run.copies.path_of(one.copy)) == one.sha256 for one in fetched)
        return {one.copy: PurePosixPath(one.place).name for one in fetched}


def records(run: Any, kind: type) -> list[Any]:
    return [entry.record for entry in run.journal.entries() if isinstance(entry.record, kind)]


@pytest.fixture
def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    world = World(tmp_path)
    monkeypatch.setattr(backup_fetch, "Remote", lambda host, on_command: world.host)
    yield world
    world.host.link.set()
    for background in world.backgrounds:
        background.close()


def test_the_fetch_begins_with_the_first_write_and_happens_once(world: World) -> None:
    run = world.run()
    world.background(run)
    world.copy(run)
    assert not becomes_true(lambda: world.host.transfers > 0, 0.5)
    assert [problem.code for problem in check_fetched(run)] == ["backup-not-fetched"]
    world.host.link.clear()
    run.journal.add(Noted("step", HOST, "It accepts writes.", "writable"))
    assert becomes_true(lambda: world.host.transfers == 1)
    threading.Timer(0.3, world.host.link.set).start()
    assert world.finish(run) == {ARCHIVE: "etcd-data-2.9-r1"}
    assert world.host.transfers == 1


@pytest.mark.parametrize(("fetch", "at_once", "in_the_end"), [("before", 1, 1), ("all", 0, 1), (False, 0, 0)])
def test_the_inventory_decides_when(world: World, fetch: object, at_once: int, in_the_end: int) -> None:
    run = world.run(fetch=fetch)
    world.copy(run)
    assert world.host.transfers == at_once
    assert len(world.finish(run)) == world.host.transfers == in_the_end


def test_a_plan_lists_the_fetch_and_transfers_nothing(world: World) -> None:
    run = world.run()
    place = world.copy(run)
    finish_fetches(world.executor(run, HostModel({HOST: healthy(0)})), run)
    assert [(one.result, one.shown) for one in records(run, ChangeEnded)] == [
        ("planned", f"fetch {place} to {ARCHIVE}")
    ]
    assert not run.backup_folder.exists()


def test_a_failure_in_the_background_fails_the_last_step(world: World) -> None:
    run = world.run(verdict=Verdict.DEGRADED)
    (world.copy(run) / "file").write_text("rotten")
    assert world.background(run).finish(60)
    assert world.host.transfers == 1
    with pytest.raises(ChangeStoppedError, match="does not match the host's checksums: file"):
        world.finish(run)
    assert not (run.copies.path_of(ARCHIVE)).exists()


def test_a_resumed_run_fetches_what_a_killed_one_copied(world: World) -> None:
    world.copy(world.run())
    assert world.finish(world.run("r2")) == {ARCHIVE: "etcd-data-2.9-r1"}


def test_a_copy_of_an_earlier_run_is_never_redundant(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its host may have joined since, with intact data."""
    monkeypatch.setattr(backup_fetch, "is_redundant", lambda run, host, label: True)
    world.copy(world.run(fetch=True))
    assert world.finish(world.run("r2", fetch=True)) == {ARCHIVE: "etcd-data-2.9-r1"}


def test_a_resumed_run_accounts_for_an_earlier_snapshot(world: World) -> None:
    place = world.copy(world.run())
    place.rename(place.with_name("etcd-snapshot-after-2.9-r1"))
    assert world.finish(world.run("r2")) == {f"backup/{HOST}-snapshot-earlier.tar.gz": "etcd-snapshot-after-2.9-r1"}


def test_a_newer_copy_does_not_displace_the_original(world: World) -> None:
    world.copy(world.run())
    world.copy(again := world.run("r2"), "3.1")
    assert world.finish(again) == {ARCHIVE: "etcd-data-3.1-r1", f"backup/{HOST}-2.9-data.tar.gz": "etcd-data-2.9-r1"}


@pytest.mark.parametrize(("is_replaced", "transfers"), [(False, 1), (True, 2)])
def test_an_earlier_archive_is_reused_if_it_equals_the_copy(world: World, is_replaced: bool, transfers: int) -> None:
    place = world.copy(first := world.run())
    world.finish(first)
    if is_replaced:
        place.rename(f"{place}.rejected")
    world.copy(again := world.run("r2"), content="other")
    assert list(world.finish(again)) == [ARCHIVE]
    assert world.host.transfers == transfers


def test_a_run_that_ends_early_finishes_the_fetch(world: World) -> None:
    run, lines = world.run(), list[str]()
    world.copy(run)
    finish_fetching(world.background(run), lambda text, tone: lines.append(text))
    assert check_fetched(run) == []
    assert os.listdir(run.backup_folder) == [f"{HOST}-data.tar.gz"]
    assert not any("only on their hosts" in line for line in lines)


def test_sigterm_skips_that_wait(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    run, lines = world.run(), list[str]()
    place = world.copy(run)
    monkeypatch.setattr("requorum.plugin.signals.terminated", threading.Event())
    with pytest.raises(KeyboardInterrupt):
        signals._interrupt(signal.SIGTERM, None)
    finish_fetching(world.background(run), lambda text, tone: lines.append(text))
    assert world.host.transfers == 0
    assert [f"{HOST}:{place}" in line for line in lines] == [True]


@pytest.mark.parametrize("has_snapshot", [True, False])
def test_a_redundant_copy_is_fetched_only_for_lack_of_a_snapshot(
    world: World, monkeypatch: pytest.MonkeyPatch, has_snapshot: bool
) -> None:
    monkeypatch.setattr(backup_fetch, "is_redundant", lambda run, host, label: label == "data")
    run = world.run(fetch=True, verdict=Verdict.DEGRADED)
    background = world.background(run)
    place = world.copy(run)
    if has_snapshot:
        fetch_later(world.executor(run), run, HOST, [Copy("snapshot-after", PurePosixPath(place), 4)])
        world.finish(run)
        assert f"{HOST}:{place}" in records(run, Noted)[-1].text
    finish_fetching(background, lambda text, tone: None)
    assert os.listdir(run.backup_folder) == [f"{HOST}-{'snapshot-after' if has_snapshot else 'data'}.tar.gz"]


def test_ctrl_c_skips_that_wait(world: World) -> None:
    run, lines, handler = world.run(), list[str](), signal.getsignal(signal.SIGINT)
    place = world.copy(run)
    world.host.link.clear()

    def press(text: str, tone: str) -> None:
        lines.append(text)
        if "Ctrl-C" in text:
            signal.raise_signal(signal.SIGINT)

    finish_fetching(world.background(run), press)
    assert f"{HOST}:{place}" in lines[-1]
    assert os.listdir(run.backup_folder) == []
    assert signal.getsignal(signal.SIGINT) is handler


def test_a_copy_that_failed_its_check_is_not_fetched(world: World) -> None:
    world.copy(run := world.run())
    run.journal.add(StepEnded("step", HOST, "failed", "a damaged page"))
    assert world.background(run).finish(60)
    assert world.host.transfers == 0


@pytest.mark.parametrize("fetch", ["all", "before"])
def test_the_report_lists_a_backup_once(world: World, fetch: object) -> None:
    place = world.copy(run := world.run(fetch=fetch))
    run.journal.add(BackupVerified("step", HOST, str(place), "", "", "revision 7"))
    world.finish(run)
    [backup] = build_report(run.journal.entries()).backups
    assert (backup.holds, backup.copy, backup.sha256) == ("revision 7", ARCHIVE, describe(run.copies.path_of(ARCHIVE)))


@pytest.mark.parametrize(
    ("gigabytes", "fetch", "codes"), [(5, "all", []), (3, "all", ["backup-no-space"]), (3, False, [])]
)
def test_the_control_node_needs_room_for_the_data_and_a_snapshot(
    world: World, monkeypatch: pytest.MonkeyPatch, gigabytes: int, fetch: bool, codes: list[str]
) -> None:
    run, facts = world.run(fetch=fetch), healthy(0)
    run.reached[HOST] = replace(facts, api=replace(facts.api, status=replace(facts.api.status, db_bytes=2 << 30)))
    monkeypatch.setattr("shutil.disk_usage", lambda path: SimpleNamespace(free=gigabytes << 30))
    assert [problem.code for problem in check_fetch_space(run)] == codes


def test_a_local_host_needs_room_for_both_backups(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    run, facts = world.run(), healthy(0)
    run.reached[HOST] = replace(facts, machine=replace(facts.machine, data_used=2 << 30))
    monkeypatch.setattr("shutil.disk_usage", lambda path: SimpleNamespace(free=4 << 30))
    assert check_fetch_space(run) == []
    run.inventory.etcd.hosts[0].is_local = True
    assert [problem.code for problem in check_fetch_space(run)] == ["backup-no-space"]


@pytest.mark.parametrize(("gigabytes", "warnings"), [(3, 0), (1, 1)])
def test_a_temporary_directory_without_room_for_the_database_is_reported(
    world: World, monkeypatch: pytest.MonkeyPatch, gigabytes: int, warnings: int
) -> None:
    run, facts = world.run(fetch=False), healthy(0)
    run.reached[HOST] = replace(facts, api=replace(facts.api, status=replace(facts.api.status, db_bytes=2 << 30)))
    monkeypatch.setattr("shutil.disk_usage", lambda path: SimpleNamespace(free=gigabytes << 30))
    assert ["set TMPDIR" in one for one in temporary_space_notes(run)] == [True] * warnings
