"""Name, for the confirmation, the other programs that stop when etcd does."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.without_member import HostWithoutMember, hosts_without_member
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.run.description import COMPANIONS, Item
from requorum.run.verdict import Verdict

_STOPPED = (Role.OTHERS, Role.STALE_MEMBERS, Role.EMPTIED, Role.RESTORED, Role.BUMPED, Role.PROBED_MEMBERS)


def describe_companions(run: Run, hosts: Collection[str]) -> Iterator[Item]:
    """Yield what else stops on the hosts whose etcd is stopped or restarted. Hosts with the same programs share an item."""
    hosts_by_programs: dict[tuple[str, ...], list[str]] = {}
    for name, facts in run.survey.items():
        if name in hosts and isinstance(facts, HostFacts | HostWithoutMember) and facts.companions:
            hosts_by_programs.setdefault(facts.companions, []).append(name)
    for programs, names in hosts_by_programs.items():
        yield COMPANIONS, f"{', '.join(names)}. Stopping etcd there also stops {', '.join(programs)}."


def find_stopped_hosts(run: Run) -> set[str]:
    """Return the hosts on which a recovery or a restore stops or restarts etcd."""
    diagnosis = run.current_diagnosis
    hosts = {*hosts_without_member(run.survey), *diagnosis.joiners}
    for role in _STOPPED:
        hosts.update(run.hosts(role))
    survivor = run.reached.get(diagnosis.survivor)
    if survivor and (diagnosis.verdict is Verdict.LOST or survivor.forced):
        hosts.add(survivor.name)
    return hosts
