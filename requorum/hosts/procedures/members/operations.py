"""Take a healthy member out of its cluster. `successor` is a member that stays."""

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations import membership
from requorum.hosts.procedures.members.changes import MoveLeader
from requorum.run.change import Change


def hand_over_leadership(facts: HostFacts, successor: HostFacts) -> list[Change]:
    """Move the leadership to the successor. Does nothing before etcd 3.3, or if the member has been removed already."""
    if not facts.api.is_healthy or not membership.hand_over_leadership(facts, facts):
        return []
    return [MoveLeader(facts.name, successor.conf.name, successor.conf.peer_urls, facts.member_id)]


def remove_member(facts: HostFacts, successor: HostFacts) -> list[Change]:
    """Remove the host's member, unless an earlier run has. A member cannot confirm its own removal, because it exits."""
    if not facts.api.is_healthy:
        return []
    return membership.remove(successor, [member for member in facts.members if member.id == facts.member_id])
