"""Find the cause of the failed requests between members.

Invariant: the network is blamed for a failed link only if neither of its ends explains the failure.
"""

from __future__ import annotations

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
    links = [link for facts in hosts for link in facts.links if link.target in by_name]
    working = {(x.source, x.target) for x in links if not _has_failed(x, by_name[x.target])}
    failed = {
        x: _explain(x, by_name[x.source], by_name[x.target]) for x in links if (x.source, x.target) not in working
    }
    relevant = [causes for x, causes in failed.items() if x.source in names or x.target in names]
    problems = list(dict.fromkeys(cause for causes in relevant for cause in causes))
    if not all(relevant):
        table = format_table(link for link, causes in failed.items() if not causes)
        summary = lines("Some members cannot reach each other's peer URLs:", table)
        remedy = "Correct the firewall, route, name or certificate behind each failure, then rerun. The data is intact."
        if any(link.outcome is Outcome.SILENT for link, causes in failed.items() if not causes):
            remedy = lines("If a connection gets no response, large packets may be dropped. Check the MTU.", remedy)
        problems.append(Problem("peer-port-blocked", "", summary, remedy))
    return problems


def _has_failed(link: Link, target: HostFacts) -> bool:
    """Return whether a link should have worked. No answer is expected of an etcd that is stopped, restarting or hung."""
    seen, launch = target.activity, target.conf.launch
    is_up = target.api.is_healthy or bool(seen and seen.state is State.WAITING and not seen.has_exited)
    if link.outcome in (Outcome.UNRESOLVED, Outcome.UNREACHABLE):
        # A container's own network exists only while it runs.
        return is_up or not (launch and (launch.ports or launch.is_isolated))
    return is_up and link.outcome not in (Outcome.ANSWERED, Outcome.CONNECTED)


def _explain(link: Link, source: HostFacts, target: HostFacts) -> list[Problem]:
    """Return the faults of a link's ends that lead to its outcome. That includes certificates which a run would renew."""
    if link.outcome in (Outcome.UNRESOLVED, Outcome.UNREACHABLE):
        return []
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
