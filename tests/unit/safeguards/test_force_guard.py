"""No deployment stops a cluster that takes writes without a flag, even if another rule has misjudged the data."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.survival import decision
from tests.unit.safeguards.deployments import DEPLOYMENTS, FAKES
from tests.unit.safeguards.expectations import refuses
from tests.unit.safeguards.hazards import CURRENT, OTHER_HISTORY, UNWRITTEN, failing, serving
from tests.unit.safeguards.situation import Situation

BESIDE_WRITES = Situation((failing(CURRENT), serving(OTHER_HISTORY), serving(OTHER_HISTORY)))
BESIDE_EMPTY_CLUSTER = Situation((failing(CURRENT), serving(UNWRITTEN), serving(UNWRITTEN)))


@pytest.mark.parametrize("deployment", DEPLOYMENTS)
def test_a_misjudged_cluster_is_not_forced_until_the_printed_flag_is_given(deployment, tmp_path, monkeypatch):
    monkeypatch.setattr(decision, "_is_history_decided", lambda *_, **__: True)
    cluster = FAKES[deployment](BESIDE_WRITES, tmp_path, monkeypatch)
    refusal = cluster.recover()
    assert any("force-not-requested" in error for error in refusal.errors), refusal
    assert refusal.advised.survivor == "etcd-0"

    plan = cluster.recover(refusal.advised).plan
    assert (plan.rebuilds, plan.revision) == (True, CURRENT.revision())


def test_the_keys_of_the_inventory_are_not_enough(tmp_path, monkeypatch):
    situation = replace(BESIDE_WRITES, keys={"survivor": "etcd-0", "accept_loss": True})
    cluster = FAKES["service"](situation, tmp_path, monkeypatch)
    refuses("force-not-requested")(cluster)
    assert cluster.recover(Decisions(survivor="etcd-0")).plan.rebuilds


@pytest.mark.parametrize("deployment", DEPLOYMENTS)
def test_a_cluster_without_any_write_needs_no_flag(deployment, tmp_path, monkeypatch):
    result = FAKES[deployment](BESIDE_EMPTY_CLUSTER, tmp_path, monkeypatch).recover()
    assert not any("force-not-requested" in error for error in result.errors), result
