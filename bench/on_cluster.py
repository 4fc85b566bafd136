"""Measure and verify the commands for a healthy cluster. Each function raises LabError if a result is wrong."""

import json
import os
from contextlib import closing
from functools import partial

from bench import stores
from bench.on_files import require_snapshot
from bench.trial import CommandLeg, MissingCommandError, Trial, require
from lab import wait
from lab.spec import Host

_DELETED = "/bench/deleted/"
_MOST_DELETED_KEYS = 10_000
_FILLER_BYTES = 500_000


def init(trial: Trial) -> CommandLeg:
    trial.filled.keep_loaded()
    lab, inventory = trial.lab, trial.folder / "inventory.yaml"
    login = ("--identity-file", lab.secrets / "id_ed25519", "--known-hosts", lab.secrets / "known_hosts")
    source = f"{lab.record.spec.user}@{lab.hosts[0].address}"
    measured = trial.measure(partial(trial.run, "init", "--from-host", source, *login, "-o", inventory), None)
    text = inventory.read_text(encoding="utf-8")
    require(all(host.address in text for host in lab.hosts), "every host in the inventory", text)
    require("requorum check" in measured.output, "the advice for a healthy cluster", measured.output)
    return measured.leg


def plan(trial: Trial) -> CommandLeg:
    trial.filled.keep_loaded()
    measured = trial.measure(partial(trial.run_on_cluster, "plan", "--json"), None)
    require(json.loads(measured.output)["verdict"] == "healthy", "a healthy cluster", measured.output)
    return measured.leg


def check(trial: Trial) -> CommandLeg:
    """The exit code 0 is the result: every check has passed."""
    trial.filled.keep_loaded()
    return trial.measure(partial(trial.run_on_cluster, "check"), partial(trial.run_peer_on_hosts, "check")).leg


def backup(trial: Trial) -> CommandLeg:
    trial.filled.keep_loaded()
    peer = partial(trial.run_peer_on_hosts, "backup", trial.folder / "snapshot.db")
    measured = trial.measure(partial(trial.run_on_cluster, "backup"), peer)
    snapshots = list(trial.folder.rglob("snapshot.db"))
    require(len(snapshots) == 1, "one snapshot", snapshots)
    require_snapshot(trial, snapshots[0])
    return measured.leg


def restore_test(trial: Trial) -> CommandLeg:
    """The exit code 0 of `verify -i` means that the restore has passed."""
    trial.filled.keep_loaded()
    if not trial.is_peer:
        if "verify -i" not in trial.run("verify", "--help").output:
            raise MissingCommandError
        trial.run_on_cluster("backup")
    key = stores.key(0).decode()
    peer = partial(trial.run_peer_on_files, "get", trial.filled.snapshot, key)
    measured = trial.measure(partial(trial.run_on_cluster, "verify"), peer)
    require(not trial.is_peer or key in measured.output, key, measured.output)
    return measured.leg


def undelete(trial: Trial) -> CommandLeg:
    """Bring back as many keys as the store has, but at most 10,000. They are written besides the store's."""
    trial.filled.load()
    lab, first = trial.lab, trial.lab.hosts[0]
    count = min(trial.filled.store.keys, _MOST_DELETED_KEYS)
    pairs = [(f"{_DELETED}{number:08}".encode(), os.urandom(500).hex().encode()) for number in range(count)]
    with closing(lab.client(first, 60)) as client:
        for start in range(0, count, stores.BATCH):
            client.put_all(pairs[start : start + stores.BATCH])
        revision = str(client.revision())
    lab.etcdctl(first, "del", "--prefix", _DELETED)
    ours = partial(trial.run_recover, "--undelete", _DELETED, "--from-revision", revision)
    measured = trial.measure(ours, partial(trial.run_peer_on_hosts, "undelete", _DELETED, revision), by_step=True)
    lab.wait_healthy()
    with closing(lab.client(first, 60)) as client:
        restored = {key: stored.value for key, stored in client.read_all(prefix=_DELETED.encode()).items()}
    require(restored == dict(pairs), f"the {count} deleted keys", f"{len(restored)} keys, or other values")
    return measured.leg


def defragment(trial: Trial) -> CommandLeg:
    """Free a tenth of the quota. Requorum skips a member that would gain less than a twentieth."""
    quota = 2 * trial.filled.store.database_bytes + 200_000_000
    unused = quota // 10
    trial.filled.load(quota=quota)
    _make_unused_space(trial, unused)
    peer = partial(trial.run_peer_on_hosts, "defragment")
    measured = trial.measure(partial(trial.run_recover, "--defragment"), peer, by_step=True)
    trial.lab.wait_healthy()
    for host in trial.lab.hosts:
        left = _read_unused_bytes(trial, host)
        require(left < unused / 2, f"a defragmented database on {host.name}", f"{left} unused bytes")
    trial.filled.require_keys()
    return measured.leg


def _make_unused_space(trial: Trial, size: int) -> None:
    lab, first, patience = trial.lab, trial.lab.hosts[0], trial.filled.patience
    with closing(lab.client(first, patience)) as client:
        for _ in range(size // _FILLER_BYTES):
            client.put(b"/bench/filler", bytes(_FILLER_BYTES))
        client.call("/kv/compaction", revision=client.put(b"/bench/filler", b""), physical=True)

        def is_freed() -> bool:
            client.put(b"/bench/filler", b"")  # etcd counts the freed pages at a later commit
            return all(_read_unused_bytes(trial, host) > 0.8 * size for host in lab.hosts)

        wait.until(is_freed, "every member has unused space", patience, every=0.2)


def _read_unused_bytes(trial: Trial, host: Host) -> int:
    with closing(trial.lab.client(host, 60)) as client:
        status = client.call("/maintenance/status")
    require("dbSizeInUse" in status, "etcd 3.4 or later, which reports its unused space", status["version"])
    return int(status["dbSize"]) - int(status["dbSizeInUse"])
