"""Free space in the database, and raise its quota."""

from requorum.hosts.changes.membership import DisarmNoSpace
from requorum.hosts.diagnosis.preflight.capacity import QUOTA, configured_quota, has_quota_flag, seconds_to_load
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations.etcd import change_settings
from requorum.hosts.procedures.quota.changes import Compact, Defragment
from requorum.hosts.runtimes.registry import runtime_of
from requorum.run.change import Change
from requorum.run.performance.turns import Turn


def compact(facts: HostFacts) -> list[Change]:
    """Drop the old revisions of every key, through this member."""
    return [Compact(facts.name, _allowed_seconds(facts))]


def defragment(facts: HostFacts, turn: Turn) -> list[Change]:
    """Shrink this member's database file to the records that it contains."""
    return [runtime_of(facts).keep_alive_during(facts, Defragment(facts.name, _allowed_seconds(facts), turn))]


def disarm(facts: HostFacts) -> list[Change]:
    """Disarm the NOSPACE alarm through this member, even if it was raised after the survey."""
    return [DisarmNoSpace(facts.name)]


def raise_quota(facts: HostFacts, quota: int) -> list[Change]:
    """Write the quota for etcd's next start, unless a larger one is set. Raises MissingFactError if it cannot be written."""
    if configured_quota(facts) > quota or has_quota_flag(facts):  # The operator has to edit such a flag.
        return []
    return change_settings(facts, {QUOTA: str(quota)})


def start(facts: HostFacts) -> list[Change]:
    """Start a member on its own data, and wait until it serves."""
    runtime = runtime_of(facts)
    return [*(runtime.unfence(facts) if facts.unit.fenced else []), *runtime.start(facts, seconds_to_load(facts))]


def _allowed_seconds(facts: HostFacts) -> int:
    """Allow for the pauses that etcd makes between the batches of a compaction."""
    return 120 + 4 * seconds_to_load(facts)
