"""Find out whether the cluster of a draft is healthy. This only chooses the command that `init` prints."""

from collections.abc import Mapping, Sequence
from contextlib import closing

from requorum.cli.init.draft import Draft, DraftHost
from requorum.cli.init.probe import Probe
from requorum.common.threads import map_concurrently
from requorum.etcd.api.responses import Api
from requorum.hosts.facts.host import PKI_FACTS, HostFacts
from requorum.hosts.survey.discovery.discover import Hints
from requorum.hosts.survey.responder import with_own_response
from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory import Backup
from requorum.k3s.facts import read_server
from requorum.k3s.settings import SettingsError
from requorum.remote import Remote, RemoteError


def create_surveyor(remotes: Mapping[str, Remote], hints: Mapping[str, Hints]) -> Surveyor:
    """Return a surveyor that reads only what an inventory is made from."""
    return Surveyor(remotes, str(Backup().directory), hints=hints, unasked={*PKI_FACTS, "v2"})


def is_cluster_healthy(draft: Draft, probes: Mapping[str, Probe]) -> bool:
    """Return whether every etcd host serves the same cluster. No host is asked if a fault is already known."""
    if draft.has_known_fault:
        return False
    if any(host.name not in probes or probes[host.name].error is not None for host in draft.etcd):
        return False
    return _is_whole_cluster(map_concurrently(lambda host: _ask_member(host, draft), draft.etcd))


def is_serving(api: Api) -> bool:
    """Return whether a member is a voter with quorum, and has no alarm."""
    if not api.is_healthy or api.status is None:
        return False
    return not api.status.errors and not api.status.is_learner


def _ask_member(host: DraftHost, draft: Draft) -> Api | None:
    """Return the responses of a host's member; None if it cannot be asked, or needs work whatever it responds."""
    if host.address in draft.responses:
        return draft.responses[host.address]
    try:
        with closing(Remote(host)) as remote:
            if draft.runtime:
                server = read_server(remote, draft.runtime, draft.unit)
                return server.api if server.is_serving else None
            hints = {host.name: Hints(draft.unit, launching=draft.launching | host.launching)}
            surveyor = create_surveyor({host.name: remote}, hints)
            facts = with_own_response(surveyor.read_host(host.name), surveyor.data)
    except RemoteError, SettingsError:
        return None  # The plan says why.
    return find_responses(facts)


def find_responses(facts: HostFacts) -> Api | None:
    """Return the responses of a host's member; None if it needs work whatever it responds."""
    return facts.api if facts.marker is None and facts.has_data else None


def _is_whole_cluster(answers: Sequence[Api | None]) -> bool:
    """Return whether all hosts serve, and each lists exactly the members of these hosts."""
    own_ids = set()
    member_lists = []
    for api in answers:
        if api is None or not is_serving(api):
            return False
        if api.status is None or api.members is None:
            return False
        own_ids.add(api.status.member_id)
        member_lists.append({member.id for member in api.members.members})
    if len(own_ids) != len(answers):
        return False  # Two hosts have responded as the same member.
    return all(listed == own_ids for listed in member_lists)
