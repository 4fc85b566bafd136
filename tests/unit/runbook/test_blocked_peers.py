"""A stopped member is not started behind a firewall. The probes of the network are fakes."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from requorum.hosts.facts.network.peers import Link, Outcome
from requorum.hosts.procedures.start.fixture import Starter
from requorum.plugin.steps.assertions import ProblemsFoundError
from runbook.members import test_stopped_members as steps
from tests.unit.builders import THREE, healthy, name, peer, stopped
from tests.unit.hosts.diagnosis.verdict.stopped_members import diagnosed
from tests.unit.runbook.idle_steps import without_action

HOSTS = (stopped(0), healthy(1), healthy(2))


@pytest.fixture
def check_peers(monkeypatch):
    """Return a function that runs the step on host 0, given the hosts that it cannot dial and the links that fail later."""
    without_action(monkeypatch, steps)
    cluster = SimpleNamespace(diagnosis=diagnosed(*HOSTS), member=lambda host: SimpleNamespace(name=host))

    def check(blocked, failed_links):
        probed = []
        for source in THREE:
            links = []
            for target in set(THREE) - {source}:
                outcome = Outcome.UNREACHABLE if (source, target) in failed_links else Outcome.CONNECTED
                links.append(Link(name(source), name(target), peer(target), outcome))
            probed.append(replace(HOSTS[source], links=tuple(links)))
        monkeypatch.setattr(Starter, "_probe_members", lambda _: probed)
        urls = {name(number): [peer(number)] for number in blocked}
        etcd = SimpleNamespace(name=name(0), unreachable_peer_urls=lambda other: urls.get(other.name, []))
        steps.test_can_reach_peers(SimpleNamespace(name=name(0), etcd=etcd), cluster)

    return check


def test_a_member_that_reaches_its_peers_may_start(check_peers):
    check_peers(blocked=[], failed_links=[])


def test_a_firewall_stops_the_run_and_only_the_blocked_links_are_listed(check_peers):
    failed_links = [(0, 1), (0, 2), (1, 0), (2, 0)]
    with pytest.raises(ProblemsFoundError) as raised:
        check_peers(blocked=[1, 2], failed_links=failed_links)
    [problem] = raised.value.problems
    assert problem.code == "peer-port-blocked"
    rows = [line.split()[:2] for line in problem.summary.splitlines() if Outcome.UNREACHABLE.value in line]
    assert sorted(rows) == [[name(source), name(target)] for source, target in failed_links]


def test_one_blocked_peer_stops_the_run_even_if_the_probes_find_no_cause(check_peers):
    with pytest.raises(ProblemsFoundError) as raised:
        check_peers(blocked=[2], failed_links=[])
    [problem] = raised.value.problems
    assert (problem.code, problem.host) == ("peer-port-blocked", name(0))
    assert peer(2) in problem.summary
