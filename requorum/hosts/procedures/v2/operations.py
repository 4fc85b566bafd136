"""Back up a member's v2 store."""

from dataclasses import replace

from requorum.hosts.diagnosis.preflight.capacity import seconds_to_load
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations.backup import BackupPaths, fetch_copy
from requorum.hosts.procedures.v2.changes import BackUpV2
from requorum.run.change import Change


def list_v2_keys(facts: HostFacts, paths: BackupPaths) -> list[Change]:
    """List the v2 keys of a member without quorum and of its copy: the part of `back_up_v2` that a forced start depends on."""
    return [
        replace(change, to=str(paths.v2_lists(facts)), by_etcdctl=False)
        for change in back_up_v2(facts, paths, running=False)
        if isinstance(change, BackUpV2)
    ]


def back_up_v2(facts: HostFacts, paths: BackupPaths, *, running: bool, deferred: bool = False) -> list[Change]:
    """Run the v2 API's `etcdctl backup`, and list the keys of each copy. Does nothing if the v2 API is disabled.

    With `running`, the cluster has quorum and the member's own directory is read. Otherwise the copy from `back_up_data` is.
    With `deferred`, the member has been forced since that copy, and its keys are taken from `list_v2_keys`.
    """
    if not facts.enables_v2 or not facts.has_data:
        return []
    data_dir, wal_dir = facts.conf.data_dir, facts.conf.wal_dir
    source, wal = (data_dir, wal_dir) if running else (str(paths.data(facts)), str(paths.wal(facts)))
    backup = BackUpV2(
        facts.name,
        source,
        "" if wal_dir == f"{data_dir}/member/wal" else wal,
        data_dir,
        str(paths.v2(facts)),
        str(paths.sandbox),
        facts.machine.etcd_version,
        running=running,
        serves=facts.v2.served and not deferred,
        lists=str(paths.v2_lists(facts)) if deferred else "",
        by_etcdctl=facts.v2.supports_backup,
        loading=seconds_to_load(facts),
        database=str(paths.snapshot("before", facts) / "snapshot.db") if running else "",
    )
    return [backup, *fetch_copy(facts.name, paths.v2(facts), paths.v2_label, paths)]
