"""The advice of a refusal names the known cause, begins with the mildest way, and fits the launcher."""

from dataclasses import replace

import pytest

from requorum.common.problems import Problem
from requorum.hosts.diagnosis.ending import remedy_for
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.requirements import Denied
from requorum.hosts.facts.state.ending import Ending
from requorum.run.unknown import UnreachableHost
from tests.unit import builders as b

DENIED = Ending(1, status=1, errors=("C | etcdmain: cannot access data directory: mkdir /data: permission denied",))


def refusal(*hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()) -> Problem:
    return diagnose(b.inventory(len(hosts), lost=lost), b.survey(*hosts)).problems[0]


def test_a_denial_in_the_log_comes_before_a_restore() -> None:
    problem = refusal(replace(b.emptied(0), ending=DENIED))
    assert problem.code == "no-usable-data"
    assert "permission denied" in problem.summary
    assert "gone" not in problem.summary
    assert problem.remedy.index("access") < problem.remedy.index("restore")


def test_a_directory_that_etcd_cannot_write_to_gets_its_command() -> None:
    facts = b.emptied(0)
    provisions = replace(facts.machine.provisions, denied=(Denied("/srv/my data", "own", True),))
    problem = refusal(replace(facts, ending=DENIED, machine=replace(facts.machine, provisions=provisions)))
    assert "  install -d -m 700 -o etcd '/srv/my data'" in problem.remedy.splitlines()


def test_members_without_data_are_not_helped_to_start_while_a_host_is_unreachable() -> None:
    facts = b.emptied(0)
    provisions = replace(facts.machine.provisions, denied=(Denied("/var/lib/etcd", "own", True),))
    denied = replace(facts, ending=DENIED, machine=replace(facts.machine, provisions=provisions))
    problem = refusal(denied, b.emptied(1), b.unreachable(2))
    assert ("permission denied" in problem.summary, "install" in problem.remedy) == (True, False)


def test_an_exit_that_follows_from_the_missing_data_is_not_named_as_its_cause() -> None:
    ending = Ending(1, status=1, errors=("C | etcdmain: cannot fetch cluster info from peer urls",))
    assert refusal(replace(b.emptied(0), ending=ending)) == refusal(b.emptied(0))


@pytest.mark.parametrize(("lost", "named"), [((), [1, 2]), ((2,), [1]), ((1, 2), [])])
def test_unreachable_hosts_come_before_a_restore(lost: tuple[int, ...], named: list[int]) -> None:
    problem = refusal(b.emptied(0), b.unreachable(1), b.unreachable(2), lost=lost)
    before_restore = problem.remedy.partition("restore")[0]
    assert [n for n in range(3) if b.name(n) in before_restore] == named
    assert ("no route to host" in problem.summary) is bool(named)


def test_a_raised_limit_of_a_unit_is_reloaded() -> None:
    killed = replace(b.stopped(0), ending=Ending(1, signal="KILL", result="oom-kill", memory_limit=1 << 20))
    assert remedy_for(killed).endswith("systemctl daemon-reload")


def test_a_shared_client_url_gets_a_value_for_each_host() -> None:
    shared = "http://balancer:2379"
    hosts = [replace(b.healthy(n), conf=b.conf(n, ETCD_ADVERTISE_CLIENT_URLS=shared)) for n in range(3)]
    problems = diagnose(b.inventory(), b.survey(*hosts)).problems
    assert [(problem.code, problem.host) for problem in problems] == [
        ("shared-client-url", b.name(n)) for n in range(3)
    ]
    for n, problem in enumerate(problems):
        assert f"={b.client(n)},{shared}`" in problem.remedy
