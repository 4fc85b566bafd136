"""The scripts that stop, start and force kubeadm's pod, run against a fake kubelet with a simulated clock."""

import subprocess
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from requorum.etcd.config.manifest import with_force
from requorum.hosts.changes.backup import SavePodLog
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.runtimes.static_pod.changes import MEMBER_POD_PROCESSES
from requorum.hosts.runtimes.static_pod.kubelet import ReturnManifest, RunPod, StopPod
from requorum.run.change import ChangeFailedError
from tests.unit.kubeadm_manifest import MANIFEST
from tests.unit.local_shell import LocalShell, Said

pytestmark = pytest.mark.always

HOME, PARKED, ASIDE = KUBEADM.places
KUBELET = "kubelet.service"
STOP, START = StopPod("m0", KUBELET, 2380), RunPod("m0", KUBELET)

# Each `sleep` is one second. The state is in files:
#   etcd      the manifest that the running process was started from
#   stuck     the kubelet starts nothing, as in a back-off       pending  it starts etcd even without a manifest
#   stopped   the kubelet is not running                         deaf     etcd ignores SIGTERM
#   terminated  the script gets SIGTERM
#   load      seconds until etcd serves                          crashes  etcd exits instead of serving
# A running kubelet kills an etcd that has not served for 80 s, and replaces one whose manifest has changed.
FAKE = f"""
unset SECONDS; SECONDS=0 age=0 failures=0
event() {{ echo "$*" >> events; }}
etcd_lives() {{ [ -e etcd ]; }}
serves() {{ [ -e etcd ] && [ ! -e crashes ] && [ $age -ge "$(< load)" ]; }}
await_port() {{ true; }}
pod_processes() {{ [ ! -e etcd ] || echo 42; }}
close_stalled() {{ true; }}
kill() {{ [ $2 = TERM ] && [ -e deaf ] || {{ rm -f etcd; event "ended by $2"; }}; }}
systemctl() {{
  case $1 in
    is-active) [ ! -e stopped ];;
    stop) touch stopped; [ $age -gt 0 ] || rm -f etcd;;  # cancels a start that has not returned
    start) [ ! -e stopped ] || systemctl restart;;
    try-restart) [ -e stopped ] || systemctl restart;;
    restart) rm -f stopped stuck pending; failures=0; event kubelet;;
    reset-failed) ;;
    *) exit 99;;
  esac
}}
sleep() {{
  SECONDS=$((SECONDS + 1)) age=$((age + 1))
  echo $SECONDS > seconds
  [ ! -e terminated ] || builtin kill -TERM $$
  [ ! -e crashes ] || [ $age -lt 3 ] || rm -f etcd
  [ ! -e etcd ] || serves || ! grep -qs force-new {HOME} || [ $age -lt 2 ] || event "a reboot would force again"
  [ ! -e stopped ] && [ ! -e stuck ] || return 0
  if [ -e pending ]; then mv pending etcd; event started; fi
  if [ -e etcd ] && ! serves && [ $((++failures)) -ge 80 ]; then rm etcd; failures=0; event "killed by a probe"; fi
  if [ -e etcd ] && ! cmp -s etcd {HOME} && [ ! -e deaf ]; then rm etcd; event replaced; fi
  if [ ! -e etcd ] && [ -e {HOME} ]; then
    cp {HOME} etcd; age=0; event "started$(! grep -q force-new etcd || echo ' forced')"
  fi
}}
"""
FAKED = ("etcd_lives", "serves", "await_port", "pod_processes", "close_stalled")


@dataclass
class FakeNode:
    root: Path

    def run(self, script: str, *, seconds: float, change: bool = False) -> Said:
        for function in FAKED:
            script = script.replace(f"\n{function}() {{", f"\n_{function}() {{")
        script = f"cd {self.root}\n{FAKE}{script}"
        for path in ("/etc/kubernetes", "/var/log/pods", "/var/backups"):
            script = script.replace(path, f"{self.root}{path}")
        return LocalShell(variables={"etcd_unit": KUBELET}).run(script, seconds=seconds)

    def fetch(self, script: str, to: Path, *, seconds: float) -> str:
        raise NotImplementedError

    def at(self, path: str) -> Path:
        return self.root / path.lstrip("/")

    def put(self, path: str, text: str = "") -> None:
        self.at(path).parent.mkdir(parents=True, exist_ok=True)
        self.at(path).write_text(text)

    @property
    def events(self) -> list[str]:
        return self.at("events").read_text().splitlines()

    @property
    def manifests(self) -> dict[str, str]:
        files = (path for path in self.at("/etc/kubernetes").rglob("*") if path.is_file())
        return {f"/{path.relative_to(self.root)}": path.read_text() for path in files}


@pytest.fixture
def node(tmp_path: Path) -> FakeNode:
    found = FakeNode(tmp_path)
    found.put("load", "3")
    found.put("events")
    return found


def running(node: FakeNode) -> None:
    node.put(HOME, MANIFEST)
    node.put("etcd", MANIFEST)


def test_stop_does_not_wait_for_a_kubelet_that_ignores_the_manifest(node: FakeNode) -> None:
    running(node)
    node.put("stuck")
    assert STOP.do(node)
    assert node.events == ["ended by TERM", "kubelet"]
    assert node.manifests == {PARKED: MANIFEST}
    assert not STOP.do(node)


