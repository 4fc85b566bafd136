"""Judge members that deny Requorum's requests, because authentication is enabled and the inventory has no credentials.

etcd confirms a linearizable read with a quorum before it checks the caller's permissions. A member that denies such a
read is therefore serving. Without quorum, the read times out instead.
"""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace

from requorum.etcd.api.responses import parse_list
from requorum.hosts.changes.service import api_from_data
from requorum.hosts.diagnosis.unreachable import Survey, reached_hosts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state import login
from requorum.remote import Remote, RemoteError, harmless


def probe_quorum(remote: Remote, facts: HostFacts) -> HostFacts:
    """Find out whether a member that has denied a request is serving. Add its member list, if that is open to all."""
    try:
        result = remote.run(harmless(login.QUORUM_COMMAND), seconds=30)
    except RemoteError:
        return facts
    with suppress(ValueError):
        facts = replace(facts, api=replace(facts.api, members=parse_list(result.stdout)))
    return replace(facts, serves_others=result.exit == 0)


def without_denials(survey: Survey, earlier: Iterable[HostFacts] = ()) -> Survey:
    """Return the survey with what the members' files show in place of the responses that they have denied.

    That is enough to decide on a start, and for nothing else. `earlier` are the hosts of a previous survey of this run.
    """
    reached = reached_hosts(survey)
    result = dict(survey)
    for facts in reached:
        if facts.serves_others:
            result[facts.name] = _as_healthy(facts, [facts, *reached, *earlier])
        elif facts.api.denied:
            result[facts.name] = replace(facts, api=replace(facts.api, error="it confirms no read with a quorum"))
    return result


def _as_healthy(facts: HostFacts, sources: Iterable[HostFacts]) -> HostFacts:
    """Return a serving member's facts. If its database is too busy to read, the member list comes from another source."""
    status = facts.api.status or api_from_data(facts, alone=False).status
    if status is None:
        return facts
    members = facts.api.members
    for source in sources:
        if members is None and source.data and not source.data.error and source.data.cluster_id == status.cluster_id:
            members = api_from_data(source, alone=False).members
    if members is None:
        return facts
    responses = replace(facts.api, members=members, status=status, linear=True, error="")
    return replace(facts, api=responses, data=None, live_data=facts.data)
