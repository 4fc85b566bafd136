"""Back up a cluster, lose every member, and restore it."""

import shutil
from pathlib import Path

import pytest

from lab import Lab, checksums, masters, wait, writer
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.logins import BY_PASSWORD, EXPORTED, ROOT, assert_no_secret, enable_auth, with_auth
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.helpers.openshift_masters import assert_masters_serve, cached_services, create_service
from tests.rehearsal.helpers.restores import (
    KEYS,
    LATE_KEY,
    MOVED_ASIDE,
    assert_databases_list_only_members,
    assert_refused,
    assert_restored,
    assert_succeeded,
    back_up,
    corrupt,
    data_files,
    erase,
    fill,
    ids_of,
    kill_after,
    put,
    run_unchanged,
)
from tests.rehearsal.helpers.runbook_runs import (
    assert_outcome,
    assert_undone,
    declared_lost,
    left_behind,
    not_undone,
    run,
)
from tests.rehearsal.helpers.witnesses import witness_of

STAGES = (
    "test_try_snapshot[bastion] read 4",
    "test_write_marker[etcd-1.example.com] change 1",
    "test_back_up_configuration[etcd-1.example.com] change 1",
    "test_fence[etcd-0.example.com] change 1",
    "StageRestore",
    "MoveAside",
    "InstallRestored",
    "CommitRestore",
    "StartEtcd",
    "test_compare_with_snapshot[bastion] read 1",
    "RemoveStaging",
    r"RemoveFile .*/var/lib/requorum",
)
"""One command of each stage of a restore, in order. The point of no return is `CommitRestore`."""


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
    assert_succeeded(done, "3 of 3 members", f"{keys} keys")
    assert keys <= done.summary["keys_after"] <= len(writer.read_all(past3, past3.hosts[0]))  # The witness writes too.
    assert_restored(past3, original)
    assert_databases_list_only_members(past3)
    assert data_files(past3, MOVED_ASIDE) == old_data

    repeated = run_unchanged(past3, "--restore", str(backup))
    assert_outcome(repeated, exit=0, outcome="healthy", verdict="healthy")


def test_an_emptied_host_that_cannot_start_is_left_out_and_joins_later(lab3: Lab, tmp_path: Path) -> None:
    original = fill(lab3)
    backup = back_up(lab3, tmp_path / "backups")
    erase(lab3, lab3.hosts)
    lab3.run("etcd-2", "mv /etc/etcd/peer.key /root/ && mv /etc/etcd/server.key /root/")
    done = run(lab3, "--restore", str(backup))
    assert (done.exit, "2 of 3 members" in done.flat) == (0, True), done.output
    lab3.run("etcd-2", "mv /root/peer.key /root/server.key /etc/etcd/")
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_restored(lab3, original)


def test_refusals_plan_and_abort_change_nothing(lab3: Lab, tmp_path: Path) -> None:
    original = fill(lab3)
    backup = back_up(lab3, tmp_path / "backups")
    put(lab3, lab3.hosts[0], LATE_KEY, b"would be lost")
    assert_refused(run_unchanged(lab3, "--restore", str(backup)), "--accept-loss", verdict="unproven")

    corrupt(lab3, lab3.hosts)
    damaged, content = tmp_path / "damaged.db", (backup / "snapshot.db").read_bytes()
    assert b"overwritten" in content
    damaged.write_bytes(content.replace(b"overwritten", b"Overwritten"))  # only the checksum reveals this
    assert_refused(run_unchanged(lab3, "--restore", str(damaged)), "checksum", verdict="unproven")
    assert_outcome(run_unchanged(lab3, "--plan", "--restore", str(backup)), exit=0, outcome="plan", verdict="restore")

    before, old_data = lab3.checksums(), data_files(lab3)
    kill_after(lab3, "InstallRestored", "--restore", str(backup))
    assert not_undone(before, lab3.checksums()) != []
    assert_undone(lab3, before, verdict="unproven")
    assert data_files(lab3) == old_data

    assert_succeeded(run(lab3, "--restore", str(backup)))
    assert_restored(lab3, original)


