"""A wait ends when a container has failed three times in the same way."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from requorum.remote.errors import LastingError
from requorum.statefulset.access import crashes
from requorum.statefulset.access.crashes import CrashWatch
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.proxy import Response
from tests.unit.statefulset.builders import TARGET, pod

NOTE = "cat: can't open '/data/note': No such file or directory"
DNS = '{"level":"fatal","msg":"discovery failed","error":"lookup etcd-0.peers on 192.0.2.10:53: no such host"}'


class FakeKubelet:
    """Lets one container fail, and answers only requests for its log."""

    def __init__(self, container="etcd"):
        self.container = container
        self.watch = CrashWatch(Kubectl(TARGET, proxy=self))
        self.logs = []

    def request(self, method, path, body, content_type, seconds):
        assert f"/pods/etcd-0/log?container={self.container}&" in path
        return Response(200, "".join(f"2026-12-01T10:00:00.5Z {line}\n" for line in self.logs[-1].splitlines()))

    def fail(self, log):
        self.logs.append(log)
        return self.look()

    def look(self):
        ending = {"exitCode": 1, "reason": "Error", "containerID": str(len(self.logs))}
        failed = pod(0, waiting="CrashLoopBackOff", last_exit=ending)
        failed.manifest["status"]["containerStatuses"][0]["restartCount"] = len(self.logs) - 1
        if self.container != "etcd":
            [status] = failed.manifest["status"].pop("containerStatuses")
            failed.manifest["status"]["initContainerStatuses"] = [status | {"name": self.container}]
            failed.manifest["spec"]["initContainers"] = [{"name": self.container, "image": "registry.invalid/tools"}]
        return self.watch.explain(failed)


@pytest.mark.parametrize("container", ["etcd", "prepare"])
def test_the_third_equal_failure_is_quoted(container):
    kubelet = FakeKubelet(container)
    kubelet.fail(f"10:00:01 {NOTE}")
    kubelet.fail(f"10:00:02 {NOTE}")
    assert NOTE in kubelet.look()
    with pytest.raises(LastingError) as raised:
        kubelet.fail(f"+ login tr0ub4dor\n10:00:15 {NOTE}")
    assert NOTE in raised.value.found
    assert "tr0ub4dor" not in raised.value.found
    assert f"logs etcd-0 -c {container}" in raised.value.advice


@pytest.mark.parametrize(
    "logs", [[DNS] * 6, ["ping: bad address 'etcd-0.peers'"] * 6, [NOTE, NOTE, "no", NOTE], [""] * 4]
)
def test_the_wait_goes_on_while_the_next_start_may_succeed(logs):
    kubelet = FakeKubelet()
    for log in logs:
        assert "exit code 1" in kubelet.fail(log)


def test_a_first_failure_that_was_too_brief_to_see_counts():
    kubelet = FakeKubelet()
    kubelet.logs.append(NOTE)
    kubelet.fail(NOTE)
    with pytest.raises(LastingError, match="3 times"):
        kubelet.fail(NOTE)


@pytest.mark.parametrize(
    ("waiting", "is_given_up"), [("CreateContainerConfigError", True), ("ContainerCreating", False)]
)
def test_a_container_that_is_never_started_ends_the_wait_with_its_event(monkeypatch, waiting, is_given_up):
    monkeypatch.setattr(crashes, "time", SimpleNamespace(monotonic=iter([0, 20, 60]).__next__))
    monkeypatch.setattr(Kubectl, "read_warning", lambda self, pod: "Failed: secret not found")
    watch = FakeKubelet().watch
    waiting_pod = pod(0, waiting=waiting)
    assert "secret not found" not in watch.explain(waiting_pod)
    assert "secret not found" in watch.explain(waiting_pod)
    with pytest.raises(LastingError, match="secret not found") if is_given_up else nullcontext():
        watch.explain(waiting_pod)
