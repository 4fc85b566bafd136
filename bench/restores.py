"""Measure and verify the recoveries of a cluster that has lost its data. Each raises LabError if a result is wrong."""

import os
from contextlib import closing
from functools import partial
from pathlib import Path

from bench import floor, stores
from bench.trial import CommandLeg, Trial, require
from lab import LabError, writer
from lab.inventory import set_bump_revision
from requorum.etcd.bump import MARGIN
from requorum.etcd.storage.backend import serve_image
from requorum.etcd.storage.bolt_pages import HEAD
from requorum.etcd.storage.bolt_reader import Reader
from requorum.offline.backups.snapshot_file import FileImage

_SCRIPT = Path(__file__).with_name("restore_floor.sh")
_DATABASE = "member/snap/db"
_MOST_REPLAYED_WRITES = 10_000


def restore(trial: Trial, *, bumps: bool = False) -> CommandLeg:
    """Restore the store's snapshot on hosts with empty data directories."""
    trial.filled.load_nothing()
    return _measure(trial, "--restore", trial.filled.snapshot, bumps=bumps)


def replay(trial: Trial) -> CommandLeg:
    """Restore a snapshot on hosts that have lost only their databases, and replay the later writes from the WALs."""
    lab, store = trial.lab, trial.filled.store
    trial.filled.load()
    snapshot = trial.folder / "snapshot.db"
    trial.filled.save_snapshot(snapshot)
    stores.write(lab, lab.hosts[0], store, range(min(store.keys, _MOST_REPLAYED_WRITES)), 1)
    with closing(lab.client(lab.hosts[0])) as client:
        last_write = writer.write_key(client, "/bench/last", "1")
    lab.wait_healthy()
    lab.break_hosts(lab.hosts, "stopped")
    for host in lab.hosts:
        lab.run(host, f"rm {lab.record.spec.data_dir}/{_DATABASE}")
    leg = _measure(trial, "--restore", snapshot, "--to-revision", "latest", "--accept-loss")
    with closing(lab.client(lab.hosts[0])) as client:
        lost = writer.missing([last_write], client.read_all(prefix=last_write.key.encode()))
    require(not lost, "the last write", lost)
    return leg


def rescue(trial: Trial) -> CommandLeg:
    """Recover without a backup, after every member's keys have lost their root page."""
    trial.filled.load()
    trial.lab.break_hosts(trial.lab.hosts, "stopped")
    for host in trial.lab.hosts:
        with (trial.lab.data_directory(host) / _DATABASE).open("r+b") as file:
            image = FileImage(file)
            reader = Reader(image[:HEAD])
            if (root := serve_image(reader.locate_root(b"key"), image)) is None:
                raise LabError(f"{file.name} has no keys")
            os.pwrite(file.fileno(), bytes(reader.meta.page_size), root)
    return _measure(trial, "--rescue", "--accept-loss")


def _measure(trial: Trial, *options: str | Path, bumps: bool = False) -> CommandLeg:
    """Measure a recovery, and require one healthy cluster with the store's keys."""
    lab = trial.lab
    set_bump_revision(trial.access.inventory, bumps)
    names = [host.name for host in lab.hosts]
    peer = partial(floor.run_script, lab, _SCRIPT, str(trial.filled.snapshot), *names, access=trial.access)
    measured = trial.measure(partial(trial.run_recover, *options), peer, by_step=True)
    lab.wait_healthy(within=writer.CATCH_UP)
    with closing(lab.client(lab.hosts[0])) as client:
        members, revision = client.members(), client.revision()
    require(len(members) == len(lab.hosts), "every host as a member", members)
    if not trial.is_peer:
        require((revision > MARGIN) == bumps, "a bump" if bumps else "no bump", f"the revision {revision}")
    trial.filled.require_equal_hashes(lab.hosts, revision)
    trial.filled.require_keys()
    return measured.leg