def test_restore_is_resumed_after_a_kill_in_each_stage(lab3: Lab, tmp_path: Path) -> None:
    """The restored cluster then loses its quorum, and is recovered."""
    original = fill(lab3)
    backup = back_up(lab3, tmp_path / "backups")
    corrupt(lab3, lab3.hosts)
    old_data = data_files(lab3)
    for stage in STAGES:
        kill_after(lab3, stage, "--restore", str(backup))
    resumed = run(lab3, "--restore", str(backup))
    assert resumed.exit == 0, resumed.output
    assert_restored(lab3, original)
    assert data_files(lab3, MOVED_ASIDE) == old_data

    erase(lab3, lab3.hosts[1:])  # after a reboot, they would rejoin by themselves
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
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
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_restored(lab3, original)
    lab3.run(away, f"grep -r 'only on the host that is away' /var/lib/etcd/{MOVED_ASIDE}/member/wal")


def test_authentication_is_restored(lab3: Lab, tmp_path: Path) -> None:
    def everything(host: str) -> str:
        printed = lab3.etcdctl(host, "--user", ROOT, "get", KEYS.decode(), "--prefix", "-w", "json").stdout
        return printed[printed.index('"kvs"') :]

    old_ids = ids_of(lab3, lab3.hosts)
    enable_auth(lab3)
    expected, inventory = everything("etcd-0"), with_auth(lab3, tmp_path, BY_PASSWORD)
    backup = back_up(lab3, tmp_path / "backups", inventory=inventory, beside=EXPORTED)
    corrupt(lab3, lab3.hosts)
    done = run(lab3, "--restore", str(backup), inventory=inventory, beside=EXPORTED)
    assert_succeeded(done, "3 of 3 members")
    for host in lab3.hosts:
        assert everything(host.short) == expected
        assert "permission denied" in lab3.etcdctl(host, "get /rehearsal/000001", check=False).stderr
        lab3.etcdctl(host, "--user app:app-password put alone/key value")
    assert ids_of(lab3, lab3.hosts, "--user", ROOT) & old_ids == set()
    assert left_behind(lab3) == []
    assert_no_secret([done])


@pytest.mark.parametrize(("version", "source"), [("3.2", "host"), ("3.5.30", "file")])
def test_version_is_restored_in_mixed_layouts(labs: Labs, tmp_path: Path, version: str, source: str) -> None:
    """The backup's snapshot is given as a file, on the control node or on a host. The result survives a reboot."""
    lab = labs(etcd=version, layout="mixed")
    assert f'"version":"{version}' in lab.etcdctl("etcd-0", "endpoint status -w json").stdout
    original = fill(lab)
    snapshot = back_up(lab, tmp_path / "backups") / "snapshot.db"
    put(lab, lab.hosts[0], LATE_KEY, b"lost")
    if source == "host":
        holder = lab.hosts[1]
        lab.power_off(*lab.hosts)
        shutil.copy(snapshot, lab.record.upper(holder) / "nightly.db")
        argument = f"{holder.name}:/nightly.db"
        corrupt(lab, lab.hosts)
    else:
        argument = str(shutil.copy(snapshot, tmp_path / "last night.db"))
        erase(lab, lab.hosts)
    assert_succeeded(run(lab, "--restore", argument), "3 of 3 members")
    assert_restored(lab, original)
    assert_outcome(run(lab, "checks/"), exit=0, outcome="checks", verdict="healthy")
    lab.reboot(*lab.hosts)
    assert_restored(lab, original)


def test_containers_are_restored_from_a_copy_of_the_database(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="container")
    original = fill(lab)
    lab.break_hosts(lab.hosts, "stopped")
    copy = shutil.copy(lab.data_directory("etcd-0") / "member/snap/db", tmp_path / "db")
    corrupt(lab, lab.hosts)
    assert_succeeded(run(lab, "--restore", str(copy)), "3 of 3 members", "no checksum")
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
    assert_succeeded(run(lab, "--restore", str(backup)), "3 of 3 members")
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
