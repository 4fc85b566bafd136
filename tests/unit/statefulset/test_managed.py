"""Requorum copes with a busy API server and with admission. The messages are those of the real programs."""

import os
import pty
from contextlib import closing, nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.remote import RemoteError
from requorum.statefulset.access import admission, login_plugin, pods, retries
from requorum.statefulset.access.identity import REQUIRED_SCC, SCC
from requorum.statefulset.access.kubectl import Kubectl, last_error
from requorum.statefulset.access.lock import LockState
from requorum.statefulset.access.manifests import member_pod, own_pod
from requorum.statefulset.access.proxy import Response
from requorum.statefulset.access.resources import STORAGE, parse_quantity, storage_limit
from requorum.statefulset.access.session import Session
from requorum.statefulset.access.shell import PodShell
from requorum.statefulset.facts.objects import Pod
from requorum.statefulset.rules.work import Work
from requorum.statefulset.trial import check_admission
from tests.unit.statefulset.builders import PLAIN, TARGET, crashing, pod, survey, workload
from tests.unit.statefulset.fake_api import PODS, FakeApi, failure

RESET = "read tcp 127.0.0.1:40112->127.0.0.1:6443: read: connection reset by peer"
QUOTA = failure(403, "Forbidden", "exceeded quota: team, requested: pods=1, used: pods=3, limited: pods=3")
SIZED = workload(resources={"requests": {"cpu": "500m", "memory": "1Gi"}, "limits": {"cpu": "1", "memory": "2Gi"}})


class FakeManagedApi(FakeApi):
    """`intercept` may answer a request in the server's place, or edit its body."""

    def __init__(self, intercept, *pods):
        super().__init__(PLAIN, *pods)
        self.intercept = intercept

    def request(self, method, path, body, content_type, seconds):
        return self.intercept(method, path, body) or super().request(method, path, body, content_type, seconds)


def failing(*responses):
    remaining = iter(responses)
    return FakeManagedApi(lambda *request: next(remaining, None))


@pytest.fixture(autouse=True)
def pauses(monkeypatch):
    """Give the retries a fake clock, and return their pauses."""
    taken = []

    class FakeTime:
        sleep = taken.append

        def monotonic(self):
            return sum(taken)

    monkeypatch.setattr(retries, "time", FakeTime())
    return taken


@pytest.mark.parametrize(
    "response",
    [
        Response(429, "Too many requests, please try again later.", retry_after=2),
        Response(503, ""),
        Response(500, RESET),
        failure(500, "", "etcdserver: leader changed"),
        failure(409, "Conflict", 'Operation cannot be fulfilled on resourcequotas "team"'),
        QUOTA,
    ],
)
def test_a_pod_is_created_after_a_transient_failure(response, pauses):
    api = failing(response)
    admission.create_admitted(Kubectl(TARGET, proxy=api), PLAIN, member_pod(PLAIN, "etcd-0"))
    assert list(api.pods) == ["etcd-0"]
    assert pauses[0] >= response.retry_after


def test_a_lasting_failure_is_reported_and_not_awaited_twice(pauses):
    kubectl = Kubectl(TARGET, proxy=failing(None, *[Response(503, "no healthy upstream")] * 100))
    kubectl.claims()
    for _ in range(2):
        with pytest.raises(RemoteError, match="no healthy upstream"):
            kubectl.unrecorded.claims()
    assert 50 < sum(pauses) < 70


class FakeLossyApi(FakeApi):
    """Carries out every patch, and loses the answer of those that succeed."""

    def request(self, method, *rest):
        response = super().request(method, *rest)
        return Response(500, RESET) if method == "PATCH" and response.is_success else response


def test_the_lock_is_taken_and_released_although_the_answers_are_lost():
    api = FakeLossyApi(PLAIN)
    with closing(Session(Kubectl(TARGET, proxy=api), None, "run r1")) as session:
        session.lock.take(LockState(), is_breaking=False)
        session.lock.release_with()
        assert api.annotations == {}


