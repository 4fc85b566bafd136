"""The parts of backing up that several steps share."""

import math
from contextlib import suppress
from pathlib import PurePosixPath
from typing import Literal

from requorum.common.problems import Problem
from requorum.hosts import operations
from requorum.hosts.diagnosis.verdict.dataless import is_dataless
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery import paths
from requorum.hosts.recovery.backups.fetch import fetch_later
from requorum.hosts.recovery.backups.member_copies import verified_revision
from requorum.hosts.recovery.fixtures.client_host import ClientHost
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember, discard_advice
from requorum.hosts.recovery.host import Host
from requorum.hosts.recovery.joins.stale_members import check_quorum_still_lost
from requorum.plugin.steps.assertions import require
from requorum.plugin.steps.step import note, note_each, record_backup
from requorum.remote import RemoteError
from requorum.run.executor import ChangeStoppedError, Executor


def copy_data(executor: Executor, host: Host, cluster: Cluster) -> None:
    """Copy the data directory on its host, and have the copy fetched before the run ends."""
    executor.apply(operations.backup.back_up_data(host.facts, cluster.backup.on_host))
    fetch_later(executor, cluster.run, host.name, operations.backup.data_copies(host.facts, cluster.backup))


def copy_data_without_quorum(executor: Executor, host: Host, cluster: Cluster) -> None:
    """Like `copy_data`. If the copy fails because the quorum has returned and etcd writes again, report that."""
    try:
        copy_data(executor, host, cluster)
    except ChangeStoppedError as stopped:
        if isinstance(stopped.__cause__, RemoteError):
            # The connection or the host's lock was lost. If etcd serves now, another run may have recovered it.
            raise
        with suppress(RemoteError):  # The failure itself matters more.
            if not host.etcd.surveyed.api.is_healthy and host.etcd.read_facts("api").api.is_healthy:
                require(check_quorum_still_lost(cluster, "The data could not be copied, and etcd serves again."))
        raise


def check_copy_intact(host: Host, backup: PurePosixPath) -> list[Problem]:
    """Return a problem if any file of a backup fails its checksum."""
    result = host.run("cd %s && sha256sum --quiet --check %s", backup, paths.CHECKSUMS, timeout=300)
    if result.succeeded:
        return []
    summary = f"The backup {backup} does not match its checksums.\n{result.stdout}{result.stderr}".strip()
    return [Problem("backup-damaged", host.name, summary, discard_advice(backup))]


def check_copy_owner(host: Host, backup: PurePosixPath) -> list[Problem]:
    """Return a problem if the copied configuration is another member's."""
    owner = host.etcd.conf_in(backup).name
    if owner == host.facts.conf.name:
        return []
    remedy = f"If several hosts share the backup directory, give each its own (`backup.directory`).\n{discard_advice(backup)}"
    return [Problem("backup-of-other-member", host.name, f"{backup} contains the configuration of {owner}.", remedy)]


def read_revision(host: Host, cluster: Cluster, database: PurePosixPath) -> int:
    """Return the revision of a copied database, and add a note if etcd's own tool could not read it."""
    revision, remark = verified_revision(cluster, host.etcd, database)
    note_each([remark])
    return revision


def newest_revision(host: Host, cluster: Cluster) -> float:
    """Return the highest revision that a copy can have. It is the surveyed one, unless the member still took writes.

    An interrupted run's copy may be older: a clean stop has since applied WAL entries, which the copy also has.
    """
    took_writes = host.facts.api.is_healthy or host.name in cluster.diagnosis.other_cluster
    return math.inf if took_writes else cluster.surveyed_revision(host.etcd)


def is_plausible_revision(copied: int, host: Host, cluster: Cluster) -> bool:
    """Return whether an intact copy of the host's data can have this revision.

    An emptied member can bootstrap a cluster between the survey and its fence, and its control plane writes at once.
    """
    if copied <= 0:
        return False
    return copied <= newest_revision(host, cluster) or is_dataless(cluster.diagnosis, host.etcd.surveyed)


def save_snapshot(executor: Executor, etcd: EtcdMember, cluster: Cluster, when: Literal["before", "after"]) -> None:
    """Have a member save the snapshot from before or after the recovery, and have it fetched before the run ends."""
    facts, backup = etcd.surveyed, cluster.backup.on_host
    executor.apply(operations.backup.save_snapshot(facts, backup, when))
    fetch_later(executor, cluster.run, etcd.name, [operations.backup.snapshot_copy(facts, backup, when)])


def record_snapshot(etcd: EtcdMember, cluster: Cluster, when: Literal["before", "after"], revision: int) -> None:
    """Record the verified snapshot from before or after the recovery, and note if a fallback method saved it."""
    directory = cluster.backup.snapshot(when, etcd.surveyed)
    record_backup(directory, None, f"revision {revision}")
    note_each([ClientHost(cluster.run, etcd.name).snapshot_fallback(directory)])


def save_log(executor: Executor, facts: HostFacts, cluster: Cluster, label: str) -> None:
    """Save etcd's service log where the next start would delete it. A failure is noted and does not stop the run."""
    if error := executor.attempt(operations.pod_log.save(facts, cluster.backup, label)):
        note(f"The pod's log could not be saved: {error}")
