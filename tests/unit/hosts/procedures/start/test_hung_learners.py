"""If the started members hang for an unknown cause, the failure also names a learner that hangs."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.machine.activity import Activity, State
from requorum.hosts.procedures.start import fixture
from requorum.run.verdict import Verdict
from tests.unit.builders import leaderless, name, names


@pytest.mark.parametrize(("state", "is_named"), [(State.HUNG, True), (State.WAITING, False)])
def test_learner_is_named_only_if_it_hangs(monkeypatch: pytest.MonkeyPatch, state: State, is_named: bool) -> None:
    voter, learner = leaderless(0), leaderless(1)
    hosts = {
        voter.name: replace(voter, activity=Activity(voter.processes[0], State.HUNG)),
        learner.name: replace(learner, activity=Activity(learner.processes[0], state)),
    }
    cluster = SimpleNamespace(
        diagnosis=HostDiagnosis(Verdict.RESTARTABLE, (), survivor=name(0), members=names(0), joiners=names(1)),
        reached=list(hosts.values()),
        member=lambda host: SimpleNamespace(read_facts=lambda *_: hosts[host]),
        run=SimpleNamespace(remotes={}),
    )
    monkeypatch.setattr(fixture, "probe_members", lambda _, reached: {facts.name: facts for facts in reached})
    monkeypatch.setattr(fixture, "record_exit", lambda *_: [])
    starter = fixture.Starter(cluster)
    starter._started_at[name(0)] = 0
    [problem] = starter._explain_timeout(SimpleNamespace(apply=lambda _: None))
    assert (name(0) in problem.summary, name(1) in problem.summary) == (True, is_named)
