"""A refusal begins with the root cause, leaves out its symptoms, and asks to give up no data that may be intact."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.storage.data_dir import unreadable
from requorum.hosts.diagnosis.addresses import with_move
from requorum.hosts.diagnosis.preflight.links import check_links
from requorum.hosts.diagnosis.preflight.running import unknown_cause_problem
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.machine import activity
from requorum.hosts.facts.network.peers import Outcome
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    CRASHED,
    STARTING,
    THREE,
    conf,
    data,
    emptied,
    healthy,
    inventory,
    leaderless,
    machine,
    member,
    members,
    name,
    names,
    process,
    stopped,
    survey,
    unit,
    unreachable,
)
from tests.unit.hosts.diagnosis.verdict.leaderless_members import running

UNMOUNTED = {"unmounted": ("/var/lib/etcd",)}
WAYS_TO_HIDE = [UNMOUNTED, {"dangling_link": "/d -> /e"}, {"bound": "/srv /data"}, {"data_error": "Input/output error"}]


def hidden(n, how=UNMOUNTED, state=CRASHED):
    seen = machine(n, has_wal=False, **how)
    return replace(emptied(n, state), machine=seen, data=unreadable(seen.data_hidden))


def without_certificate(host, n):
    return replace(host, conf=conf(n, ETCD_INITIAL_ADVERTISE_PEER_URLS=f"https://10.0.0.{10 + n}:2380"))


def causes(found):
    return [(problem.code, problem.host) for problem in found.problems]


@pytest.mark.parametrize("how", WAYS_TO_HIDE, ids=lambda how: next(iter(how)))
@pytest.mark.parametrize("others", [(), (leaderless(0),), (healthy(0), healthy(1))], ids=["all", "two", "one"])
def test_hidden_data_is_the_only_cause(how, others):
    numbers = THREE[len(others) :]
    found = diagnose(inventory(), survey(*others, *(hidden(n, how) for n in numbers)))
    assert causes(found) == [("data-inaccessible", name(n)) for n in numbers]
    assert not any(problem.decisions for problem in found.problems)
    assert "--restore" not in "".join(found.advice)


def test_unreachable_host_keeps_its_flag_next_to_an_unmounted_disk():
    found = diagnose(inventory(), survey(leaderless(0), unreachable(1), hidden(2)))
    assert [problem.decisions for problem in found.problems] == [Decisions(), Decisions(lost=names(1))]
    assert "\n  mount /var/lib/etcd\n" in found.advice[0]


def test_cluster_below_the_mount_points_is_not_continued():
    listed = members(*THREE, unstarted=[0])
    serving = [replace(healthy(n, listed, leader=1), machine=machine(n, **UNMOUNTED)) for n in (1, 2)]
    found = diagnose(inventory(), survey(stopped(0), *serving))
    assert (found.verdict, causes(found)) == (Verdict.UNPROVEN, [("data-inaccessible", one) for one in names(1, 2)])


def test_dead_disk_can_be_declared_lost():
    assert diagnose(inventory(lost=(1, 2)), survey(leaderless(0), hidden(1), hidden(2))).acts


def test_etcd_is_stopped_before_its_disk_is_mounted():
    found = diagnose(inventory(), survey(leaderless(0), hidden(1, state=STARTING), hidden(2)))
    assert [problem.remedy.startswith("Stop etcd") for problem in found.problems[:2]] == [True, False]
    assert causes(found)[2:] == [("emptied-voter-not-stopped", name(1))]


@pytest.mark.parametrize("seen", [{"nearby_search_timed_out": True}, {"nearby_data": ("/var/lib/etcd/member/wal",)}])
def test_data_that_may_yet_be_found_is_not_given_up(seen):
    host = replace(emptied(1), machine=machine(1, has_wal=False, **seen), conf=conf(1, ETCD_WAL_DIR="/srv/wal"))
    problem = diagnose(inventory(), survey(leaderless(0), host, emptied(2))).problems[-1]
    assert (problem.code, problem.decisions) == ("misplaced-data", Decisions())


def test_member_that_writes_but_cannot_be_queried_is_not_damaged():
    writing = leaderless(2, replace(data(2, error="the database keeps changing"), db=None, busy=True))
    (problem,) = diagnose(inventory(), survey(healthy(0), healthy(1), writing)).problems
    assert (problem.code, problem.decisions) == ("writing-but-not-responding", Decisions())


def test_restarting_peer_is_not_a_blocked_port():
    source, target = running(0, outcome=Outcome.REFUSED), running(1)
    assert [one.code for one in check_links(names(0), [source, target])] == ["peer-port-blocked"]
    gone = activity.parse("answer=REFUSED\nexited=yes\n", process())
    assert check_links(names(0), [source, replace(target, activity=gone)]) == []
    assert check_links(names(0), [source, stopped(1)]) == []


def test_members_that_have_opened_no_port_are_not_blamed_on_a_firewall():
    closed = activity.parse("answer=REFUSED\nlistens=no\nsample=1 1 1 1 1\nsample=2 1 1 2 1\n", process())
    hosts = [replace(running(n, outcome=Outcome.REFUSED), activity=closed) for n in THREE]
    assert check_links(names(*THREE), hosts) == []
    problem = unknown_cause_problem(hosts, has_quorum=False, may_restart=True)
    assert "It has not opened its ports." in problem.summary


@pytest.mark.parametrize("faulty", [0, 1], ids=["source", "target"])
def test_certificate_is_named_instead_of_the_link(faulty):
    hosts = [running(0, outcome=Outcome.REJECTED), running(1)]
    hosts[faulty] = without_certificate(hosts[faulty], faulty)
    found = check_links(names(0), hosts)
    assert (found[0].code.startswith("certificate-"), found[0].host) == (True, name(faulty))
    assert "peer-port-blocked" not in [problem.code for problem in found]


def test_certificate_does_not_explain_a_timeout():
    source = without_certificate(running(0, outcome=Outcome.UNREACHABLE), 0)
    assert [one.code for one in check_links(names(0), [source, running(1)])] == ["peer-port-blocked"]


def test_member_without_a_listed_url_has_not_moved():
    host = stopped(0, data(0, (replace(member(0), peer_urls=()), *members(1, 2))))
    host = replace(host, machine=machine(0, addresses=("10.0.0.10",)), unit=unit(CRASHED))
    assert with_move(host, "10.0.0.10", {}, stalled=False).move is None


@pytest.mark.parametrize("alive", [True, False])
def test_failed_login_is_not_a_failed_member(alive):
    found = diagnose(inventory(), survey(healthy(0), healthy(1), unreachable(2, alive=alive)))
    assert (found.verdict, found.acts) == (Verdict.DEGRADED, False)
    assert ("could not be inspected" in found.meaning) is alive
    assert (f"Member m2 on {name(2)} does not respond." in found.proof) is not alive
