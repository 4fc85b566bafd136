"""Back up a cluster, lose every member, and restore it."""

import shutil
from pathlib import Path

import pytest

from lab import Lab, checksums, masters, wait, writer
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.helpers.openshift_masters import assert_masters_serve, cached_services, create_service
from tests.rehearsal.helpers.restores import (
    LATE_KEY,
    MOVED_ASIDE,
    assert_databases_list_only_members,
    assert_restored,
    assert_succeeded,
    back_up,
    corrupt,
    data_files,
    erase,
    fill,
    keys_of,
    kill_after,
    put,
    run_unchanged,
)
from tests.rehearsal.helpers.runbook_runs import (
    assert_outcome,
    declared_lost,
    left_behind,
    run,
)
from tests.rehearsal.helpers.witnesses import witness_of


@pytest.mark.always
def test_backup_total_loss_and_restore(past3: Lab, tmp_path: Path) -> None:
    """The backup disturbs no member, the corrupt data is kept, and a repeated command changes nothing."""
    original, before = fill(past3), past3.checksums()
    keys = len(writer.read_all(past3, past3.hosts[0]))
    backup = back_up(past3, tmp_path / "backups")
    assert [line for line in checksums.changes(before, past3.checksums()) if ": /backup" not in line] == []
    put(past3, past3.hosts[0], LATE_KEY, b"lost")
    witness_of(past3).write()
    corrupt(past3, past3.hosts)
    assert_explained(past3, "etcd-0", "database-damaged")
    old_data = data_files(past3)

    done = run(past3, "--restore", str(backup))
    assert_succeeded(done)
    assert keys <= done.summary["keys_after"] <= len(writer.read_all(past3, past3.hosts[0]))  # The witness writes too.
    assert_restored(past3, original)
    assert_databases_list_only_members(past3)
    assert data_files(past3, MOVED_ASIDE) == old_data

    repeated = run_unchanged(past3, "--restore", str(backup))
    assert_outcome(repeated, exit=0, outcome="healthy", verdict="healthy")


def test_an_abort_brings_the_serving_cluster_back(lab3: Lab, tmp_path: Path) -> None:
    fill(lab3)
    backup = back_up(lab3, tmp_path / "backups")
    put(lab3, lab3.hosts[0], LATE_KEY, b"kept by the abort")
    keys = keys_of(lab3, lab3.hosts[0])

    kill_after(lab3, "InstallRestored", "--restore", str(backup), "--accept-loss")
    aborted = run(lab3, "--abort")
    assert (aborted.exit, aborted.summary["class"]) == (0, "aborted"), aborted.output
    lab3.wait_healthy(within=30)
    assert [keys_of(lab3, host) for host in lab3.hosts] == [keys] * 3
    assert left_behind(lab3) == []


def test_a_restore_is_resumed_after_a_reboot_and_after_its_point_of_no_return(lab3: Lab, tmp_path: Path) -> None:
    """The first host has no data directory."""
    original = fill(lab3)
    restore = ("--restore", str(back_up(lab3, tmp_path / "backups")))
    corrupt(lab3, lab3.hosts)
    lab3.run(lab3.hosts[0], f"systemctl stop etcd && rm -r {lab3.record.spec.data_dir}")

    kill_after(lab3, "MoveAside", *restore)
    lab3.reboot(*lab3.hosts)
    for host in lab3.hosts:
        assert lab3.run(host, "systemctl start etcd; systemctl is-active etcd", check=False).stdout == "inactive\n"

    kill_after(lab3, "CommitRestore", *restore)
    refused = run(lab3, "--abort")
    assert (refused.exit, "abort-too-late" in refused.problems) == (6, True), refused.output
    assert_succeeded(run(lab3, *restore))
    assert_restored(lab3, original)


def test_host_that_was_away_is_taken_in(lab3: Lab, tmp_path: Path) -> None:
    """It returns with intact data that is newer than the snapshot. That data is kept, but does not reach the cluster."""
    original = fill(lab3)
    backup = back_up(lab3, tmp_path / "backups")
    *present, away = lab3.hosts
    put(lab3, away, LATE_KEY, b"only on the host that is away")
    corrupt(lab3, present)
    inventory = declared_lost(lab3, [away.short], tmp_path / "inventory.yaml")
    done = run(lab3, "--restore", str(backup), inventory=inventory)
    assert done.exit == 0, done.output
    assert_restored(lab3, original, present)

    lab3.boot(away)
    lab3.wait_peers_listen([away])
    assert_restored(lab3, original, present)
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished")
    assert_restored(lab3, original)
    lab3.run(away, f"grep -r 'only on the host that is away' /var/lib/etcd/{MOVED_ASIDE}/member/wal")


def test_etcd_3_2_is_restored_from_a_file_on_a_host_in_mixed_layouts(labs: Labs, tmp_path: Path) -> None:
    """The result survives a reboot."""
    lab = labs(etcd="3.2", layout="mixed")
    original = fill(lab)
    snapshot = back_up(lab, tmp_path / "backups") / "snapshot.db"
    put(lab, lab.hosts[0], LATE_KEY, b"lost")
    holder = lab.hosts[1]
    lab.power_off(*lab.hosts)
    shutil.copy(snapshot, lab.record.upper(holder) / "nightly.db")
    corrupt(lab, lab.hosts)

    assert_succeeded(run(lab, "--restore", f"{holder.name}:/nightly.db"))
    assert_restored(lab, original)
    lab.reboot(*lab.hosts)
    assert_restored(lab, original)


def test_static_pods_are_restored_and_api_servers_restarted(labs: Labs, tmp_path: Path) -> None:
    """The API servers keep running through the loss. Only a restart clears a later Service from their caches."""
    lab = labs(topology="static-pod")
    masters.wait_ready(lab)
    create_service(lab, lab.hosts[0], "before")
    original = fill(lab)
    backup = back_up(lab, tmp_path / "backups")
    create_service(lab, lab.hosts[0], "lost")
    wait.until(
        lambda: all(cached_services(lab, host) == ["before", "lost"] for host in lab.hosts),
        "every API server has cached both Services",
        within=15,
    )
    erase(lab, lab.hosts)
    assert_succeeded(run(lab, "--restore", str(backup)))
    assert_restored(lab, original)
    assert_masters_serve(lab, list(lab.hosts), ["before"], "after")


@pytest.mark.follows("snapshot-not-found", "snapshot-damaged", "restore-would-lose-data")
def test_the_advice_leads_from_an_unusable_snapshot_to_a_restore(past3: Lab, tmp_path: Path) -> None:
    original = fill(past3)
    backup = back_up(past3, tmp_path / "backups")
    put(past3, past3.hosts[0], LATE_KEY, b"lost")
    damaged = tmp_path / "backups/latest.db"
    follow(past3, ask(past3, "recover", "--restore", str(damaged)), "snapshot-not-found", is_over=False)

    damaged.write_bytes((backup / "snapshot.db").read_bytes().replace(b"overwritten", b"Overwritten"))
    refusal = follow(past3, ask(past3, "recover", "--restore", str(damaged)), "snapshot-damaged", is_over=False)
    follow(past3, refusal, "restore-would-lose-data")
    assert_restored(past3, original)