def test_start_that_the_kubelet_had_begun_does_not_outlast_the_stop(node: FakeNode) -> None:
    node.put(HOME, MANIFEST)
    node.put("pending", MANIFEST)
    assert STOP.do(node)
    assert node.events == ["kubelet"]


def test_etcd_that_ignores_sigterm_is_killed_and_a_stopped_kubelet_stays_stopped(node: FakeNode) -> None:
    running(node)
    node.put("deaf")
    node.put("stopped")
    assert STOP.do(node)
    assert node.events == ["ended by KILL"]
    assert int(node.at("seconds").read_text()) > 20


def test_manifest_is_set_aside_without_a_restart_of_the_kubelet(node: FakeNode) -> None:
    node.put(PARKED, MANIFEST)
    assert replace(STOP, to=ASIDE).do(node)
    assert (node.manifests, node.events) == ({ASIDE: MANIFEST}, [])


def test_manifest_is_returned_without_starting_etcd(node: FakeNode) -> None:
    node.put(PARKED, MANIFEST)
    assert ReturnManifest("m0", KUBELET).do(node)
    assert (node.manifests, node.at("stopped").exists()) == ({HOME: MANIFEST}, True)


@pytest.mark.parametrize(
    ("state", "events"), [("", ["started"]), ("stopped", ["kubelet", "started"]), ("stuck", ["kubelet", "started"])]
)
def test_start_restarts_the_kubelet_only_if_it_does_not_act(node: FakeNode, state: str, events: list[str]) -> None:
    node.put(PARKED, MANIFEST)
    node.put(state or "nothing")
    assert START.do(node)
    assert (node.manifests, node.events) == ({HOME: MANIFEST}, events)
    assert int(node.at("seconds").read_text()) <= 12


def test_no_probe_kills_an_etcd_that_loads_for_minutes(node: FakeNode) -> None:
    node.put(PARKED, MANIFEST)
    node.put("load", "200")
    assert replace(START, patience=300).do(node)
    assert node.events == ["started", "kubelet", "kubelet", "kubelet"]


@pytest.mark.parametrize("load", [0, 100])
def test_etcd_is_forced_once_and_the_manifest_loses_the_flag(node: FakeNode, load: int) -> None:
    node.put(PARKED, with_force(MANIFEST))
    node.put("load", str(load))
    assert START.do(node)
    assert node.events == ["started forced"]
    assert node.manifests == {HOME: MANIFEST}
    assert node.at("stopped").exists(), "the kubelet would replace the forced process before it is inspected"

    node.put("load", "3")
    assert STOP.do(node)
    assert START.do(node)
    assert node.events[1:] == ["ended by TERM", "kubelet", "started"]


def test_forced_start_that_crashes_is_not_repeated_and_leaves_the_fence(node: FakeNode) -> None:
    node.put(PARKED, with_force(MANIFEST))
    node.put("crashes")
    node.put("/var/log/pods/kube-system_etcd-m0_1/etcd/0.log", "2026-01-01T00:00:00Z stderr F panic: the cause\n")
    with pytest.raises(ChangeFailedError, match=r"(?s)panic: the cause.*etcd has exited"):
        START.do(node)
    assert node.events == ["started forced", "kubelet"]
    assert node.manifests == {PARKED: MANIFEST}


def test_terminated_forced_start_leaves_the_fence_and_no_flag(node: FakeNode) -> None:
    node.put(PARKED, with_force(MANIFEST))
    node.put("terminated")
    with pytest.raises(ChangeFailedError, match="interrupted"):
        START.do(node)
    assert node.manifests == {PARKED: MANIFEST}


def test_log_is_saved_before_the_kubelet_deletes_it(node: FakeNode) -> None:
    log, save = "/var/log/pods/kube-system_etcd-m0_1/etcd/0.log", SavePodLog("m0", "/var/backups/log")
    node.put(log, "2026-01-01T00:00:00Z stderr F forcing restart member\n")
    assert save.do(node)
    node.at(log).unlink()
    assert not save.do(node)
    assert node.at("/var/backups/log/etcd.log").read_text() == "2026-01-01T00:00:00Z forcing restart member\n"


def test_only_the_pod_of_this_member_is_signalled(tmp_path: Path) -> None:
    own = "--listen-peer-urls=https://192.0.2.1:2380"
    processes = {
        10: ("image", "host", own),
        11: ("/", "host", own),
        12: ("image", "workload", own),
        13: ("image", "host", "--listen-peer-urls=https://192.0.2.1:23800"),
        14: ("image", "host", "gateway"),
        15: ("image", "host", "--name=m0"),
    }
    for entry in ("image", "host", "workload"):
        (tmp_path / entry).mkdir()
    for pid, (root, network, argument) in {**processes, "self": ("/", "host", "")}.items():
        process = tmp_path / str(pid)
        (process / "ns").mkdir(parents=True)
        (process / "ns/net").symlink_to(tmp_path / network)
        (process / "root").symlink_to(tmp_path / root)
        (process / "comm").write_text("etcd\n")
        (process / "cmdline").write_text(f"etcd\0{argument}\0")
    script = f"{IS_RUNNING}{MEMBER_POD_PROCESSES}pod_processes 2380".replace("/proc/", f"{tmp_path}/")
    assert subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True).stdout.split() == [
        "10",
        "15",
    ]
