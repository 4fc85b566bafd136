"""Decide whether a cluster has run out of space, and whether its data will fit the quota after a repair."""

from collections.abc import Mapping, Sequence

from requorum.common.decisions import Decisions
from requorum.common.problems import Problem
from requorum.common.text import size as readable
from requorum.common.wording import lines, rerun_with
from requorum.etcd.alarms import WARNING_SHARE, has_room, suggest_quota, warn_of_quota
from requorum.etcd.storage.usage import Usage
from requorum.hosts.diagnosis.advice import advise_edit
from requorum.hosts.diagnosis.preflight.capacity import QUOTA, configured_quota, database_bytes, running_quota
from requorum.hosts.diagnosis.preflight.space import Use, check_space
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.run.performance.turns import check_versions


def effective_quota(facts: HostFacts) -> int:
    """Return the smaller of the quota that a member serves with and the quota of its next start."""
    running = running_quota(facts) if facts.api.is_healthy else None
    return min(configured_quota(facts), running or configured_quota(facts))


def kept_members(diagnosis: HostDiagnosis, reached: Mapping[str, HostFacts]) -> list[HostFacts]:
    """Return the voters that keep their database. Any one of them can raise the alarm, so stopped ones count too."""
    survivor = reached.get(diagnosis.survivor)
    voters = survivor.api.members.voters if survivor and survivor.api.members else ()
    started = {member.id for member in voters if member.client_urls}

    def is_kept(facts: HostFacts) -> bool:
        has_own_data = facts.data is not None and facts.data.node_id in started
        # What an attempt to force this member has left is undone only by its join.
        can_start = has_own_data and not facts.unit.forced and not facts.machine.saved_segment
        return facts.name in diagnosis.members or can_start

    return [facts for name, facts in reached.items() if name not in diagnosis.others and is_kept(facts)]


def needs_space_without_alarm(kept: Sequence[HostFacts], *, is_early: bool) -> bool:
    """Return whether to free space although NOSPACE is not raised. `is_early` means that it never was."""
    sizes = [(database_bytes(facts), effective_quota(facts)) for facts in kept]
    if any(size >= quota for size, quota in sizes):
        return True  # etcd refuses the next write.
    if check_versions(facts.api.status.version for facts in kept if facts.api.status):
        return False  # Clients can write, so the cluster does not need what would put its data at risk.
    if is_early:
        return any(size >= WARNING_SHARE * quota for size, quota in sizes)
    return not all(has_room(size, quota) for size, quota in sizes)


def check_live_data_fits(usage: Usage, facts: HostFacts, quota: int) -> list[Problem]:
    """Return a problem if the data would fill this host's quota even without old revisions."""
    if has_room(usage.size, quota):
        return []
    summary = lines(
        f"The current keys need about {readable(usage.size)}, and the quota is {readable(quota)}. "
        "Dropping old revisions would not free enough space. The largest key prefixes are:",
        *(
            f"  {readable(prefix.size):>9}  {prefix.keys:>7} {'key ' if prefix.keys == 1 else 'keys'}  {repr(prefix.text)[2:-1]}"
            for prefix in usage.largest
        ),
    )
    deletion = "While the cluster has quorum, you can instead delete keys that you do not need, and rerun."
    remedy, decision = _ask_for_quota(facts, usage.size)
    return [Problem("quota-full", facts.name, summary, lines(remedy, deletion), decision)]


def check_room_to_defragment(facts: HostFacts, size: int, *, is_survivor: bool) -> list[Problem]:
    """Return a problem if a member cannot write a new database of this size beside its old one and its backups."""
    backups = facts.machine.data_used if not facts.api.is_healthy else database_bytes(facts) if is_survivor else 0
    pending = 0 if facts.marker else backups  # An earlier run may have taken this space already.
    return check_space(facts, [Use("data", size, "the defragmented database"), Use("backup", pending, "the backup")])


def check_file_fits(size: int, facts: HostFacts, quota: int) -> list[Problem]:
    """Return a problem if a database file of this size reaches this host's quota."""
    summary = f"The database has {readable(size)}, and the quota is {readable(quota)}. The cluster would refuse writes."
    remedy, decision = _ask_for_quota(facts, size)
    return [Problem("quota-too-small", facts.name, summary, remedy, decision)] if size >= quota else []


def _ask_for_quota(facts: HostFacts, size: int) -> tuple[str, Decisions]:
    quota = suggest_quota(size)
    warning = warn_of_quota(quota)
    if not facts.advisor.edits_settings:
        edit = advise_edit(facts, {QUOTA: str(quota)})
        return lines("Every member needs a higher quota. Begin with this one.", edit, warning), Decisions()
    decision = Decisions(quota=quota)
    return lines(f"To raise the quota, which restarts one member at a time, {rerun_with(decision)}.", warning), decision
