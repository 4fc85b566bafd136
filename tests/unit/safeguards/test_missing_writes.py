"""Every deployment gives its members' logs and the times of their WALs to the rules that state the loss."""

import json
import time
from dataclasses import replace

import pytest

from requorum.audit.journal.records import VerdictGiven
from requorum.common.times import parse_time
from requorum.remote.probes.wal_times import WalTimes
from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.hazards import BAD_DATABASE, CURRENT, EMPTIED, failing, stopped
from tests.unit.safeguards.situation import NAMES, Member, Situation, State

HEADER = json.loads(CURRENT.answer(NAMES[0], "status"))[0]["Status"]["header"]
OWN, TERM = f"{HEADER['member_id']:x}", HEADER["raft_term"]
ELECTED = f"2026-03-01T01:00:00+0000 raft.node: {OWN} elected leader {OWN} at term {TERM}"
STARTED = "2026-03-01T00:59:58+0000 restarting local member"
STOPPED = "2026-03-01T01:29:58+0000 closed etcd server"
LED = (
    STARTED,
    ELECTED,
    f"2026-03-01T01:30:00+0000 raft.node: {OWN} lost leader {OWN} at term {TERM}",
    f"2026-03-01T01:30:01+0000 {OWN} [logterm: {TERM}, index: {CURRENT.index()}] sent MsgPreVote request to b",
)
WITNESS = replace(EMPTIED, log=(STARTED, ELECTED, STOPPED))
DEPLOYMENTS = ["service", "statefulset", "k3s"]


def state_loss(deployment, members, tmp_path, monkeypatch):
    cluster = FAKES[deployment](Situation(members), tmp_path, monkeypatch)
    losses = []
    cluster.verify_stated_loss = lambda run, plan: losses.append(run.current_diagnosis.possible_loss)
    result = cluster.recover()
    assert result.plan, result
    return losses[-1]


@pytest.mark.parametrize("deployment", DEPLOYMENTS)
@pytest.mark.parametrize(
    ("log", "peer", "extent", "since"),
    [
        pytest.param(LED, WITNESS, "none", None, id="none"),
        pytest.param(LED, EMPTIED, "unknown", "2026-03-01T00:59", id="period"),
        pytest.param((STARTED, ELECTED, STOPPED), WITNESS, "unknown", None, id="no evidence for the WAL"),
        pytest.param((), EMPTIED, "unknown", None, id="unknown"),
    ],
)
def test_the_logs_give_one_answer(deployment, log, peer, extent, since, tmp_path, monkeypatch):
    survivor = Member(State.LEADERLESS, CURRENT, log=log)
    stated = state_loss(deployment, (survivor, peer, peer), tmp_path, monkeypatch)
    loss = stated.assess(NAMES)
    assert (loss.extent, loss.period and loss.period.since[:16]) == (extent, since), str(stated)
    assert str(stated).startswith(loss.period.headline if since else f"{extent.capitalize()}. ")


@pytest.mark.parametrize("deployment", DEPLOYMENTS)
@pytest.mark.parametrize(
    "members",
    [
        pytest.param((stopped(), stopped(), stopped()), id="start"),
        pytest.param((stopped(), failing(BAD_DATABASE), failing(BAD_DATABASE)), id="every WAL is read"),
        pytest.param((failing(BAD_DATABASE),) * 3, id="salvage"),
    ],
)
@pytest.mark.parametrize(
    ("times", "extent"),
    [pytest.param(WalTimes(1, 2, 2), "none", id="own"), pytest.param(WalTimes(3, 2, 3), "unknown", id="put back")],
)
def test_a_majority_of_old_copies_is_no_evidence(deployment, members, times, extent, tmp_path, monkeypatch):
    for module in ("hosts.facts.machine.system", "statefulset.facts.volume", "k3s.facts"):
        monkeypatch.setattr(f"requorum.{module}.parse_wal_times", lambda value: times)
    stated = state_loss(deployment, members, tmp_path, monkeypatch)
    assert stated.assess(NAMES).extent == extent, str(stated)
    assert ("may be an old copy" in str(stated)) is (extent == "unknown")


@pytest.mark.parametrize("deployment", DEPLOYMENTS)
def test_a_period_begins_at_the_last_check(deployment, tmp_path, monkeypatch):
    healthy = FAKES[deployment](Situation((Member(State.SERVING, CURRENT),) * 3), tmp_path / "before", monkeypatch)
    healthy.directory.mkdir(exist_ok=True)
    records = []
    monkeypatch.setattr("requorum.audit.journal.file.Journal.add", lambda journal, record: records.append(record))
    began = int(time.time())
    healthy.check()
    (checkpoint,) = [record.checkpoint for record in records if isinstance(record, VerdictGiven)]
    assert began - 1 <= checkpoint.at <= time.time()
    assert (checkpoint.term, checkpoint.index, checkpoint.revision) == (TERM, CURRENT.index(), CURRENT.revision())

    monkeypatch.setattr("requorum.run.base_run.read_checkpoints", lambda *arguments: [checkpoint])
    stated = state_loss(deployment, (Member(State.LEADERLESS, CURRENT), EMPTIED, EMPTIED), tmp_path, monkeypatch)
    loss = stated.assess(NAMES)
    assert loss.extent == "unknown"
    assert parse_time(loss.period.since).timestamp() == int(checkpoint.at) - 1
    assert loss.period.evidence == "A check shows that etcd-0 has every earlier write."
