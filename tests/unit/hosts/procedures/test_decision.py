"""The decision is a function of a run's request and survey."""

import pickle
from dataclasses import dataclass, replace

import pytest

from requorum.common.request import Request
from requorum.etcd.snapshot import Snapshot
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures import decision
from requorum.hosts.recovery.run import Run
from requorum.remote import Remote
from requorum.run.snapshots.source import SnapshotSource
from requorum.run.verdict import Verdict
from tests.unit.builders import emptied, inventory, leaderless, name, recovery_marker, survey, unreachable


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.setattr("requorum.hosts.clients.patroni.fixture._read_clusters", lambda remote, facts: ())
    monkeypatch.setattr(Remote, "_connected", lambda remote: pytest.fail("a made-up host was to be contacted"))
    return Run("plan", inventory(), tmp_path, "20261219T180000Z", "eve@desk", 1, ())


def decide_without_change(run):
    run.adopt_recovery()
    before = dict(vars(run))
    found = decision.decide(run, decision.give_verdict(run))
    assert [key for key, value in vars(run).items() if value is not before[key]] == []
    return found


def test_looking_ahead_leaves_the_run_as_it_is(run):
    run.survey = survey(leaderless(0), unreachable(1), unreachable(2))
    found = decide_without_change(run)
    assert not found.acts
    assert f"--lost {name(1)}" in found.advice[-1]


def test_a_new_restore_has_one_verdict_and_drops_the_markers_only_once_it_is_adopted(run, monkeypatch):
    snapshot = Snapshot("/b/snapshot.db", 2_500_000, "ab" * 32, revision=7, key_count=1200)
    monkeypatch.setattr(SnapshotSource, "result", lambda source: (snapshot, ()))
    monkeypatch.setattr(decision, "capabilities_of", lambda run: pytest.fail("the ordinary verdict was computed"))
    run.request = Request(restore=snapshot.label)
    run.resources.put(object.__new__(SnapshotSource))
    run.survey = survey(replace(emptied(0), marker=recovery_marker()), emptied(1), emptied(2))

    found = decide_without_change(run)
    assert (found.verdict, run.recovery) == (Verdict.RESTORE, recovery_marker().recovery)
    assert found.restore.token == f"requorum-{run.name}"
    run.adopt(found)
    assert (run.recovery, run.reached[name(0)].marker) == (run.name, None)


@dataclass(frozen=True)
class AlarmPlan:
    hosts: tuple = ()


def test_a_plan_replaces_the_one_of_its_type_and_reaches_the_workers(run):
    found = HostDiagnosis(Verdict.HEALTHY, ())
    assert (found.has_plan(AlarmPlan), found.plan(AlarmPlan)) == (False, AlarmPlan())
    run.adopt(found.with_plan(AlarmPlan(("a",))).with_plan(AlarmPlan(("b",))))
    assert pickle.loads(pickle.dumps(run)).diagnosis.plan(AlarmPlan).hosts == ("b",)


def test_a_resource_that_a_view_opens_belongs_to_the_run(run):
    class Holder:
        def __init__(self, owner):
            self.owner, self.is_closed = owner, False

        def close(self):
            self.is_closed = True

    holder = run.with_diagnosis(None).resource(Holder, Holder)
    assert holder.owner is run
    assert run.resource(Holder, Holder) is holder
    run.close()
    assert holder.is_closed