def test_a_repeated_patch_notices_a_lost_lock():
    session = Session(Kubectl(TARGET, proxy=failing(Response(500, RESET), Response(422, ""))), None, "run r1")
    with pytest.raises(RemoteError, match="holds the lock"):
        session.lock.patch({"op": "add", "path": "/spec/replicas", "value": 3})


@pytest.mark.parametrize(
    ("error", "is_repeatable", "calls"),
    [
        ("error: unable to upgrade connection: Too many requests, please try again later.", False, 2),
        (f"error: error sending request: {RESET}", True, 2),
        (f"error: error sending request: {RESET}", False, 1),
        (f"{RESET}\ncommand terminated with exit code 1", True, 1),
        ("Error from server: error dialing backend: dial tcp 192.0.2.1:10250: connect: connection refused", True, 1),
    ],
)
def test_an_exec_is_repeated_only_if_that_is_safe_and_useful(fake_program, records, error, is_repeatable, calls):
    fake_program("kubectl", f'mkdir "$0.called" 2> /dev/null || exit 0; echo "{error}" >&2; exit 1')
    Kubectl(TARGET, records.append).attempt(["exec"], is_repeatable=is_repeatable)
    assert len(records) == calls


def test_a_script_runs_once_although_its_first_connection_is_reset(shell, fake_program, tmp_path):
    kubectl = f'sh {Path(__file__).with_name("fake_kubectl.sh")} "$@"'
    reset = f'sed -u 2q | {kubectl} > /dev/null; echo "{RESET}" >&2; exit 1'
    fake_program("kubectl", f'mkdir "$0.called" 2> /dev/null || exec {kubectl}; {reset}')
    assert shell.run('echo ran >> "$1"; cat "$1"', str(tmp_path / "runs")) == ["ran"]


def test_a_dead_node_of_k3s_is_recognized_and_its_reason_is_shown(pauses):
    reason = "proxy error from 127.0.0.1:6443 while dialing 192.0.2.1:10250, code 503: 503 Service Unavailable"
    message = f'Get "https://192.0.2.1:10250/containerLogs/shop/etcd-0/etcd?tailLines=300&timestamps=true": {reason}'
    response = Kubectl(TARGET, proxy=failing(failure(500, "", message))).read_log(pod(0))
    assert retries.is_node_failure(response)
    assert last_error(response.message).endswith(reason)
    assert pauses == []


def test_an_unreachable_api_server_is_not_a_dead_node():
    assert not retries.is_node_failure(Response(500, "dial tcp 192.0.2.9:6443: connect: connection refused"))


def test_a_pod_without_labels_is_found():
    fenced = pod(2)
    del fenced.manifest["metadata"]["labels"]
    assert list(Kubectl(TARGET, proxy=FakeApi(PLAIN, fenced)).pods()) == ["etcd-2"]


def fake_limit_range(method, path, body):
    if method == "POST":
        resources = Pod(body).container["resources"]
        if parse_quantity(resources["requests"]["cpu"]) < parse_quantity("100m"):
            return failure(403, "Forbidden", "minimum cpu usage per Container is 100m")
        if parse_quantity(resources["limits"].setdefault(STORAGE, "1Gi")) > 4 << 30:
            return failure(403, "Forbidden", "maximum ephemeral-storage usage per Container is 4Gi")
    return None


@pytest.mark.parametrize(("purpose", "cpu"), [("reader", "250m"), ("maintenance", "500m")])
@pytest.mark.parametrize("space", [0, 2 << 30, 4 << 30])
def test_a_pod_fits_a_limit_range_and_the_database(purpose, cpu, space):
    api = FakeManagedApi(fake_limit_range)
    admission.create_admitted(Kubectl(TARGET, proxy=api), SIZED, own_pod(SIZED, "etcd-0", "own", purpose), space)
    assert Pod(api.pods["own"]).container["resources"]["requests"]["cpu"] == cpu
    assert storage_limit(api.pods["own"]) >= space


