"""Stopping and starting the members endangers no claim, and needs nothing from the StatefulSet's controller."""

from contextlib import closing

import pytest

from requorum.run.change import ChangeFailedError
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.lock import LockState
from requorum.statefulset.access.session import Session
from requorum.statefulset.changes.marker import RemoveMarker, WriteMarker
from requorum.statefulset.changes.pods import HoldNames, MountVolume, Scale, StartMember
from tests.unit.statefulset.builders import (
    PODS,
    TARGET,
    environment,
    marker,
    pod,
    workload,
)
from tests.unit.statefulset.fake_api import FakeApi
from tests.unit.statefulset.pod_changes import POLICY, apply

TRICKY = workload(
    spec={POLICY: {"whenScaled": "Delete"}, "podManagementPolicy": "OrderedReady"},
    env=environment(ETCD_ROOT_PASSWORD="tr0ub4dor"),
)


@pytest.fixture
def api():
    return FakeApi(TRICKY, *(pod(number, TRICKY) for number in range(3)))


@pytest.fixture
def session(api, records):
    with closing(Session(Kubectl(TARGET, records.append, api), None, "run r1")) as session:
        session.lock.take(LockState(), is_breaking=False)
        yield session


def test_claims_are_retained_at_zero_replicas_and_the_spec_is_restored(api, session):
    apply(session, WriteMarker("", TRICKY, marker(deleted_claims=True)), HoldNames("", TRICKY, PODS))
    apply(session, Scale("", TRICKY, 3), RemoveMarker("", TRICKY))
    specs = [version["spec"] for version in api.versions]
    assert {spec[POLICY]["whenScaled"] for spec in specs if spec["replicas"] < 3} == {"Retain"}
    assert specs[-1] == TRICKY.spec
    assert api.annotations == {}


def test_a_member_starts_although_no_earlier_one_is_ready(session):
    apply(session, HoldNames("", TRICKY, PODS), Scale("", TRICKY, 3), StartMember("etcd-2", TRICKY))
    assert [session.pods()[name].is_ours for name in PODS] == [True, True, False]


def test_a_password_in_the_template_is_not_recorded(session, records):
    change = StartMember("etcd-0", TRICKY)
    apply(session, change)
    assert "POST" in repr(records)
    assert "tr0ub4dor" not in repr([records, change])


def test_the_volume_of_a_running_member_is_not_mounted_for_writing(api, session):
    with pytest.raises(ChangeFailedError):
        apply(session, MountVolume("etcd-0", TRICKY))
    assert tuple(api.pods) == PODS


def test_no_pod_is_deleted_without_the_lock(api, session):
    api.annotations["requorum/lock"] = "run r2"
    with pytest.raises(ChangeFailedError, match="run r2"):
        apply(session, StartMember("etcd-0", TRICKY))
    assert session.pods()["etcd-0"].uid == "pod-0"


def test_a_name_is_held_without_binding_a_new_claim(api, session):
    api.claims["data-etcd-1"]["status"]["phase"] = "Pending"
    del api.claims["data-etcd-2"]
    apply(session, HoldNames("", TRICKY, PODS))
    assert [session.pod(name).is_placeholder for name in PODS] == [False, True, True]
