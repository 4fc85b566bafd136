"""Decide when a running member can restart without costing the cluster its quorum. No I/O.

Invariant: a member that the quorum needs restarts only after the members that the run starts or replaces are back.
If it cannot wait for them, or they are too few, the confirmation says that writes will pause.
"""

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
    AFTER_STARTS = auto()
    AFTER_REMOVALS = auto()
    AFTER_JOINS = auto()


def diagnosis_of(roles: Roles | Run) -> HostDiagnosis:
    return roles.diagnosis if isinstance(roles, Roles) else roles.current_diagnosis


def can_spare_a_member(roles: Roles | Run, moment: Moment) -> bool:
    """Return whether the cluster has a quorum at that moment while one of its running voters is stopped."""
    diagnosis = diagnosis_of(roles)
    reached = roles.reached
    final = roles.hosts(Role.FINAL_MEMBERS)
    kept = {*diagnosis.members, *diagnosis.to_start}
    removed = voter_ids_of(diagnosis.removals)
    absent = 0 if diagnosis.verdict is Verdict.LOST else len(diagnosis.missing) + len(diagnosis.unknown_members)
    remaining = len(kept) + absent
    survivor = reached.get(diagnosis.survivor)
    if survivor and survivor.api.is_healthy and survivor.api.members:
        staying = {member.id for member in survivor.api.members.voters} - removed
        present = {own_id(facts) for name, facts in reached.items() if name in final}
        remaining = len(staying)
        absent = min(absent, len(staying - present))
    serving = [name for name in {*kept, *(replacement.host for replacement in diagnosis.replaced)} if name in reached]
    running, voters = {
        Moment.AT_ONCE: (sum(reached[name].api.is_healthy for name in serving), remaining + len(removed)),
        Moment.AFTER_STARTS: (len(kept), remaining + len(removed)),
        Moment.AFTER_REMOVALS: (len(kept), remaining),
        Moment.AFTER_JOINS: (len(final), len(final) + absent),
    }[moment]
    return running - 1 >= quorum_of(voters)


def can_wait_for_joins(roles: Roles | Run) -> bool:
    """Return whether a cluster of several members keeps its quorum through the joins, and can then spare a member.

    It does not if hosts join as voters, or if the members restart before the joins for another reason.
    """
    diagnosis = diagnosis_of(roles)
    reached = roles.reached
    final = [reached[name] for name in roles.hosts(Role.FINAL_MEMBERS) if name in reached]
    if diagnosis.down or diagnosis.is_survivor_exposed:
        return False
    if len({*diagnosis.members, *diagnosis.to_start}) <= 1:
        return False
    restarts_before_joins = (
        roles.hosts(Role.PROBED_MEMBERS)
        or roles.hosts(Role.BUMPED)
        or set(roles.hosts(Role.MOVED)) & set(diagnosis.members)
    )
    if restarts_before_joins:
        return False
    if diagnosis.joiners and not has_learners(reached[diagnosis.survivor], final):
        return False  # They join as voters.
    return can_spare_a_member(roles, Moment.AFTER_JOINS)
