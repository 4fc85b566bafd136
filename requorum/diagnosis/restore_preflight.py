"""Check that a host can take the data of a snapshot, and that the restored cluster will accept writes. No I/O."""

from __future__ import annotations

from requorum.diagnosis.capacity import SEGMENT, check_no_nested_mounts, quota_of, raise_quota_advice
from requorum.etcd.snapshot import Snapshot
from requorum.facts.host import HostFacts
from requorum.facts.marker import Restore
from requorum.facts.restore import Stage, has_restored_data, stage_of
from requorum.problems import Problem

_QUOTA_HEADROOM = 1 << 20
"""The bytes that must be free below the quota. The test write and the first writes of clients need new pages."""


def check_room(facts: HostFacts, snapshot: Snapshot) -> list[Problem]:
    """Return why the restored data cannot be stored next to the old data, or would exceed the host's quota."""
    problems, needed, quota = check_no_nested_mounts(facts), snapshot.size + 2 * SEGMENT, quota_of(facts)
    if facts.machine.data_free < needed and stage_of(facts) in (None, Stage.PARTIAL):
        summary = (
            f"The data directory {facts.conf.data_dir} has {facts.machine.data_free} bytes free. "
            f"The snapshot and a new WAL need {needed}. The old data is kept there too."
        )
        problems.append(Problem("data-no-space", facts.name, summary, "Free space on that file system, or enlarge it."))
    if snapshot.size + _QUOTA_HEADROOM >= quota:
        summary = (
            f"The snapshot has {snapshot.size} bytes, and the quota on this host is {quota}. "
            "With that quota, etcd would raise NOSPACE, and the whole cluster would refuse writes."
        )
        remedy = raise_quota_advice(facts, max(2 * quota, 2 * snapshot.size))
        problems.append(Problem("quota-too-small", facts.name, summary, remedy))
    return problems


def check_keeps_restored_data(facts: HostFacts, restore: Restore) -> list[Problem]:
    """Return a problem if a member of a restored cluster that has been started no longer has its data."""
    if (has_restored_data(facts) and facts.has_data) or facts.cluster_id == restore.cluster_id:
        return []
    summary = (
        "The restored cluster has been started, but this member's data is gone. "
        "Restoring it again under the same ID could lose writes."
    )
    remedy = "If its disk is not mounted, mount it. Then rerun."
    return [Problem("restored-data-gone", facts.name, summary, remedy)]
