"""No deployment stops a cluster that takes writes without a flag, even if another rule has misjudged the data."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.survival import decision
from tests.unit.safeguards.deployments import DEPLOYMENTS, FAKES
from tests.unit.safeguards.expectations import keeps_serving, refuses
from tests.unit.safeguards.hazards import CURRENT, OTHER_CLUSTER, OTHER_HISTORY, UNWRITTEN, failing, serving, stopped
from tests.unit.safeguards.situation import Situation

ALONE = replace(OTHER_CLUSTER, owner="etcd-2")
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


@pytest.mark.parametrize("deployment", ["service", "k3s"])
@pytest.mark.parametrize(
    ("situation", "survivor"),
    [
        (BESIDE_WRITES, "etcd-0"),
        (Situation((serving(), serving(), serving(ALONE))), "etcd-2"),
        (Situation((serving(), serving(), stopped(ALONE))), "etcd-2"),
    ],
    ids=["a forced start", "a single member that serves", "a single member that is stopped"],
)
def test_the_keys_of_the_inventory_are_not_enough(deployment, situation, survivor, tmp_path, monkeypatch):
    # The recorded member has bootstrapped, which no key can choose anyway. One that was restored counts as an original.
    monkeypatch.setattr(decision, "_is_known_original", lambda *_: True)
    situation = replace(situation, keys={"survivor": survivor, "accept_loss": True})
    cluster = FAKES[deployment](situation, tmp_path, monkeypatch)
    refuses("force-not-requested")(cluster)
    assert cluster.recover(Decisions(survivor=survivor)).plan


def test_the_keys_are_enough_to_replace_a_member_that_has_split_off(tmp_path, monkeypatch):
    members = (serving(), serving(), serving(ALONE))
    situation = Situation(members, keys={"survivor": "etcd-0", "accept_loss": True})
    keeps_serving(replaces=("etcd-2",))(FAKES["service"](situation, tmp_path, monkeypatch))


@pytest.mark.parametrize("deployment", DEPLOYMENTS)
def test_a_cluster_without_any_write_needs_no_flag(deployment, tmp_path, monkeypatch):
    result = FAKES[deployment](BESIDE_EMPTY_CLUSTER, tmp_path, monkeypatch).recover()
    assert not any("force-not-requested" in error for error in result.errors), result
