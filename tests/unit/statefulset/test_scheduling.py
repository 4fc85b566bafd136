"""A pod that runs on a cordoned node would not get a node again."""

from types import SimpleNamespace

import pytest

from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.pods import TemporaryPods
from requorum.statefulset.trial import check_scheduling
from tests.unit.statefulset.builders import PLAIN, TARGET, serving, survey
from tests.unit.statefulset.fake_api import FakeApi


@pytest.mark.parametrize(
    ("message", "codes"),
    [
        ("0/1 nodes are available: 1 node(s) were unschedulable.", ["pod-unschedulable"]),
        ("0/1 nodes are available: 1 Insufficient cpu.", []),
    ],
)
def test_only_what_outlasts_the_present_pod_is_refused(message, codes):
    class FullApi(FakeApi):
        def _create_pod(self, manifest):
            assert "nodeName" not in manifest["spec"]
            created = super()._create_pod(manifest)
            created["status"] = {"conditions": [{"type": "PodScheduled", "status": "False", "message": message}]}
            return created

    session = SimpleNamespace(temporary=TemporaryPods(Kubectl(TARGET, proxy=FullApi(PLAIN))))
    assert [problem.code for problem in check_scheduling(session, survey(serving(0)), ["etcd-0"])] == codes
