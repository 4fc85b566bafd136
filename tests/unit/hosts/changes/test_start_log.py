"""Every runtime's start ends at a repeated fatal error and shows its message. The host and its clock are fakes."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

import pytest

from requorum.hosts.changes.service import StartEtcd
from requorum.hosts.launchers.containers.pod_profile import KUBEADM, OPENSHIFT
from requorum.hosts.launchers.runtimes.static_pod.changes import StartPod
from requorum.hosts.launchers.runtimes.static_pod.kubelet import RunPod
from requorum.run.change import Change, ChangeFailedError
from tests.unit.local_shell import LocalShell, Said, stand_in

JSON = (
    r'{"level":"fatal","ts":"2026-01-01T00:00:00Z","caller":"etcdmain/etcd.go:204","msg":"discovery failed",'
    r'"token":"hunter2","error":"open \"/data\": permission denied","stacktrace":"' + "main.main " * 300 + '"}'
)
STARTS = {
    "service-": StartEtcd("a"),
    "container-": StartEtcd("a", poll=True),
    "static-pod-openshift": StartPod("a", "node.service"),
    "static-pod-kubeadm": RunPod("a", "kubelet.service"),
}
every_runtime = pytest.mark.parametrize("runtime", STARTS)

# Each `sleep` is one second. etcd logs the file `line` in the first $crashes of them, and serves after six.
FAKE = """
unset SECONDS; SECONDS=0
find_runtime() { kind=${runtime%-*} profile=${runtime##*-} unit=etcd.service; }
etcd_lives() { [ -e up ]; }
serves() { [ -e up ]; }
await_port() { true; }
sleep() {
  [ $((++SECONDS)) -lt 6 ] || touch up
  [ $SECONDS -le $crashes ] || return 0
  local at=$(date -Iseconds -d "$((offset + SECONDS)) seconds")
  echo "$at a etcd[$SECONDS]: $(< line)" >> journal
  echo "$at $(< line)" > newest-container
  echo "$at stderr F $(< line)" > /var/log/pods/kube-system_etcd-a/etcd/$SECONDS.log
}
"""


@dataclass
class FakeHost:
    root: Path
    variables: dict[str, str]

    def run(self, script: str, *, seconds: float, change: bool = False) -> Said:
        for function in ("find_runtime", "etcd_lives", "serves", "await_port"):
            script = script.replace(f"\n{function}() {{", f"\n_{function}() {{")
        script = FAKE + script
        for path in ("/etc/", "/var/", "/run/"):
            script = script.replace(path, f"{self.root}{path}")
        return LocalShell(self.root / "bin", variables=self.variables).run(f"cd {self.root}\n{script}", seconds=seconds)

    def fetch(self, script: str, to: Path, *, seconds: float) -> str:
        raise NotImplementedError


def start(root: Path, runtime: str, line: str, crashes: int, offset: int = 0) -> bool:
    change: Change = STARTS[runtime]
    profile = KUBEADM if runtime.endswith("kubeadm") else OPENSHIFT
    for name in (profile.parked, "/etc/etcd/etcd.conf", "/var/log/pods/kube-system_etcd-a/etcd/0.log"):
        (root / name[1:]).parent.mkdir(parents=True, exist_ok=True)
        (root / name[1:]).touch()
    (root / "line").write_text(line)
    state = "$([ -e up ] && echo active || echo activating)"
    stand_in(root / "bin", "systemctl", f'[ "$1" != show ] || echo ActiveState={state}')
    stand_in(root / "bin", "journalctl", "cat journal")
    stand_in(root / "bin", "master-logs", "cat newest-container")
    return change.do(FakeHost(root, {"runtime": runtime, "crashes": str(crashes), "offset": str(offset)}))


@every_runtime
@pytest.mark.parametrize(
    ("line", "message"),
    [
        (JSON, 'discovery failed: open "/data": permission denied'),
        ("2026-01-01 00:00:00.123456 C | etcdmain: cannot access data directory", "cannot access data directory"),
        ("panic: invalid page type", "panic: invalid page type"),
    ],
    ids=["json", "text", "panic"],
)
def test_a_repeated_fatal_error_ends_the_wait(tmp_path: Path, runtime: str, line: str, message: str) -> None:
    with pytest.raises(ChangeFailedError) as caught:
        start(tmp_path, runtime, line, crashes=3)
    lines = str(caught.value).splitlines()
    assert lines[:2] == ["exit 1: etcd exited with this error:", message]
    assert lines.count(message) == 1


@every_runtime
@pytest.mark.parametrize(
    ("line", "crashes", "offset"),
    [(JSON, 2, 0), (JSON, 5, -600), (JSON.replace("fatal", "warn"), 5, 0)],
    ids=["twice", "before this start", "warnings"],
)
def test_other_errors_do_not_end_the_wait(tmp_path: Path, runtime: str, line: str, crashes: int, offset: int) -> None:
    assert start(tmp_path, runtime, line, crashes, offset)


def test_an_etcd_that_exits_without_a_message_ends_the_wait(tmp_path: Path) -> None:
    with pytest.raises(ChangeFailedError, match="Main process exited"):
        start(tmp_path, "service-", "etcd.service: Main process exited, code=killed, status=9/KILL", crashes=3)
