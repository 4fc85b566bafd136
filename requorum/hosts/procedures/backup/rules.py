"""Decide whether `requorum backup` may run, and which members can write the snapshot.

Invariant: a snapshot is taken only from a voter that has just served a linearizable read, so it has every write that was
acknowledged before the backup began.
"""

from collections.abc import Mapping, Sequence

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.hosts.diagnosis.preflight import authentication
from requorum.hosts.diagnosis.preflight.capacity import database_bytes
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.remote.probes.space import SEGMENT, Place, check_room
from requorum.run.backup.majority import ServingMember, check_same_cluster

RESERVE = 2 * SEGMENT
"""The bytes that a backup leaves free on a host. etcd may use the same disk, and stops if it cannot extend its WAL."""


def healthy_voters(reached: Sequence[HostFacts]) -> list[HostFacts]:
    """Return the voters that are part of a quorum, with followers before the leader."""
    voters = (f for f in reached if f.api.is_healthy and f.api.status and not f.api.status.is_learner)
    return sorted(voters, key=is_leader)


def is_leader(facts: HostFacts) -> bool:
    return facts.api.status is not None and facts.api.status.is_leader


def objections(inventory: Inventory, reached: Sequence[HostFacts], unreachable: Mapping[str, str]) -> list[Problem]:
    """Return why no backup may be taken. `unreachable` has the reason for each host that could not be surveyed."""
    if locked := next((facts for facts in reached if facts.lock.alive), None):
        summary = f"A recovery is changing the cluster: {locked.lock.description}."
        return [Problem("backup-during-recovery", "", summary, "Take the backup when it has ended.")]
    voters = healthy_voters(reached)
    if not voters:
        if denied := next((facts for facts in reached if facts.api.denied), None):
            return [authentication.denial(denied, inventory.etcd.auth, denied.api.error)]
        reasons = {**{facts.name: facts.api.error or "no response" for facts in reached}, **unreachable}
        summary = "\n".join(["No member reports a quorum.", *(f"{name}: {why}" for name, why in reasons.items())])
        remedy = f"To see what is wrong and how it would be recovered, run:\n  {invocation.command('plan')}"
        return [Problem("backup-no-quorum", "", summary, remedy)]
    serving = []
    for facts in voters:
        if facts.api.status and facts.api.members:
            serving.append(ServingMember(facts.name, facts.api.status, facts.api.members))
    return check_same_cluster(serving, f"For details, run:\n  {invocation.command('checks')}")


def check_host_space(facts: HostFacts, inventory: Inventory, *, with_v2: bool) -> list[Problem]:
    """Return a problem if a host's backup directory cannot take the snapshot and, `with_v2`, the copies for the v2 data."""
    machine, directory = facts.machine, inventory.backup.directory
    needed = database_bytes(facts) + RESERVE + (2 * machine.data_used + SEGMENT if with_v2 else 0)
    place = Place(facts.name, str(directory), machine.backup_room)
    return check_room("backup-no-space", place, needed, "the backup's temporary files")


def describe_absent_members(reached: Sequence[HostFacts], unreachable: Mapping[str, str]) -> list[str]:
    """Describe the hosts whose member is down, and members without a host. There must be a healthy voter."""
    source = healthy_voters(reached)[0]
    notes = [
        f"etcd on {facts.name} is not healthy: {facts.api.error or 'no response'}"
        for facts in reached
        if not facts.api.is_healthy and not (facts.api.status and facts.api.status.is_learner)
    ]
    urls = {url for facts in reached for url in facts.conf.peer_urls}
    unmatched = [member.name or member.hex_id for member in source.members if urls.isdisjoint(member.peer_urls)]
    if len(unmatched) > len(unreachable):
        notes.append(
            f"The configuration of these members was found on no host of the inventory: {', '.join(unmatched)}"
        )
    return notes
