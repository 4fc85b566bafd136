"""A slow disk is noticed even if the Role forbids the API server's proxy, and the image has no shell."""

from types import SimpleNamespace

import pytest

from requorum.etcd.api.metrics import Durations
from requorum.statefulset.access import metrics
from requorum.statefulset.access.proxy import Response
from tests.unit.run.performance.fakes import print_metrics
from tests.unit.statefulset.builders import serving
from tests.unit.statefulset.fake_api import failure

SLOW = print_metrics(Durations.of([0.002, 2.1, 2.1]))
LOG = (
    '{"level":"warn","msg":"slow fdatasync","took":"2.1s","expected-duration":"1s"}\n'
    '{"level":"warn","msg":"apply request took too long","took":"3.5s"}\n'
    "2026-03-01 02:00:00.000000 W | wal: sync duration of 1m0.2s, expected less than 1s\n"
)
FORBIDDEN = failure(403, "Forbidden")


@pytest.mark.parametrize(
    ("from_proxy", "from_container", "is_from_log"),
    [
        pytest.param(Response(200, SLOW), "", False, id="proxy"),
        pytest.param(FORBIDDEN, SLOW, False, id="container"),
        pytest.param(FORBIDDEN, "", True, id="log"),
    ],
)
def test_slow_syncs_are_read_in_the_first_way_that_works(monkeypatch, from_proxy, from_container, is_from_log):
    kubectl = SimpleNamespace(read_from_pod=lambda *_: from_proxy, read_log_since=lambda *_: Response(200, LOG))
    monkeypatch.setattr(metrics, "run_in_member", lambda *_, purpose: SimpleNamespace(stdout=from_container))
    member = serving(0)
    read = metrics.MetricsReader(kubectl, member.pod, member.settings).read()
    assert read.wal_syncs.count_over(0.512) == 2
    assert read.is_from_log is is_from_log
