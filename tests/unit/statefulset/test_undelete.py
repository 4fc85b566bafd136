"""When an undelete acts in a StatefulSet, and what its client sends. The pods and their keys are fakes."""

from contextlib import closing
from dataclasses import replace

import pytest

from requorum.common.problems import Problem
from requorum.common.request import Request, UndeleteRequest
from requorum.etcd.api.client import Creation, Pair
from requorum.remote import RemoteError
from requorum.remote.transactions import HIDDEN_ERROR, encode_creation
from requorum.run.undelete.base import UndeletePlan
from requorum.statefulset.access.client import PodClient
from requorum.statefulset.access.session import Session
from requorum.statefulset.run import On
from requorum.statefulset.undelete.procedure import Undelete
from tests.unit.statefulset.builders import crashing, environment, leaderless, marker, serving, survey, volume, workload
from tests.unit.statefulset.fake_etcdctl import etcdctl_in
from tests.unit.statefulset.fake_inspector import diagnose
from tests.unit.statefulset.inventories import MINIMAL, create_run

DELETED = Pair(b"/a/1", bytes(10**6))
KEYS = {7: [DELETED, Pair(b"/a/2", b"old"), Pair(b"/registry/pods/a/b", b"")], 0: [Pair(b"/a/2", b"new")]}
HEALTHY = survey(*map(serving, range(3)))
DEGRADED = survey(crashing(0), serving(1), serving(2))


class FakeClient:
    def read_range(self, start, end, revision=0, *, values=True):
        return [pair for pair in KEYS[revision] if start <= pair.key < end]

    def find_ended_leases(self, leases):
        return set()


@pytest.fixture
def examine(tmp_path, monkeypatch):
    monkeypatch.setattr(Session, "client", lambda *_: FakeClient())
    request = Request(undelete=UndeleteRequest(("/a/",), revision=7))
    with closing(create_run(MINIMAL, request, tmp_path)) as run:

        def examined(surveyed, volumes=None, prefix="/a/"):
            run.request = Request(undelete=replace(request.undelete, prefixes=(prefix,)))
            run.surveyed = surveyed
            run.inventory = replace(run.inventory, pods=tuple(surveyed.replicas))
            run.inspector.survey = surveyed
            undelete = Undelete(run)
            run.diagnosis = undelete.give_own_verdict(lambda: diagnose(surveyed, volumes))
            run.diagnosis = undelete.diagnose(run.diagnosis)
            return undelete

        yield examined


def codes(undelete):
    return [problem.code for problem in undelete.run.diagnosis.problems]


def test_a_quorum_gets_only_the_missing_keys(examine):
    undelete = examine(DEGRADED)
    assert undelete.run.hosts(On.SERVING_SOURCE) == ("etcd-1",)
    assert undelete.run.hosts(On.REPLACED) == ()
    assert undelete.create_keys("etcd-1")[-1].pairs == [DELETED]


def test_a_compaction_changes_neither_the_plan_nor_the_remembered_snapshot(examine):
    undelete = examine(HEALTHY)
    planned = undelete.create_keys("etcd-0")
    undelete.run.diagnosis.plan(UndeletePlan).source = "the snapshot of an earlier run"
    resumed = undelete.create_keys("etcd-0")
    assert [change.describe() for change in resumed] == [change.describe() for change in planned]
    assert planned[0].apply(undelete.run.session)
    assert not resumed[0].apply(undelete.run.session)


UNWRITABLE = {
    "no quorum": survey(leaderless(0), crashing(1), crashing(2)),
    "unfinished": replace(HEALTHY, marker=marker()),
    "alarm": survey(serving(0, alarms=("NOSPACE",)), serving(1), serving(2)),
    "two histories": survey(serving(0, revision=9), serving(1), serving(2)),
}


@pytest.mark.parametrize("state", UNWRITABLE)
def test_a_cluster_that_needs_a_recovery_is_refused(examine, state):
    assert codes(examine(UNWRITABLE[state])) == ["undelete-not-writable"]


def test_a_quorum_that_is_behind_a_stopped_member_is_refused(examine):
    assert codes(examine(DEGRADED, {0: volume(0, revision=900)})) == ["undelete-not-writable"]


def test_a_quorum_beside_a_volume_that_was_not_read_is_refused(examine):
    unread = replace(volume(0), obstacle=Problem("volume-unreadable", "etcd-0", "It cannot be mounted."))
    assert codes(examine(DEGRADED, {0: unread})) == ["undelete-not-writable"]


def test_the_keys_must_fit_the_quota(examine):
    small = workload(env=environment(ETCD_QUOTA_BACKEND_BYTES="2000000"))
    undelete = examine(survey(*(serving(number, small) for number in range(3)), of=small))
    assert codes(undelete) == ["undelete-no-space"]
    assert "--quota" not in undelete.run.diagnosis.problems[0].remedy


def test_the_garbage_collector_is_a_risk_for_kubernetes_objects(examine):
    assert "garbage collector" in dict(examine(HEALTHY, prefix="/registry/").consequences())["Risk"]


@pytest.fixture
def client(shell):
    return PodClient(etcdctl_in(shell), lambda: shell)


def test_batches_share_a_connection_and_none_overtakes_a_rejected_one(client, fake_program, records, tmp_path):
    fake_program("etcdctl", f"tee -a {tmp_path}/input | grep taken > /dev/null && echo FAILURE || echo SUCCESS")
    batches = [[Pair(key, b"hunter\n\xff")] for key in (b"a", b"b", b"taken", b"z")]
    assert client.create(batches) == Creation(2)
    assert (tmp_path / "input").read_text() == "".join(map(encode_creation, batches[:3]))
    assert len(records) == 1
    assert "hunter" not in repr(records) + (tmp_path / "arguments").read_text()


def test_an_error_that_quotes_a_value_is_hidden(client, fake_program, records):
    fake_program("etcdctl", "cat >&2; exit 1")
    assert client.create([[Pair(b"k", b"etcdserver: hunter")]]) == Creation(0, HIDDEN_ERROR)
    assert "hunter" not in repr(records)


def test_a_lease_is_not_taken_for_ended_if_the_list_is_cut_off(client, fake_program):
    fake_program("etcdctl", "echo found 1 leases; echo 000000000000001a")
    assert client.find_ended_leases([0, 26, 27]) == {27}
    fake_program("etcdctl", "echo found 2 leases; echo 000000000000001a")
    with pytest.raises(RemoteError, match="incomplete"):
        client.find_ended_leases([27])
