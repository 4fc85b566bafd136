"""The final snapshot that is saved during the last join."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.parsing.backup_names import SUMS
from requorum.hosts.changes.backup import SaveSnapshot, SaveSnapshotAlongside
from requorum.hosts.recovery.backups import early_snapshot
from requorum.hosts.recovery.backups.early_snapshot import is_order_free, is_worthwhile
from requorum.remote import RemoteError
from requorum.remote.probes.disk import Room
from tests.unit.builders import facts
from tests.unit.local_shell import LocalShell, Said, stand_in

JOIN, SNAPSHOT, SITE = "test_join[b]", "test_fresh_snapshot[a]", "site/runbook/test_keys.py::test_seed[a]"


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ([SITE, JOIN, "test_equal_data[bastion]", SNAPSHOT, SITE], True),
        ([JOIN, SITE, SNAPSHOT], False),
        ([JOIN], False),
    ],
)
def test_it_overtakes_only_shipped_steps(steps: list[str], expected: bool) -> None:
    assert is_order_free(steps, JOIN) == expected


@pytest.mark.parametrize(
    ("size", "on_host", "on_control_node", "expected"),
    [(100, 500, 500, True), (1, 500, 500, False), (100, 499, 500, False), (100, 500, 499, False)],
)
def test_it_needs_a_large_database_and_room_for_a_rerun(
    monkeypatch: pytest.MonkeyPatch, size: int, on_host: int, on_control_node: int, expected: bool
) -> None:
    monkeypatch.setattr(early_snapshot, "database_bytes", lambda _: size << 20)
    machine = replace(facts(0).machine, data_used=200 << 20, backup_free=on_host << 20)
    assert is_worthwhile(replace(facts(0), machine=machine), Room(on_control_node << 20)) == expected


def test_two_attempts_at_once_save_one_snapshot(tmp_path: Path) -> None:
    slow = f"echo save >> {tmp_path}/calls; printf data > snapshot.db.part; sleep 0.5; mv snapshot.db.part snapshot.db"
    shell, to = LocalShell(stand_in(tmp_path / "bin", "etcdctl", slow)), tmp_path / "snapshot"
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda kind: kind("a", str(to)).do(shell), (SaveSnapshotAlongside, SaveSnapshot)))
    assert (tmp_path / "calls").read_text() == "save\n"
    assert (to / SUMS).is_file()


def test_it_has_begun_once_it_no_longer_needs_the_hosts_lock(tmp_path: Path) -> None:
    change = SaveSnapshotAlongside("a", str(tmp_path / "snapshot"))
    commands = []

    class Watching(LocalShell):
        def run(self, script: str, *, seconds: float, **options: bool) -> Said:
            commands.append((options["change"], change.has_begun.is_set()))
            return Said(0, "requorum: done", "")

    change.do(Watching())
    assert commands == [(True, False), (False, True)]


def test_a_run_that_has_lost_its_lock_saves_nothing(tmp_path: Path) -> None:
    class Unowned(LocalShell):
        def run(self, script: str, *, seconds: float, change: bool = False, clients_data: bool = False) -> Said:
            if change:
                raise RemoteError("a", expected="this run's lock", found="another run's", advice="")
            return super().run(script, seconds=seconds)

    shell = Unowned(stand_in(tmp_path / "bin", "etcdctl", "exit 1"))
    with pytest.raises(RemoteError):
        SaveSnapshotAlongside("a", str(tmp_path / "snapshot")).do(shell)
    assert not (tmp_path / "snapshot").exists()
