"""Emptied servers have bootstrapped a second cluster. The operator's choice keeps the original data."""

from requorum.common.decisions import Decisions
from tests.unit.safeguards.fake_k3s import FakeK3s
from tests.unit.safeguards.hazards import CURRENT, OTHER_CLUSTER, OTHER_HISTORY, failing, serving, stopped
from tests.unit.safeguards.outcome import Plan
from tests.unit.safeguards.situation import Situation


def choose(servers, survivor):
    """Assert that the operator is asked, and return the plan that follows from the answer."""
    refused = servers.recover()
    assert refused.plan is None
    assert "split-history" in [problem.code for problem in refused.problems]
    return servers.recover(Decisions(survivor=survivor, accept_loss=True)).plan


def test_a_reinstalled_server_that_serves_alone_rejoins_without_a_reset(tmp_path, monkeypatch):
    servers = FakeK3s(Situation((serving(), serving(), serving(OTHER_CLUSTER))), tmp_path, monkeypatch)
    assert choose(servers, "etcd-1") == Plan(CURRENT.revision(), replaces=("etcd-2",))


def test_a_first_server_that_crashes_under_its_old_id_rejoins_without_a_reset(tmp_path, monkeypatch):
    servers = FakeK3s(Situation((failing(OTHER_HISTORY), serving(), serving())), tmp_path, monkeypatch)
    assert choose(servers, "etcd-1") == Plan(CURRENT.revision(), replaces=("etcd-0",))


def test_a_stopped_server_is_restored_over_a_serving_majority(tmp_path, monkeypatch):
    servers = FakeK3s(Situation((serving(OTHER_HISTORY), stopped(), serving(OTHER_HISTORY))), tmp_path, monkeypatch)
    assert choose(servers, "etcd-1") == Plan(CURRENT.revision(), rebuilds=True)
