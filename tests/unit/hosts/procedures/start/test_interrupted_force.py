"""A run was killed just before its forced start, and old members have returned. Nothing may start etcd with the flag."""

from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace
from unittest.mock import Mock

from requorum.hosts.procedures.start.fixture import Starter
from requorum.internal.joins import Join
from requorum.run.verdict import Verdict
from tests.unit.builders import STOPPED, healthy, name, names, recovery_marker, stopped, unit, unreachable
from tests.unit.hosts.diagnosis.verdict.stopped_members import diagnosed

SURVIVOR = replace(
    stopped(0, marker=recovery_marker()), unit=unit(STOPPED, fenced=True, forced=True), forced_by=recovery_marker()
)


class SimulatedHost:
    """The survivor's member and the executor in one. It applies each change to the facts."""

    name = SURVIVOR.name
    surveyed = SURVIVOR
    clock = datetime.fromtimestamp(SURVIVOR.machine.clock, UTC)

    def __init__(self):
        self.facts = SURVIVOR
        self.units_at_start = []

    def read_facts(self, *_):
        return self.facts

    def apply(self, changes):
        for change in changes:
            self.facts = change.after(self.facts)

    apply_together = apply

    def attempt(self, changes):
        assert changes
        self.units_at_start.append(self.facts.unit)


def start_survivor(monkeypatch, host):
    """Return the problems of a start of this host alone."""
    monkeypatch.setattr(Starter, "_wait_for", lambda *_, **__: {})
    monkeypatch.setattr(Starter, "_explain_exits", lambda *_: [])
    diagnosis = SimpleNamespace(is_survivor_exposed=False, to_start=names(0))
    return Starter(SimpleNamespace(diagnosis=diagnosis, member=lambda _: host)).start_in_order(host)


def test_one_returned_member_is_started_with_the_survivor():
    diagnosis = diagnosed(SURVIVOR, stopped(1), unreachable(2), lost=(1, 2))
    assert (diagnosis.verdict, diagnosis.acts, diagnosis.others) == (Verdict.RESTARTABLE, True, ())
    assert set(diagnosis.to_start) == set(names(0, 1))


def test_the_survivor_keeps_its_data_next_to_the_old_quorum():
    diagnosis = diagnosed(SURVIVOR, healthy(1, leader=1), healthy(2, leader=1), lost=(1, 2))
    assert (diagnosis.verdict, diagnosis.acts, diagnosis.joiners) == (Verdict.UNFINISHED, True, names(0))
    assert (diagnosis.stale_members, diagnosis.removals, diagnosis.others) == ((), (), ())


def test_the_flag_and_the_fence_are_removed_before_the_start(monkeypatch):
    host = SimulatedHost()
    assert start_survivor(monkeypatch, host) == []
    [at_start] = host.units_at_start
    assert (at_start.forced, at_start.fenced) == (False, False)


def test_etcd_is_not_started_if_the_flag_is_still_set(monkeypatch):
    host = SimulatedHost()
    host.apply = lambda changes: None
    [problem] = start_survivor(monkeypatch, host)
    assert (problem.code, problem.host) == ("force-still-enabled", name(0))
    assert host.units_at_start == []


def test_the_flag_is_removed_before_the_survivor_rejoins_the_old_quorum(monkeypatch):
    monkeypatch.setattr("requorum.internal.joins.read_ahead", lambda read: read)
    host = SimulatedHost()
    cluster = Mock(diagnosis=SimpleNamespace(members=(), others=()), is_outage_assumed=False)
    cluster.survivor.read_facts.return_value = healthy(1)
    Join(host, cluster, Mock()).configure(host)
    assert (host.facts.unit.forced, host.facts.unit.fenced) == (False, True)
