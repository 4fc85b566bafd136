"""A recovery considers the newest backup, in the same way on hosts and in a StatefulSet. k3s takes its own snapshots."""

import threading
from dataclasses import replace

import pytest

from requorum.run import backup_ahead
from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.hazards import BEHIND, CURRENT, EMPTIED, UNREACHABLE, failing, serving, stopped
from tests.unit.safeguards.situation import Situation
from tests.unit.safeguards.terminal import INVENTORY, Terminal

RECOVER = f"requorum recover -i {INVENTORY}"
LAGGING = {
    "survivor": (stopped(BEHIND), EMPTIED, EMPTIED),
    "majority": (stopped(BEHIND), stopped(BEHIND), EMPTIED),
    "serving": (serving(BEHIND), serving(BEHIND), EMPTIED),
    "damaged": (failing(replace(BEHIND, damaged="wal")), EMPTIED, EMPTIED),
    "without a WAL": (failing(replace(BEHIND, damaged="no-wal")), EMPTIED, EMPTIED),
}


@pytest.fixture(params=["service", "statefulset"])
def open_terminal(request, tmp_path, monkeypatch):
    def open_for(members, backup):
        terminal = Terminal(FAKES[request.param](Situation(members, backup=backup), tmp_path, monkeypatch), backup)
        # The salvage cannot take an encrypted or a remote backup as its base.
        monkeypatch.setattr("requorum.run.snapshots.search.list_backups", lambda *arguments, **options: [])
        return terminal

    return open_for


def words(screen):
    return " ".join(screen.text.split())


@pytest.mark.parametrize("members", LAGGING.values(), ids=LAGGING)
def test_the_printed_commands_keep_the_writes_of_the_backup(open_terminal, members, tmp_path):
    terminal = open_terminal(members, CURRENT)
    [backup] = (tmp_path / "backups").iterdir()
    screen = terminal(RECOVER)
    assert screen.is_refusal
    assert screen.commands[-1] == f"{RECOVER} --restore {backup}"
    for _ in range(2):
        screen = screen if screen.plan else terminal(screen.commands[-1])
    assert screen.plan.revision == CURRENT.revision()


@pytest.mark.parametrize("members", LAGGING.values(), ids=LAGGING)
def test_an_accepted_loss_names_the_backup(open_terminal, members, tmp_path):
    screen = open_terminal(members, CURRENT)(f"{RECOVER} --accept-loss")
    [backup] = (tmp_path / "backups").iterdir()
    assert screen.plan.revision == BEHIND.revision()
    assert f"Writes that only the backup {backup.name} has are lost" in words(screen)
    assert "None." not in screen.text


def test_hosts_are_declared_lost_before_the_backup_is_offered(open_terminal):
    terminal = open_terminal((stopped(BEHIND), UNREACHABLE, UNREACHABLE), CURRENT)
    declared = terminal(f"{RECOVER} --lost etcd-1 --lost etcd-2")
    assert "--accept-loss" not in terminal(RECOVER).text
    assert terminal(declared.commands[-1]).plan.revision == CURRENT.revision()


@pytest.mark.parametrize("backup", [BEHIND, CURRENT], ids=["older", "equal"])
def test_a_backup_without_later_writes_changes_nothing(open_terminal, backup):
    screen = open_terminal((stopped(CURRENT), EMPTIED, EMPTIED), backup)(RECOVER)
    assert screen.plan.revision == CURRENT.revision()
    assert "backup prod-" not in words(screen)
    assert "not consulted" not in words(screen)


@pytest.mark.parametrize("fault", ["unmounted", "unreadable manifest", "truncated", "hanging"])
def test_backups_that_cannot_be_read_do_not_keep_the_cluster_down(open_terminal, fault, tmp_path, monkeypatch, request):
    terminal = open_terminal(LAGGING["survivor"], CURRENT)
    [backup] = (tmp_path / "backups").iterdir()
    if fault == "unmounted":
        backup.parent.rename(tmp_path / "elsewhere")
    elif fault == "unreadable manifest":
        (backup / "manifest.json").unlink()
        (backup / "manifest.json").mkdir()
    elif fault == "truncated":
        (backup / "snapshot.db").write_bytes(b"")
    else:
        release = threading.Event()
        request.addfinalizer(release.set)
        monkeypatch.setattr(backup_ahead, "is_present", lambda path: release.wait())
        monkeypatch.setattr(backup_ahead, "SECONDS", 0.01)
    screen = terminal(RECOVER)
    assert screen.plan.revision == BEHIND.revision()
    assert "was not consulted" in words(screen)
