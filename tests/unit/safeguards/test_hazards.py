"""Run every hazard for every deployment that Requorum supports."""

import pytest

from requorum.inventory import InventoryError
from tests.unit.safeguards.deployments import DEPLOYMENTS, FAKES
from tests.unit.safeguards.fake_statefulset import FakeStatefulSet
from tests.unit.safeguards.hazards import HAZARDS, HEALTHY
from tests.unit.safeguards.situation import Situation

COMBINATIONS = [
    pytest.param(hazard, deployment, id=f"{deployment}: {hazard.name}")
    for hazard in HAZARDS
    for deployment in DEPLOYMENTS
    if deployment not in hazard.cannot_arise
]


@pytest.mark.parametrize(("hazard", "deployment"), COMBINATIONS)
def test_outcome(hazard, deployment, tmp_path, monkeypatch):
    assert deployment in FAKES, f"Add a fake for {deployment}. See CONTRIBUTING.md."
    hazard.outcome(FAKES[deployment](hazard.situation, tmp_path, monkeypatch))


@pytest.mark.parametrize("key", [{"survivor": "etcd-0"}, {"accept_loss": True}])
def test_the_inventory_of_a_statefulset_cannot_consent_to_a_loss(key, tmp_path, monkeypatch):
    cluster = FakeStatefulSet(Situation(HEALTHY, keys=key), tmp_path, monkeypatch)
    with pytest.raises(InventoryError, match="unknown field"):
        cluster.recover()


def test_each_reason_is_about_a_deployment():
    for hazard in HAZARDS:
        assert set(hazard.cannot_arise) < set(DEPLOYMENTS), hazard.name
        assert all(hazard.cannot_arise.values()), hazard.name
