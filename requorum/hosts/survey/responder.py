"""Check who has answered at a member's client URL.

Invariant: the answer of another cluster's etcd is never taken for the member's, even if a proxy has passed it on.
"""

from collections.abc import Callable
from dataclasses import replace

from requorum.etcd.api.responses import Api
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.diagnosis.addresses import without_foreign_response
from requorum.hosts.facts.host import HostFacts


def with_own_response(facts: HostFacts, read_data: Callable[[HostFacts], DataDir]) -> HostFacts:
    """Return a host's facts without an answer that cannot be its member's. The data is read only in case of doubt."""
    facts = without_foreign_response(facts)
    status = facts.api.status
    if status is None or not facts.has_data or not _is_unlike_settings(facts):
        return facts
    # The settings may have been edited since etcd started, so only the data can decide.
    if read_data(facts).cluster_id in (None, status.cluster_id):
        return facts
    return replace(facts, api=Api(None, None, linear=False, error="another etcd answers"), foreign_status=status)


def _is_unlike_settings(facts: HostFacts) -> bool:
    """Return whether the cluster that has answered lists no member with this host's name or peer URL."""
    listed = facts.api.members
    if listed is None or listed.of(facts.conf.peer_urls):
        return False
    return all(member.name != facts.conf.name for member in listed.members)
