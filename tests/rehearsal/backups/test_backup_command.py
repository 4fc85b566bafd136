"""`requorum backup` on a working cluster, the check of its age, and the refusal that lists the backups."""

import subprocess
import sys
import tarfile
from collections.abc import Callable
from pathlib import Path

from lab import Lab, wait
from requorum.inventory import load
from requorum.offline.backups.format import Backup, list_backups
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.runbook_runs import PROJECT, assert_outcome, environment, run, written
from tests.rehearsal.helpers.v2_clients import fill


def command(inventory: Path, *arguments: str) -> list[str]:
    return [sys.executable, "-m", "requorum", "backup", "-i", str(inventory), *arguments]


def back_up(inventory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(
        command(inventory, *arguments),
        cwd=PROJECT, env=environment(), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=180, check=False,
    )  # fmt: skip
    print(done.stdout, done.stderr)
    assert "Traceback" not in done.stderr
    return done


def with_backups(lab: Lab, tmp_path: Path) -> tuple[Path, Callable[[], list[Backup]]]:
    """Return an inventory that expects backups, and a function that lists them."""
    inventory, parent = lab.inventory_path.with_name("with-backups.yaml"), tmp_path / "etcd backups"
    inventory.write_text(
        lab.inventory_path.read_text().replace("backup: {", f"backup: {{to: '{parent}', max_age: 1h, ")
    )
    return inventory, lambda: list_backups(parent, load(inventory).cluster)


def leftovers(lab: Lab) -> str:
    return "".join(
        lab.run(host, "ls -d /backup /run/lock/requorum.lock 2>/dev/null; true").stdout for host in lab.hosts
    )


def test_backups_from_a_schedule_to_a_total_loss(labs: Labs, tmp_path: Path) -> None:
    lab = labs(v2=True)
    inventory, backups = with_backups(lab, tmp_path)
    fill(lab, "etcd-0")
    written(lab)
    client = lab.client("etcd-0")
    revision, keys, before = client.revision(), len(client.read_all()), leftovers(lab)
    processes = [lab.run(host, "systemctl show etcd -p MainPID").stdout for host in lab.hosts]

    done = back_up(inventory)
    assert (done.returncode, done.stderr) == (0, "")
    [first] = backups()
    assert (first.manifest.revision, first.manifest.keys, first.damage()) == (revision, keys, [])
    assert first.manifest.has_v2
    assert first.manifest.v2_keys
    assert {path.stat().st_mode & 0o077 for path in first.directory.parent.rglob("*")} == {0}
    with tarfile.open(first.directory / f"{lab.hosts[1].name}-config.tar.gz") as tar:
        assert {"etcd.conf", "peer.key", "etcd.service"} <= {Path(name).name for name in tar.getnames()}
    assert client.revision() == revision
    assert [lab.run(host, "systemctl show etcd -p MainPID").stdout for host in lab.hosts] == processes
    wait.until(lambda: leftovers(lab) == before, "nothing left on the hosts", 10)

    checked = run(lab, "checks/", inventory=inventory)
    assert_outcome(checked, exit=0, outcome="checks", verdict="healthy")
    assert {"newest_backup", "has_backed_up_data"} <= checked.passed_steps

    with subprocess.Popen(command(inventory), cwd=PROJECT, env=environment()) as killed:
        wait.until(lambda: any(first.directory.parent.glob("*.part/*-config.tar.gz")), "a backup under way", 60)
        killed.kill()
    assert backups() == [first]
    wait.until(lambda: leftovers(lab) == before, "nothing left on the hosts after the kill", 30)

    assert back_up(inventory, "--keep", "1").returncode == 0
    [second] = backups()
    assert (
        [path for path in first.directory.parent.iterdir() if path.is_dir()] == [second.directory] != [first.directory]
    )

    lab.break_hosts(["etcd-2"], "dead")
    lab.wait_healthy(lab.hosts[:2], within=30)
    done = back_up(inventory, "--keep", "1")
    assert done.returncode == 0
    assert lab.hosts[2].name in done.stderr
    third, kept = backups()
    assert (list(third.manifest.missing), kept) == ([lab.hosts[2].name], second)

    lab.break_hosts(["etcd-1"], "dead")
    done = back_up(inventory, "--keep", "1")
    assert (done.returncode, backups()) == (6, [third, second])
    assert "[backup-no-quorum]" in done.stderr

    lab.run("etcd-0", "systemctl stop --no-block etcd; systemctl kill -s KILL etcd; systemctl stop etcd")
    lab.run("etcd-0", "mkdir -p /backup && cp /var/lib/etcd/member/snap/db /backup/copy")
    lab.run("etcd-0", "dd if=/dev/zero of=/var/lib/etcd/member/snap/db bs=4096 count=8 conv=notrunc status=none")
    refused = run(lab, inventory=inventory)
    assert_outcome(refused, exit=6, outcome="refused", verdict="unproven", problems=["no-usable-data"])
    for snapshot in (f"{lab.hosts[0].name}:/backup/copy", str(second.directory), str(third.directory)):
        assert snapshot in refused.flat, refused.output
