"""Decide when a running member can restart without costing the cluster its quorum. No I/O.

Invariant: a member that the quorum needs restarts only after the members that the run starts or replaces are back.
If it cannot wait for them, or they are too few, the confirmation says that writes will pause.
"""

from dataclasses import dataclass
from enum import Enum, auto

from requorum.etcd.storage.membership import quorum_of, voter_ids_of
from requorum.hosts.diagnosis.lineage import own_id
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.operations.membership import has_learners
from requorum.hosts.recovery.roles import Role, Roles
from requorum.hosts.recovery.run import Run
from requorum.run.verdict import Verdict

PAUSE_NOTICE = "Writes will pause during each restart, because the other members will be too few for a quorum."


class Moment(Enum):
    """A point in a run at which a member may be restarted, in the order in which they occur."""

    AT_ONCE = auto()
    """Nothing has changed yet."""
    AFTER_STARTS = auto()
    """The stopped members that keep their data are running again."""
    AFTER_REMOVALS = auto()
    """The members that are to be removed no longer count towards the quorum."""
    AFTER_JOINS = auto()
    """All final members are running."""


@dataclass(frozen=True)
class _StayingVoters:
    """The voters that the run does not remove."""

    total: int
    absent: int
    """How many of them the run does not bring back. They still count towards the quorum."""


def diagnosis_of(roles: Roles | Run) -> HostDiagnosis:
    return roles.diagnosis if isinstance(roles, Roles) else roles.current_diagnosis


def can_spare_a_member(roles: Roles | Run, moment: Moment) -> bool:
    """Return whether the cluster has a quorum at that moment while one of its running voters is stopped."""
    still_running = _count_running(roles, moment) - 1
    return still_running >= quorum_of(_count_voters(roles, moment))


def can_wait_for_joins(roles: Roles | Run) -> bool:
    """Return whether a cluster of several members keeps its quorum through the joins, and can then spare a member."""
    diagnosis = diagnosis_of(roles)
    if diagnosis.down:
        return False  # No member responds, so there is no quorum to keep.
    if diagnosis.is_survivor_exposed:
        return False  # An exposed survivor is stopped before the joins.
    if len(_kept_members(diagnosis)) <= 1:
        return False  # This is not a cluster of several members.
    if _restarts_before_joins(roles):
        return False  # Waiting would not spare the cluster those restarts.
    if _joins_as_voters(roles):
        return False  # A new voter counts towards the quorum before it runs.
    return can_spare_a_member(roles, Moment.AFTER_JOINS)


def _kept_members(diagnosis: HostDiagnosis) -> set[str]:
    """Return the hosts whose member keeps its data, whether it is running or has to be started."""
    return {*diagnosis.members, *diagnosis.to_start}


def _count_running(roles: Roles | Run, moment: Moment) -> int:
    diagnosis = diagnosis_of(roles)
    match moment:
        case Moment.AT_ONCE:
            # A member that is to be replaced may still be serving.
            hosts = _kept_members(diagnosis) | {replacement.host for replacement in diagnosis.replaced}
            return sum(facts.api.is_healthy for name, facts in roles.reached.items() if name in hosts)
        case Moment.AFTER_STARTS | Moment.AFTER_REMOVALS:
            return len(_kept_members(diagnosis))
        case Moment.AFTER_JOINS:
            return len(roles.hosts(Role.FINAL_MEMBERS))


def _count_voters(roles: Roles | Run, moment: Moment) -> int:
    """Return how many voters the member list has at that moment, whether they are running or not."""
    removed_ids = voter_ids_of(diagnosis_of(roles).removals)
    staying = _count_staying_voters(roles, removed_ids)
    match moment:
        case Moment.AT_ONCE | Moment.AFTER_STARTS:
            return staying.total + len(removed_ids)
        case Moment.AFTER_REMOVALS:
            return staying.total
        case Moment.AFTER_JOINS:
            return len(roles.hosts(Role.FINAL_MEMBERS)) + staying.absent


def _count_staying_voters(roles: Roles | Run, removed_ids: set[int]) -> _StayingVoters:
    """Count by the survivor's member list if it serves one, and otherwise by the hosts in the diagnosis."""
    diagnosis = diagnosis_of(roles)
    absent = len(diagnosis.missing) + len(diagnosis.unknown_members)
    if diagnosis.verdict is Verdict.LOST:
        absent = 0  # The forced start drops every other member.

    reached = roles.reached
    survivor = reached.get(diagnosis.survivor)
    if survivor is None or not survivor.api.is_healthy or not survivor.api.members:
        return _StayingVoters(total=len(_kept_members(diagnosis)) + absent, absent=absent)

    staying_ids = {member.id for member in survivor.api.members.voters} - removed_ids
    final_hosts = roles.hosts(Role.FINAL_MEMBERS)
    present_ids = {own_id(facts) for name, facts in reached.items() if name in final_hosts}
    # A missing host counts only while the list has a voter for it.
    return _StayingVoters(total=len(staying_ids), absent=min(absent, len(staying_ids - present_ids)))


def _restarts_before_joins(roles: Roles | Run) -> bool:
    """Return whether some member has to restart before the joins."""
    if roles.hosts(Role.PROBED_MEMBERS):
        return True  # Its liveness probe would kill it while another member joins.
    if roles.hosts(Role.BUMPED):
        return True  # The survivor's revision is still to be bumped.
    # A member whose settings or certificates have a lost address restarts with the new one.
    return any(name in diagnosis_of(roles).members for name in roles.hosts(Role.MOVED))


def _joins_as_voters(roles: Roles | Run) -> bool:
    """Return whether hosts are to join a cluster that cannot use learners."""
    diagnosis = diagnosis_of(roles)
    if not diagnosis.joiners:
        return False
    reached = roles.reached
    final_members = [reached[name] for name in roles.hosts(Role.FINAL_MEMBERS) if name in reached]
    return not has_learners(reached[diagnosis.survivor], final_members)