def test_a_pod_that_would_be_evicted_is_refused():
    kubectl = Kubectl(TARGET, proxy=FakeManagedApi(fake_limit_range))
    with pytest.raises(RemoteError, match=r"needs .* ephemeral storage"):
        admission.fit(kubectl, SIZED, own_pod(SIZED, "etcd-0", "own", "maintenance"), 5 << 30)


@pytest.mark.parametrize(
    ("response", "codes"), [(failure(403, "Forbidden", "violates PodSecurity"), ["pod-refused"]), (QUOTA, [])]
)
def test_pods_are_tried_before_a_member_gives_up_its_own(response, codes):
    api = FakeManagedApi(lambda method, path, body: response if path == f"{PODS}?dryRun=All" else None)
    session = Session(Kubectl(TARGET, proxy=api), None)
    problems = check_admission(session, survey(crashing(0)), Work(start=("etcd-0",)), 0)
    assert [problem.code for problem in problems] == codes
    assert api.pods == {}


def test_a_full_quota_does_not_hide_a_lack_of_storage():
    def admit(method, path, body):
        is_large = Pod(body).container["resources"]["limits"]["memory"] == "2Gi"
        return fake_limit_range(method, path, body) or (QUOTA if is_large else None)

    session = Session(Kubectl(TARGET, proxy=FakeManagedApi(admit)), None)
    surveyed = survey(crashing(0, SIZED), of=SIZED)
    session.prepare(surveyed, work_space=5 << 30)
    [problem] = check_admission(session, surveyed, Work(kept=("etcd-0",), start=("etcd-0",)), 0)
    assert "maximum ephemeral-storage" in problem.summary


def test_a_pod_asks_to_stay_and_keeps_the_settings_for_the_mesh():
    chart = workload()
    template = chart.spec["template"]["metadata"]
    template["labels"]["sidecar.istio.io/inject"] = "false"
    template["annotations"] = {"linkerd.io/inject": "disabled", "prometheus.io/scrape": "true"}
    own = Pod(own_pod(chart, "etcd-0", "etcd-0", "maintenance"))
    assert own.labels["sidecar.istio.io/inject"] == "false"
    assert own.annotations["linkerd.io/inject"] == "disabled"
    assert own.annotations["karpenter.sh/do-not-disrupt"] == "true"
    assert "prometheus.io/scrape" not in own.annotations


@pytest.mark.parametrize(
    ("source", "value"),
    [
        ({"fieldRef": {"fieldPath": "metadata.labels['app']"}}, "etcd"),
        ({"fieldRef": {"fieldPath": "metadata.labels['apps.kubernetes.io/pod-index']"}}, "1"),
        ({"fieldRef": {"fieldPath": "metadata.annotations['service']"}}, "$(peers)"),
        ({"resourceFieldRef": {"containerName": "etcd", "resource": "requests.memory", "divisor": "1Mi"}}, "1024"),
        ({"resourceFieldRef": {"resource": "requests.cpu", "divisor": "0"}}, "1"),
    ],
)
def test_the_downward_api_gives_the_members_values(source, value):
    chart = workload(
        pod_spec={"volumes": [{"name": "info", "downwardAPI": {"items": [{"path": "x", **source}]}}]},
        volumeMounts=[{"name": "info", "mountPath": "/info"}],
        env=[{"name": "X", "valueFrom": source}],
        resources=SIZED.container["resources"],
    )
    chart.spec["template"]["metadata"]["annotations"] = {"service": "$(peers)"}
    own = Pod(own_pod(chart, "etcd-1", "own", "client"))
    assert own.container["env"] == [{"name": "X", "value": value.replace("$", "$$")}]
    [file] = own.spec["volumes"][0]["downwardAPI"]["items"]
    assert own.annotations[file["fieldRef"]["fieldPath"].split("'")[1]] == value


