"""Give the etcd of a lab's hosts its past."""

import shutil
import tempfile
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from lab import inventory, kubernetes, saved, state, wait, writer
from lab.client import ROOT
from lab.past import history, other_etcd
from lab.power import PoweredHosts
from lab.spec import ON_MASTERS

NIGHTLY_SNAPSHOT = "/backup/nightly.db"
"""A snapshot on the first host, from before the earlier recovery."""


def build(lab: PoweredHosts, say: Callable[[str], None]) -> None:
    """Build the part of the past that is on the hosts. It does not depend on the lab's name, so it can be kept."""
    say("adding another application's etcd, users, leases and keys")
    other_etcd.install(lab)
    _add_users(lab)
    first = lab.hosts[0]
    with closing(lab.client(first, timeout=30)) as client:
        history.add_applications(client)
        history.write_orders(client, "spring")
    lab.etcdctl(first, "snapshot", "save", NIGHTLY_SNAPSHOT)

    say("losing the quorum, and recovering it with Requorum")
    _lose_and_recover(lab)

    say("filling the WAL until its first segment is purged")
    with closing(lab.client(first, timeout=30)) as client:
        history.fill_wal_segment(client)
        history.write_orders(client, "summer")
        history.compact(client)
        history.write_orders(client, "autumn")
    wait.until(lambda: _is_purged(lab), "every member has purged its first WAL segment", within=90, every=0.3)


def back_up(lab: PoweredHosts) -> None:
    """Take a backup with Requorum, and add it to the state `whole`. A backup is named after the lab, so it is not kept."""
    with tempfile.TemporaryDirectory(dir=lab.record.directory) as directory:
        history.run_requorum("backup", "-i", _write_inventory(lab, Path(directory)))
    saved.save_backups(lab, saved.directory(lab, state.WHOLE))


def _add_users(lab: PoweredHosts) -> None:
    """Add root, and a user for each member's certificate. etcd takes its common name as the user's name."""
    password_file = lab.record.directory / inventory.PASSWORD_FILE
    password_file.touch(0o600)
    password_file.write_text(ROOT.password, encoding="ascii")
    with closing(lab.client(lab.hosts[0], timeout=30)) as client:
        client.call("/auth/role/add", name="root")
        history.add_root_users(client, [ROOT.user, *(host.name for host in lab.hosts)])
        if lab.record.spec.requires_login:
            client.call("/auth/enable")


def _lose_and_recover(lab: PoweredHosts) -> None:
    """Empty every member but the last, and recover. A single member has no peer to lose, and is stopped instead."""
    *lost, survivor = lab.hosts
    wait.until(lambda: not writer.differences(lab), "every member has the keys", within=30)
    if lost:
        lab.power_off(*lost)
        lab.boot(*lost, wipe=True)
        if lab.record.spec.topology == "kubeadm":
            # The first node's manifest lists only itself, so it serves again. Until then, each survey would see another state.
            lab.wait_healthy(lost[:1])
    else:
        lab.run(survivor, lab.runtime_of(survivor).stop)
    with tempfile.TemporaryDirectory(dir=lab.record.directory) as directory:
        path = _write_inventory(lab, Path(directory))
        # Every lab must get the same past, whichever member led. Only that of Kubernetes has a bump.
        spec = lab.record.spec
        inventory.set_bump_revision(Path(path), bool(lab.record.control_planes) or spec.topology in ON_MASTERS)
        arguments = ["-i", path, "--reports", directory]
        if lost and spec.topology == "kubeadm":
            # The emptied first node may have elected the survivor. That quorum is forced only with this flag.
            arguments += ["--survivor", survivor.name]
        if spec.has_own_etcd:
            arguments.append("--allow-untested-version")
        history.run_requorum("recover", *arguments)
    # Like its reports, what that recovery has fetched is no part of the past.
    shutil.rmtree(lab.record.backups, ignore_errors=True)
    lab.wait_healthy()
    kubernetes.wait_ready(lab)


def _write_inventory(lab: PoweredHosts, directory: Path) -> str:
    """Write a temporary inventory. The lab's own is written last, because it shows that the lab is complete."""
    path = directory / "inventory.yaml"
    path.write_text(inventory.text(lab.record), encoding="utf-8")
    return str(path)


def _is_purged(lab: PoweredHosts) -> bool:
    for host in lab.hosts:
        wal = lab.path_on(host, f"{lab.record.spec.data_dir_of(host)}/member/wal")
        if any(wal.glob("0000000000000000-*.wal")):
            return False
    return True
