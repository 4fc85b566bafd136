"""States that the survey of a whole fake StatefulSet has to recognize. Its volumes were written by real etcd."""

import pytest

from requorum.common.request import Request
from requorum.etcd.snapshot import RESCUE
from requorum.inventory import load
from requorum.plugin.cluster import Console
from requorum.remote.control_lock import LockedError
from requorum.run.verdict import Verdict
from requorum.statefulset.access.lock import LockState, StatefulSetLock
from tests.unit.safeguards.fake_statefulset import FakeStatefulSet
from tests.unit.safeguards.hazards import CURRENT, HEALTHY, stopped, without_wal
from tests.unit.safeguards.outcome import Result
from tests.unit.safeguards.situation import Situation, Sizes

MB = 10**6


@pytest.fixture
def examine(tmp_path, monkeypatch):
    def survey(situation):
        fake = FakeStatefulSet(situation, tmp_path, monkeypatch)
        return fake.survey("recovery", Request(), load(fake.write_inventory(tmp_path)), Result())

    return survey


def test_old_revisions_that_nearly_fill_the_quota_are_dropped_while_the_members_serve(examine):
    with examine(Situation(HEALTHY, sizes=Sizes(952 * MB, 950 * MB, 1000 * MB))) as cluster:
        run = cluster.run
        assert run.acts, run.current_diagnosis.problems
        assert run.current_diagnosis.verdict is Verdict.DEGRADED
        assert run.work.frees_space
        assert run.work.is_nearly_full
        assert not run.work.stops_all


def test_a_rescue_without_a_wal_needs_consent(tmp_path, monkeypatch):
    members = (stopped(without_wal(CURRENT)), stopped(None), stopped(None))
    fake = FakeStatefulSet(Situation(members, to_revision=RESCUE), tmp_path, monkeypatch)
    refused = fake.recover()
    assert [problem.code for problem in refused.problems] == ["replay-would-lose-data"]
    plan = fake.recover(refused.advised).plan
    assert plan.rebuilds
    assert plan.revision == CURRENT.revision()


def test_a_run_from_another_control_node_is_refused_unless_the_lock_is_abandoned(examine, monkeypatch):
    console = Console(None, lambda *words: None, lambda text: None)
    held = LockState("run r1 by bob@laptop")
    with examine(Situation(HEALTHY)) as cluster:
        monkeypatch.setattr(LockState, "of", lambda workload: held)
        monkeypatch.setattr(StatefulSetLock, "is_abandoned", lambda lock, seen: False)
        with pytest.raises(LockedError, match="bob@laptop"):
            cluster.require_unlocked(console)
        monkeypatch.setattr(StatefulSetLock, "is_abandoned", lambda lock, seen: True)
        cluster.require_unlocked(console)
        assert cluster.run.seen_lock == held
