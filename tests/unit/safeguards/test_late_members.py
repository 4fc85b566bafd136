"""A member that begins to serve during the survey does not stop a recovery. One that never serves does."""

import pytest

from requorum.hosts.procedures import inspection
from requorum.run.diagnosis import SETTLE_SECONDS
from tests.unit.safeguards import fake_hosts
from tests.unit.safeguards.fake_hosts import FakeHosts, FakeRemote
from tests.unit.safeguards.hazards import CURRENT, failing, leaderless, serving, stopped
from tests.unit.safeguards.situation import Situation, State

EMPTIED = failing(None)
NO_LEADER = Situation((leaderless(), EMPTIED, leaderless()))
ONE_LATE = Situation((leaderless(), EMPTIED, serving()))
SETTLED = Situation((serving(), EMPTIED, serving()))
SLOW_SURVEY_SECONDS = SETTLE_SECONDS + 5


class ChangingRemote(FakeRemote):
    def follow(self, situation):
        self._situation = situation
        self._member = situation.member(self.name)

    def _read_api(self):
        if self.name in self._cluster.late and self._member.state is State.LEADERLESS:
            return "", "context deadline exceeded\n"
        return super()._read_api()

    def _answer(self, script):
        if script.startswith("#: ask the running etcd\n") and self.name in self._cluster.late:
            return f"serves=http://{self.name}.peers:2379 {CURRENT.header()['member_id']}\n"
        return super()._answer(script)


class ChangingHosts(FakeHosts):
    """Each survey finds the next situation, and the last one stays. The `late` members serve every later probe."""

    def __init__(self, situations, directory, monkeypatch, *, survey_seconds=1.0, late=()):
        super().__init__("service", situations[0], directory, monkeypatch)
        self.late = late
        self.surveys = 0
        survey = inspection._survey

        def survey_next(run, may_go_ahead):
            self.situation = situations[min(self.surveys, len(situations) - 1)]
            for remote in run.remotes.values():
                remote.follow(self.situation)
            self.surveys += 1
            assert self.surveys < 50, "The survey is repeated without end."
            self.clock.sleep(survey_seconds)
            return survey(run, may_go_ahead)

        monkeypatch.setattr(fake_hosts, "FakeRemote", ChangingRemote)
        monkeypatch.setattr(inspection, "_survey", survey_next)
        monkeypatch.setattr(inspection, "time", self.clock)

    def connect(self):
        keys = super().connect()
        self.monkeypatch.setattr(inspection, "SETTLE_SECONDS", SETTLE_SECONDS)
        return keys


@pytest.mark.parametrize(
    ("situations", "survey_seconds", "late"),
    [
        pytest.param([ONE_LATE, SETTLED], 1, ["etcd-0"], id="it serves a later probe"),
        pytest.param([ONE_LATE, ONE_LATE, ONE_LATE, SETTLED], 1, [], id="it has no leader for a while"),
        pytest.param([ONE_LATE, SETTLED], SLOW_SURVEY_SECONDS, ["etcd-0"], id="one survey uses up the wait"),
        pytest.param([NO_LEADER, ONE_LATE, SETTLED], SETTLE_SECONDS - 5, [], id="the quorum returns at its end"),
    ],
)
def test_a_late_member_does_not_stop_the_recovery(situations, survey_seconds, late, tmp_path, monkeypatch):
    hosts = ChangingHosts(situations, tmp_path, monkeypatch, survey_seconds=survey_seconds, late=late)
    result = hosts.recover()
    assert result.errors == []
    assert result.plan.replaces == ("etcd-1",)
    assert not result.plan.rebuilds
    assert hosts.surveys == len(situations)


@pytest.mark.parametrize(
    ("late", "symptom"), [([], "does not serve, and"), (["etcd-0"], "does not serve reliably, and")]
)
def test_a_member_that_keeps_failing_is_refused(late, symptom, tmp_path, monkeypatch):
    hosts = ChangingHosts([ONE_LATE], tmp_path, monkeypatch, survey_seconds=SLOW_SURVEY_SECONDS, late=late)
    result = hosts.recover()
    assert result.plan is None
    assert f"etcd-0: etcd is running but {symptom}" in result.errors[0]
    assert hosts.surveys == 2


@pytest.mark.parametrize(
    "situation",
    [
        pytest.param(SETTLED, id="an emptied member"),
        pytest.param(Situation((serving(), stopped(), serving())), id="a stopped member"),
        pytest.param(Situation((leaderless(), EMPTIED, EMPTIED)), id="a lost quorum"),
    ],
)
def test_an_ordinary_recovery_surveys_once(situation, tmp_path, monkeypatch):
    hosts = ChangingHosts([situation], tmp_path, monkeypatch)
    assert hosts.recover().plan
    assert hosts.surveys == 1
