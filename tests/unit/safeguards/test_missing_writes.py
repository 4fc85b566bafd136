"""Every deployment gives its members' logs to the rule that finds the period in which writes can be missing."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.hazards import CURRENT, EMPTIED
from tests.unit.safeguards.situation import NAMES, Member, Situation, State

HEADER = json.loads(CURRENT.answer(NAMES[0], "status"))[0]["Status"]["header"]
OWN, TERM = f"{HEADER['member_id']:x}", HEADER["raft_term"]
ELECTED = f"2026-03-01T01:00:00+0000 raft.node: {OWN} elected leader {OWN} at term {TERM}"
LED = (
    ELECTED,
    f"2026-03-01T01:30:00+0000 {OWN} stepped down to follower since quorum is not active",
    f"2026-03-01T01:30:00+0000 raft.node: {OWN} lost leader {OWN} at term {TERM}",
)
WITNESS = replace(EMPTIED, log=(ELECTED, "2026-03-01T01:29:58+0000 closed etcd server"))


@pytest.mark.parametrize("deployment", ["service", "statefulset", "k3s"])
@pytest.mark.parametrize(
    ("log", "peer", "extent", "since"),
    [
        pytest.param(LED, WITNESS, "none", None, id="none"),
        pytest.param(LED, EMPTIED, "unknown", "2026-03-01T01:29", id="period"),
        pytest.param((), EMPTIED, "unknown", None, id="unknown"),
    ],
)
def test_the_logs_give_one_answer(deployment, log, peer, extent, since, tmp_path, monkeypatch):
    survivor = Member(State.LEADERLESS, CURRENT, log=log)
    cluster = FAKES[deployment](Situation((survivor, peer, peer)), tmp_path, monkeypatch)
    losses = []
    cluster.verify_stated_loss = lambda run, plan: losses.append(run.current_diagnosis.possible_loss)
    result = cluster.recover()
    assert result.plan, result
    loss = losses[-1].assess(NAMES)
    assert (loss.extent, loss.period and loss.period.since[:16]) == (extent, since), str(losses[-1])
    assert str(losses[-1]).startswith(loss.period.headline if since else f"{extent.capitalize()}. ")
