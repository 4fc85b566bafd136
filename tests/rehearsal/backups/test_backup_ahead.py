"""The only member with data was down while the others took writes and were backed up."""

from pathlib import Path

import pytest

from lab import Lab
from tests.rehearsal.helpers.restores import back_up, erase, fill, keys_of
from tests.rehearsal.helpers.runbook_runs import run, written

Outage = tuple[Path, Path, dict]


@pytest.fixture
def outage(lab3: Lab, tmp_path: Path) -> Outage:
    """Return the inventory, the backup, and the keys that it has."""
    first, *others = lab3.hosts
    fill(lab3)
    lab3.break_hosts([first], "stopped")
    lab3.wait_healthy(others, within=30)
    written(lab3, 80, [host.short for host in others])
    keys = keys_of(lab3, others[0])
    backup = back_up(lab3, tmp_path / "saved")
    erase(lab3, others)
    inventory = lab3.inventory_path.with_name("with-backups.yaml")
    inventory.write_text(lab3.inventory_path.read_text().replace("backup: {", f"backup: {{to: '{backup.parent}', "))
    return inventory, backup, keys


def test_the_backup_is_restored_instead(lab3: Lab, outage: Outage) -> None:
    inventory, backup, keys = outage
    refused = run(lab3, "--confirm", lab3.record.spec.name, inventory=inventory)
    assert (refused.exit, refused.summary["changes_made"]) == (6, 0), refused.output
    assert "backup-ahead" in refused.output
    restored = run(lab3, "--confirm", lab3.record.spec.name, "--restore", str(backup), inventory=inventory)
    assert restored.exit == 0, restored.output
    assert [keys_of(lab3, host) for host in lab3.hosts] == [keys] * 3
    assert run(lab3, "checks/", inventory=inventory).exit == 0


def test_an_accepted_loss_is_not_reported_again(lab3: Lab, outage: Outage) -> None:
    inventory, backup, _ = outage
    done = run(lab3, "--confirm", lab3.record.spec.name, "--accept-loss", inventory=inventory)
    assert (done.exit, done.summary["loss"]["extent"]) == (0, "some"), done.output
    assert backup.name in done.summary["account"]["data_loss"]["detail"]
    assert run(lab3, "checks/", inventory=inventory).exit == 0


def test_a_check_finds_the_backup_that_was_not_consulted(lab3: Lab, outage: Outage, tmp_path: Path) -> None:
    inventory, backup, _ = outage
    backup.parent.rename(tmp_path / "unmounted")
    done = run(lab3, "--confirm", lab3.record.spec.name, inventory=inventory)
    assert (done.exit, bool(done.summary["revision_bump"])) == (0, True), done.output
    assert str(backup.parent) in done.summary["account"]["data_loss"]["detail"]
    (tmp_path / "unmounted" / backup.name).rename(backup)
    checked = run(lab3, "checks/", inventory=inventory)
    assert checked.exit == 1, checked.output
    assert "backup-data-lost" in checked.output
