"""Name members, and find those that have the same name. etcd allows that, but a joining member takes them for one."""

from collections.abc import Iterable

from requorum.common.problems import Problem
from requorum.etcd.api.responses import Member
from requorum.etcd.storage.backend import DbMember


def check_unique_names(members: Iterable[Member]) -> list[Problem]:
    """Return a problem for each name that a member list has more than once. A member has none until it has started."""
    by_name: dict[str, list[Member]] = {}
    for member in members:
        by_name.setdefault(member.name, []).append(member)
    problems = []
    for name, namesakes in by_name.items():
        if name and len(namesakes) > 1:
            urls = " and ".join(url for member in namesakes for url in member.peer_urls[:1])
            summary = f"The members at {urls} have the same name, {name}. `initial-cluster` cannot tell them apart."
            remedy = "Give each member its own `name`. Edit and restart one member at a time."
            problems.append(Problem("member-name-duplicate", "", summary, remedy))
    return problems


def member_name(member: DbMember) -> str:
    """Return a member's name, or its ID if it was added and has never started."""
    return member.name or f"{member.id:x}"


def member_names(members: Iterable[DbMember]) -> str:
    return ", ".join(map(member_name, members))
