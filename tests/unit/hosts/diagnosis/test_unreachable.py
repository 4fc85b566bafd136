"""Where the member of an unreachable host is looked for, and when that host counts as lost."""

from dataclasses import replace

import pytest

from requorum.common.problems import Problem
from requorum.hosts.diagnosis.unreachable import (
    is_declared_lost,
    likely_urls,
    unreachable_host_problem,
    with_login_advice,
)
from requorum.hosts.facts.marker import line_of
from requorum.hosts.facts.without_member import EmptiedHost
from requorum.remote.errors import PortClosedError, UnreachableError, UnresolvedError
from requorum.run.unknown import as_unreachable
from tests.unit.builders import (
    client,
    inventory,
    member,
    name,
    node,
    peer,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)

EMPTIED = EmptiedHost(name(1), "no data", "")


@pytest.mark.parametrize(
    ("host", "lost", "listening", "expected"),
    [
        pytest.param(unreachable(1), [1], (), True, id="declared"),
        pytest.param(unreachable(1), [], (), False, id="not declared"),
        pytest.param(stopped(1), [1], (), False, id="reached"),
        pytest.param(unreachable(1, alive=True), [1], (), False, id="SSH responds"),
        pytest.param(unreachable(1), [1], (peer(1),), False, id="etcd responds at the address of the host"),
        pytest.param(unreachable(1), [1], (peer(7),), False, id="etcd responds at the address of the member"),
        pytest.param(EMPTIED, [], (), True, id="emptied"),
        pytest.param(EMPTIED, [], (peer(1),), False, id="emptied and listening"),
        pytest.param(replace(EMPTIED, may_be_restarting=True), [], (peer(1),), True, id="emptied and restarting"),
    ],
)
def test_a_host_counts_as_lost_only_if_its_member_cannot_be_running(host, lost, listening, expected):
    hosts = survey(replace(stopped(0), listening_peer_urls=listening), host, stopped(2))
    assert is_declared_lost(name(1), inventory(lost=lost), hosts, member(7)) is expected


def test_old_members_are_looked_for_except_on_reached_hosts():
    before = tuple(line_of(node(n), (peer(n),), learner=False) for n in (0, 1, 2, 7))
    survivor = replace(stopped(0), forced_by=replace(recovery_marker(), members=before))
    urls = likely_urls(survivor, inventory(), survey(survivor, unreachable(1), stopped(2)))
    assert urls == {client(1): name(1), peer(1): name(1), client(7): "", peer(7): ""}


@pytest.mark.parametrize("cause", [{}, {"jump": True}, {"is_local": True}, {"accepts_login": True}], ids=str)
def test_losing_a_host_is_offered_only_if_its_own_login_fails(cause):
    problem = with_login_advice(Problem("host-login-failed", name(1), ""), replace(unreachable(1, alive=True), **cause))
    assert ("power it off" in problem.remedy) is (not cause)


@pytest.mark.parametrize(
    ("kind", "is_advice_first", "is_declared"),
    [(UnreachableError, False, True), (PortClosedError, True, True), (UnresolvedError, True, False)],
)
def test_what_the_connection_has_shown_comes_before_giving_a_host_up(kind, is_advice_first, is_declared):
    host = as_unreachable(name(1), kind(name(1), expected="SSH", found="a failure", advice="Correct it."))
    problem = unreachable_host_problem(host, (), survey(host))
    assert problem.code == "host-not-declared-lost"
    assert problem.remedy.startswith("Correct it.") is is_advice_first
    assert bool(problem.decisions.lost) is is_declared
