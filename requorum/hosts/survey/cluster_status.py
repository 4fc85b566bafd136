"""Reduce a survey of hosts to the figures by which clusters are compared."""

from collections.abc import Collection, Iterator
from dataclasses import replace

from requorum.hosts.diagnosis.preflight.capacity import database_bytes, quota_bytes
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.run.cluster_status import ClusterStatus, list_expiries, status_without_members
from requorum.run.diagnosis import Diagnosis


def cluster_status(inventory: Inventory, reached: Collection[HostFacts], diagnosis: Diagnosis) -> ClusterStatus:
    """Return the status from a survey and the control node's backups. No host is contacted."""
    sizes = [(database_bytes(f), quota_bytes(f)) for f in reached if f.api.status or (f.data and f.data.db)]
    fullest = max(sizes, key=lambda usage: (usage[0] / usage[1] if usage[1] else 0, usage[0]), default=(None, None))
    expiries = [(end, facts.machine.clock) for facts in reached for end in _certificate_expiries(facts)]
    return replace(
        status_without_members(inventory, diagnosis),
        tolerated_failures=_tolerated_failures([facts for facts in reached if facts.name in diagnosis.members]),
        database_bytes=fullest[0],
        quota_bytes=fullest[1],
        certificate_seconds=min((end - now for end, now in expiries), default=None),
        certificate_expires_at=min((end for end, _ in expiries), default=None),
    )


def _tolerated_failures(members: Collection[HostFacts]) -> int | None:
    healthy = [facts.api for facts in members if facts.api.is_healthy]
    ids = {api.status.member_id for api in healthy if api.status}
    lists = [api.members for api in healthy if api.members]
    return min(
        (max(0, len(ids & {voter.id for voter in members.voters}) - members.quorum) for members in lists), default=None
    )


def _certificate_expiries(facts: HostFacts) -> Iterator[int]:
    clients = [pem for _, pem in facts.ca.kubeadm.clients] if facts.ca.kubeadm else []
    return list_expiries(facts.certificates, facts.machine.clock, clients)
