"""A member that the kubelet keeps stopping is judged by what it does now."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.state.ending import Ending
from requorum.hosts.launchers.facts.process import Process
from requorum.hosts.procedures.start import watch
from requorum.hosts.procedures.start.fixture import Starter
from requorum.run.diagnosis import RepairWork
from requorum.run.verdict import Verdict
from tests.unit.builders import stopped
from tests.unit.pods import pod_unit

STOPS = Ending(1, 20, status=0, has_loaded=True, has_served=True, was_told_to_stop=True, restarts=4)
POD = replace(stopped(0), unit=pod_unit(), ending=STOPS)
HEALTHY = HostDiagnosis(Verdict.HEALTHY, ())


class Node:
    """Stands in for the clock and the surveyor. The kubelet replaces etcd's process at the age `lifetime`."""

    def __init__(self, lifetime, monkeypatch):
        self.now = 1
        self.lifetime = lifetime
        monkeypatch.setattr(watch, "time", self)

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds

    def ending(self, _):
        return STOPS

    def again(self, facts, *_):
        process = Process(7 + self.now // self.lifetime, 0, ("etcd",), {})
        return replace(facts, processes=(process,), machine=replace(facts.machine, uptime=self.now))


@pytest.mark.parametrize(("lifetime", "codes"), [(25, ["member-exits"]), (1000, [])])
def test_a_healthy_pod_is_refused_only_if_it_is_stopped_again(lifetime, codes, monkeypatch):
    node = Node(lifetime, monkeypatch)
    facts = replace(node.again(POD), api=SimpleNamespace(is_healthy=True), ending=None)
    run = SimpleNamespace(mode="recovery", current_diagnosis=HEALTHY, reached={facts.name: facts}, surveyor=node)
    problems = (watch.refuse_if_stopped_again(run) or HEALTHY).problems
    assert [problem.code for problem in problems] == codes
    assert all("cgroup driver" in problem.remedy for problem in problems)
    assert node.now == min(lifetime, 45)


@pytest.mark.parametrize(("lifetime", "ended"), [(25, [POD.name]), (1000, [])])
def test_a_start_succeeds_only_if_the_member_stays_up(lifetime, ended, monkeypatch):
    cluster = SimpleNamespace(
        diagnosis=replace(HEALTHY, to_start=(POD.name,)),
        member=lambda _: SimpleNamespace(surveyed=POD),
        run=SimpleNamespace(model=None, surveyor=Node(lifetime, monkeypatch)),
    )
    monkeypatch.setattr(Starter, "_explain_exits", lambda _, __, reasons: list(reasons))
    assert Starter(cluster).await_quorum(None) == ended


@pytest.mark.parametrize(
    "fields",
    [{"restarts": 1}, {"seconds": 3600}, {"has_served": False}, {"changed": (POD.unit.runtime.manifest,)}],
    ids=["one restart", "a long run", "no quorum", "a moved manifest"],
)
def test_an_ordinary_stop_causes_no_wait(fields):
    assert watch.seconds_to_watch(replace(POD, ending=replace(STOPS, **fields)), HEALTHY) == 0


def test_a_repair_that_may_remove_the_cause_is_not_delayed():
    assert watch.seconds_to_watch(POD, replace(HEALTHY, repairs=(RepairWork("quota", ()),))) == 0
