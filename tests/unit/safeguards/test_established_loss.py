"""Every deployment says "None" if it repairs a cluster that has kept its quorum without a dead member."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.statefulset.data import inspector
from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.hazards import UNREACHABLE, serving
from tests.unit.safeguards.situation import NAMES, Situation

ONE_DEAD = Situation((serving(), serving(), UNREACHABLE), Decisions(lost=(NAMES[2],)))
FULL = replace(ONE_DEAD, alarm="NOSPACE")
"""A StatefulSet keeps a dead pod's member unless another repair needs its removal."""


def assess(deployment, tmp_path, monkeypatch):
    cluster = FAKES[deployment](FULL if deployment == "statefulset" else ONE_DEAD, tmp_path, monkeypatch)
    losses = []
    cluster.verify_stated_loss = lambda run, plan: losses.append(run.current_diagnosis.possible_loss)
    result = cluster.recover()
    assert result.plan, result
    return losses[-1].assess(NAMES)


@pytest.mark.parametrize("deployment", ["service", "statefulset", "k3s"])
def test_removing_a_dead_member_loses_nothing(deployment, tmp_path, monkeypatch):
    loss = assess(deployment, tmp_path, monkeypatch)
    assert (loss.extent, loss.unread) == ("none", (NAMES[2],))


def test_a_pod_that_has_voted_without_its_data_leaves_the_loss_unknown(tmp_path, monkeypatch):
    monkeypatch.setattr(inspector, "has_voted_blank", lambda log: True)
    assert assess("statefulset", tmp_path, monkeypatch).extent == "unknown"
