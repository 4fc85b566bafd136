"""Restores that begin with a running cluster or without a data directory, lose power, or lose Flannel's data."""

from pathlib import Path

from lab import Lab, flannel
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.flannel_hosts import flannel_checksums
from tests.rehearsal.helpers.restores import (
    LATE_KEY,
    assert_restored,
    assert_succeeded,
    back_up,
    corrupt,
    fill,
    keys_of,
    put,
)
from tests.rehearsal.helpers.runbook_runs import assert_outcome, left_behind, run
from tests.rehearsal.helpers.sabotage import sabotaged


def kill_after(lab: Lab, change: str, backup: Path, inventory: Path | None = None) -> None:
    done = sabotaged(lab, {"change": change, "how": "after"}, "--restore", str(backup), inventory=inventory)
    assert done.returncode == -9, done.stdout


def test_abort_brings_a_healthy_cluster_back_and_a_second_restore_loses_flannels_data(
    labs: Labs, tmp_path: Path
) -> None:
    lab = labs(flannel=True)
    flannel.wait_ready(lab)
    original, configs = fill(lab), flannel_checksums(lab)
    backup = back_up(lab, tmp_path / "backups")
    put(lab, lab.hosts[0], LATE_KEY, b"kept by the abort")
    inventory = tmp_path / "inventory.yaml"
    inventory.write_text(lab.inventory_path.read_text().replace("\netcd:\n", "\netcd:\n  accept_loss: true\n"))

    kill_after(lab, "InstallRestored", backup, inventory)
    aborted = run(lab, "--abort")
    assert aborted.exit == 0, aborted.output
    lab.wait_healthy(lab.hosts, within=30)
    assert all(LATE_KEY in keys_of(lab, host) for host in lab.hosts)
    assert len(flannel.leases(lab, lab.hosts[0])) == 3
    assert left_behind(lab) == []

    done = run(lab, "--restore", str(backup), "-n", "3", inventory=inventory)
    assert_succeeded(done, f"/v2/keys{flannel.PREFIX}/config", "restart flanneld on every node")
    assert_restored(lab, original)
    assert flannel_checksums(lab) == configs
    assert_outcome(run(lab, "--restore", str(backup)), exit=0, outcome="healthy", verdict="healthy")
    flannel.begin(lab)
    assert len(flannel.leases(lab, lab.hosts[0])) == 3


def test_no_host_starts_after_a_reboot_and_abort_is_refused_after_the_start(lab3: Lab, tmp_path: Path) -> None:
    """The first host has no data directory."""
    original = fill(lab3)
    backup = back_up(lab3, tmp_path / "backups")
    corrupt(lab3, lab3.hosts)
    lab3.run(lab3.hosts[0], f"systemctl stop etcd && rm -r {lab3.record.spec.data_dir}")

    kill_after(lab3, "MoveAside", backup)
    lab3.reboot(*lab3.hosts)
    for host in lab3.hosts:
        assert lab3.run(host, "systemctl start etcd; systemctl is-active etcd", check=False).stdout == "inactive\n"

    kill_after(lab3, "CommitRestore", backup)
    refused = run(lab3, "--abort")
    assert refused.exit != 0, refused.output
    assert "abort-too-late" in refused.output
    assert_succeeded(run(lab3, "--restore", str(backup)), "3 of 3 members")
    assert_restored(lab3, original)
