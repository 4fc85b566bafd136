"""A node that hangs still shows its pod as Running. The address in these tests is never contacted."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.remote import RemoteError
from requorum.statefulset.access import pods
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.retries import is_node_failure, is_transient
from requorum.statefulset.facts.log import ContainerLog
from requorum.statefulset.facts.obstacles import Obstacle
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.causes import not_mounted
from tests.unit.statefulset.builders import EMPTY, PLAIN, TARGET, absent, crashing, leaderless, pod, survey, workload
from tests.unit.statefulset.fake_api import FakeApi, failure
from tests.unit.statefulset.fake_inspector import diagnose, refusal, work_of

HANGING = absent(2, pod=pod(2), obstacle=Obstacle.EXEC)
CLUSTER = survey(leaderless(0), crashing(1), HANGING)
NO_READER = {1: EMPTY, 2: Volume(obstacle=not_mounted("etcd-2", "No pod can mount its volume.", ""))}
LOST = Decisions(lost=("etcd-2",))


@pytest.mark.parametrize("error", ["net/http: TLS handshake timeout", "EOF"])
@pytest.mark.parametrize(("port", "is_node"), [(10250, True), (6443, False)])
def test_a_hanging_kubelet_is_not_a_busy_api_server(error, port, is_node):
    response = failure(500, "", f'Get "https://192.0.2.1:{port}/containerLogs/shop/etcd-2/etcd": {error}')
    assert is_node_failure(response) == is_node
    assert is_transient("GET", "/log?", response) != is_node


def test_the_member_can_be_declared_lost():
    assert "--lost etcd-2" in refusal(diagnose(CLUSTER, NO_READER), "member-not-asked").remedy
    work = work_of(diagnose(CLUSTER, NO_READER, LOST))
    assert work.rebuild.sources == ("etcd-0",)
    assert work.lost == work.fenced == ("etcd-2",)


def test_a_member_on_a_working_node_cannot_be_declared_lost():
    assert "--lost" not in refusal(diagnose(CLUSTER, {1: EMPTY}, LOST), "member-not-asked").remedy
    assert "--lost" not in refusal(diagnose(CLUSTER, {1: EMPTY}), "member-not-asked").remedy
    denied = survey(leaderless(0), crashing(1), replace(HANGING, obstacle=Obstacle.LOGIN))
    refusal(diagnose(denied, NO_READER, LOST), "auth-refused")


def test_a_majority_that_is_down_rules_out_a_quorum_unless_it_may_have_been_removed():
    assert not CLUSTER.is_quorum_unknown
    removed = ContainerLog(is_rejected=True)
    assert survey(crashing(0, log=removed), crashing(1, log=removed), HANGING).is_quorum_unknown
    unasked = absent(0, pod=pod(0), obstacle=Obstacle.EXEC)
    assert survey(unasked, absent(1), absent(2), of=workload(spec={"replicas": 1})).is_quorum_unknown


@pytest.mark.parametrize(
    ("obstacle", "waiting", "is_lost"),
    [
        (Obstacle.EXEC, "ContainerCreating", True),
        (Obstacle.EXEC, "CreateContainerError", True),
        (Obstacle.EXEC, "ImagePullBackOff", False),
        (None, "ContainerCreating", False),
    ],
)
def test_a_volume_is_out_of_reach_if_neither_a_command_nor_a_reader_starts(monkeypatch, obstacle, waiting, is_lost):
    class StuckApi(FakeApi):
        def _create_pod(self, manifest):
            created = super()._create_pod(manifest)
            created["status"]["containerStatuses"][0]["state"] = {"waiting": {"reason": waiting}}
            return created

    monkeypatch.setattr(pods, "START_SECONDS", 0)
    monkeypatch.setattr(Kubectl, "read_warning", lambda self, pod: "")
    temporary = pods.TemporaryPods(Kubectl(TARGET, proxy=StuckApi(PLAIN, pod(2))))
    with pytest.raises(RemoteError, match=waiting) as raised:
        temporary.reader(PLAIN, replace(HANGING, obstacle=obstacle))
    assert isinstance(raised.value, pods.NotMountedError) == is_lost
