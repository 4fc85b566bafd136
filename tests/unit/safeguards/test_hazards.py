"""Run every hazard on hosts, a StatefulSet and k3s, and with every runtime of hosts if that can matter."""

import pytest

from requorum.inventory import InventoryError
from tests.unit.safeguards.deployments import DEPLOYMENTS, FAKES, list_marks, sample_deployments
from tests.unit.safeguards.fake_statefulset import FakeStatefulSet
from tests.unit.safeguards.hazards import CONTROLS, HAZARDS, HEALTHY, STOP_A_CLUSTER, Hazard
from tests.unit.safeguards.situation import Situation


def depends_on_runtime(hazard: Hazard) -> bool:
    """Return whether a hazard is about how etcd is started, how it runs, or where its files are."""
    if hazard in (*CONTROLS, *STOP_A_CLUSTER):
        return True  # These show each state of a process, and lead to each kind of plan.
    situation = hazard.situation
    if situation.settings or situation.has_wiping_script or situation.is_data_in_container:
        return True
    if situation.is_unfinished or situation.was_forced:
        return True
    if any(member.renamed or member.is_deleted or member.is_unreadable for member in situation.members):
        return True
    return any(member.looks_hung for member in situation.members)


def list_combinations() -> list:
    general = [hazard for hazard in HAZARDS if not depends_on_runtime(hazard)]
    combinations = []
    for hazard in HAZARDS:
        deployments = sample_deployments(general.index(hazard)) if hazard in general else DEPLOYMENTS
        for deployment in deployments:
            if deployment not in hazard.cannot_arise:
                marks = [] if hazard in CONTROLS else list_marks(deployment)
                combinations.append(pytest.param(hazard, deployment, marks=marks, id=f"{deployment}: {hazard.name}"))
    return combinations


@pytest.mark.parametrize(("hazard", "deployment"), list_combinations())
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
