"""Find the cause of the failed requests between members.

Invariant: the network is blamed for a failed link only if neither of its ends explains the failure.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

from requorum.common.problems import Problem
from requorum.common.wording import lines
from requorum.etcd.tls.certificates import trust_mismatch
from requorum.hosts.diagnosis.preflight.running import check_files_loaded
from requorum.hosts.diagnosis.preflight.start_failures import check_certificates, check_peer_urls
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.activity import State
from requorum.hosts.facts.network.peers import Link, Outcome, format_table


def check_links(names: Collection[str], hosts: Sequence[HostFacts]) -> list[Problem]:
    """Return why the members on the hosts in `names` cannot talk to their peers. `hosts` includes those peers."""
    by_name = {facts.name: facts for facts in hosts}
    links: list[Link] = []
    for facts in hosts:
        links += [link for link in facts.links if link.target in by_name]
    # A member can have several peer URLs, and one that works is enough.
    working = {(link.source, link.target) for link in links if not _has_failed(link, by_name[link.target])}
    problems: list[Problem] = []
    unexplained: list[Link] = []
    is_network_at_fault = False
    for link in dict.fromkeys(links):
        if (link.source, link.target) in working:
            continue
        causes = _explain(link, by_name[link.source], by_name[link.target])
        if not causes:
            unexplained.append(link)
        if link.source not in names and link.target not in names:
            continue  # The table shows this failure too, but it is not what stops these members.
        problems += causes
        if not causes:
            is_network_at_fault = True
    if is_network_at_fault:
        problems.append(_network_problem(unexplained))
    return list(dict.fromkeys(problems))  # One fault of a host explains all of its links.


def _network_problem(failed: Sequence[Link]) -> Problem:
    summary = lines("Some members cannot reach each other's peer URLs:", format_table(failed))
    remedy = "Correct the firewall, route, name or certificate behind each failure, then rerun. The data is intact."
    if any(link.outcome is Outcome.SILENT for link in failed):
        remedy = lines("If a connection gets no response, large packets may be dropped. Check the MTU.", remedy)
    return Problem("peer-port-blocked", "", summary, remedy)


def _has_failed(link: Link, target: HostFacts) -> bool:
    """Return whether a link should have worked. No answer is expected of an etcd that is stopped, restarting or hung."""
    if link.outcome in (Outcome.ANSWERED, Outcome.CONNECTED):
        return False
    if _should_answer(target):
        return True
    launch = target.conf.launch
    if launch and (launch.ports or launch.is_isolated):
        return False  # A container's own network exists only while it runs.
    # The name of a host and the route to it do not depend on etcd.
    return link.outcome in (Outcome.UNRESOLVED, Outcome.UNREACHABLE)


def _should_answer(target: HostFacts) -> bool:
    """Return whether etcd serves, or was listening for its peers for the whole time that it was observed."""
    if target.api.is_healthy:
        return True
    activity = target.activity
    if activity is None or activity.has_exited:
        return False
    return activity.state is State.WAITING and activity.is_listening


def _explain(link: Link, source: HostFacts, target: HostFacts) -> list[Problem]:
    """Return the faults of a link's ends that lead to its outcome. That includes certificates which a run would renew."""
    if link.outcome in (Outcome.UNRESOLVED, Outcome.UNREACHABLE):
        return []  # The request never reached etcd, so its settings cannot be the cause.
    problems = []
    if link.outcome is Outcome.REJECTED:
        for facts in (source, target):
            as_it_is = replace(facts, certificates=replace(facts.certificates, renewed=()))
            problems += check_certificates(as_it_is)
        if not problems:
            # Both directions fail, and have to give the same problems.
            first, second = sorted((source, target), key=lambda facts: facts.name)
            problems += trust_mismatch(first.certificates, first.name, second.certificates, second.name)
            problems += check_files_loaded(target)
    return [*problems, *check_peer_urls(target)]