def test_new_pods_have_what_openshift_has_given_the_member():
    chart = replace(workload(securityContext={"runAsNonRoot": True}), target=replace(TARGET, tools_image="busybox"))
    model = pod(0, chart)
    model.manifest["metadata"]["annotations"] = {SCC: "restricted-v2"}
    model.manifest["spec"]["securityContext"] = {"fsGroup": 1000740000, "seLinuxOptions": {"level": "s0:c27,c19"}}
    model.container["securityContext"]["runAsUser"] = 1000740000
    for new in map(Pod, [own_pod(chart, "etcd-0", "own", "reader", model=model), member_pod(chart, "etcd-0", model)]):
        assert new.annotations[REQUIRED_SCC] == "restricted-v2"
        assert new.spec["securityContext"] == model.spec["securityContext"]
        for container in (new.container, *new.spec.get("initContainers", ())):
            assert container["securityContext"]["runAsUser"] == 1000740000


@pytest.mark.parametrize("context", ["system_u:object_r:data_t:s0:c63,c833", "?"])
def test_a_reader_takes_the_level_of_the_volume_or_names_selinux(monkeypatch, context):
    facts = ["user=1001", "process=system_u:system_r:container_t:s0:c1,c2", f"volume={context}"]
    monkeypatch.setattr(PodShell, "run", lambda *arguments: facts)
    api = FakeApi(PLAIN)

    def read(reader):
        spec = api.pods[reader.pod]["spec"]
        assert spec["volumes"][0]["persistentVolumeClaim"]["readOnly"]
        if spec.get("securityContext") != {"seLinuxOptions": {"level": "s0:c63,c833"}}:
            raise RemoteError("etcd-0", expected="", found="/data: Permission denied", advice="")

    with pytest.raises(RemoteError, match="SELinux") if context == "?" else nullcontext():
        pods.TemporaryPods(Kubectl(TARGET, proxy=api)).read(PLAIN, crashing(0), read)
    assert len(api.pods) == 1


def fail_to_start(status, events=None):
    reader = own_pod(PLAIN, "etcd-0", "own", "reader", "node-0") | {"status": status}
    reader["metadata"]["uid"] = "reader"
    api = FakeManagedApi(lambda method, path, body: events if "/events?" in path else None, Pod(reader), pod(0))
    with pytest.raises(RemoteError) as raised:
        pods.await_shell(Kubectl(TARGET, proxy=api), PLAIN, "etcd-0", "own")
    return raised.value


def test_a_full_node_is_named():
    message = "Pod was rejected: Node didn't have enough resource: pods, requested: 1, used: 110, capacity: 110"
    error = fail_to_start({"phase": "Failed", "reason": "OutOfpods", "message": message})
    assert message in error.found
    assert "node-0" in error.advice


@pytest.mark.parametrize("may_list_events", [True, False])
def test_a_refused_second_mount_is_not_a_lost_volume(monkeypatch, may_list_events):
    monkeypatch.setattr(pods, "START_SECONDS", 0)
    message = "rpc error: code = Internal desc = verifyMount: device already mounted at [/var/lib/kubelet/pods/0]"
    events = Response(200, f'{{"items": [{{"reason": "FailedMount", "message": "{message}"}}]}}')
    error = fail_to_start({"phase": "Pending"}, events if may_list_events else failure(403, "Forbidden"))
    assert not isinstance(error, pods.NotMountedError)
    assert (message in error.found) == may_list_events


@pytest.mark.parametrize("code", [b"123456", b"wrong"])
def test_a_login_plugin_prompts_on_the_terminal(fake_program, monkeypatch, code):
    plugin = 'printf "Code: " >&2; read -r code; [ "$code" = 123456 ] || echo "getting credentials: exec: failed" >&2'
    fake_program("kubectl", f'[ "$3" != config ] || exec echo kubelogin; {plugin}')
    keyboard, terminal = pty.openpty()
    with open(keyboard, "r+b", buffering=0) as screen, open(terminal, "rb"):
        monkeypatch.setattr(login_plugin, "_open_terminal", lambda: nullcontext(terminal))
        screen.write(code + b"\n")
        with pytest.raises(RemoteError, match="kubelogin") if code == b"wrong" else nullcontext():
            login_plugin.log_in(Kubectl(TARGET))
        os.write(terminal, b"end\n")
        shown = b""
        while b"end" not in shown:
            shown += screen.read(1000)
    assert b"Code: " in shown
