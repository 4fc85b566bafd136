"""End the NOSPACE alarm that a new member raises by catching up.

A leader that has no Raft snapshot yet sends its whole WAL instead of its database. The new member repeats every write,
so its file grows as large as the cluster's has ever been. Its compactions free the pages, but do not shrink the file.
"""

from __future__ import annotations

from requorum.etcd.alarms import find_full_members, has_room
from requorum.hosts.diagnosis.preflight.capacity import configured_quota
from requorum.hosts.plugin.waiting import wait_until_healthy, wait_until_writable
from requorum.hosts.procedures.quota import operations
from requorum.hosts.procedures.quota.rules import check_file_fits
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.plugin.steps.assertions import require
from requorum.plugin.steps.step import note
from requorum.plugin.steps.waiting import becomes_true
from requorum.remote import UnexpectedOutputError
from requorum.run.executor import Executor

_DEFRAGMENTATIONS = 3
"""etcd compacts in the background, and a defragmentation that comes too early frees only a part of the space."""


def shrink_if_full(etcd: EtcdMember, cluster: Cluster, executor: Executor) -> None:
    """Defragment a new voter that has reached its quota, and disarm its alarm. A plan cannot foresee this."""
    if cluster.run.mode != "recovery" or not _is_full(etcd, configured_quota(etcd.surveyed)):
        return
    facts = etcd.read_facts("conf")  # This run may have raised the quota.
    quota = configured_quota(facts)
    if not _is_full(etcd, quota):
        return
    note("Replaying the cluster's history has filled this member's quota, so it is defragmented.")
    wait_until_healthy(etcd)
    for _ in range(_DEFRAGMENTATIONS):
        becomes_true(lambda: has_room(etcd.status.bytes_in_use, quota), timeout=5)
        executor.apply(operations.defragment(etcd.read_facts("conf", "process", "api")))
        if has_room(etcd.status.db_bytes, quota):
            break
    require(check_file_fits(etcd.status.db_bytes, facts, quota))
    executor.apply(operations.disarm(cluster.survivor.surveyed))
    wait_until_writable(etcd)


def _is_full(etcd: EtcdMember, quota: int) -> bool:
    """Return whether the member has raised NOSPACE, or will do so at the next write."""
    try:
        status = etcd.status
    except UnexpectedOutputError:
        return False  # The step's postconditions report a member that does not respond.
    return status.db_bytes >= quota or status.member_id in find_full_members(status.errors)
