"""Every runtime's start ends at a repeated fatal error and shows its message. The host and its clock are fakes."""

from dataclasses import dataclass
from pathlib import Path

import pytest

from requorum.hosts.changes.service import RunEtcd, StartEtcd
from requorum.hosts.launchers.containers.pod_profile import KUBEADM, OPENSHIFT
from requorum.hosts.runtimes.static_pod.changes import StartPod
from requorum.hosts.runtimes.static_pod.kubelet import RunPod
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
    fake: str = FAKE

    def run(self, script: str, *, seconds: float, change: bool = False) -> Said:
        for function in ("find_runtime", "etcd_lives", "serves", "await_port"):
            script = script.replace(f"\n{function}() {{", f"\n_{function}() {{")
        script = self.fake + script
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


# Each `sleep` is one second. etcd starts after $delay of them, and nothing has a log but the starter.
IDLE = """
unset SECONDS; SECONDS=0
find_runtime() { kind=${runtime%-*} profile=${runtime##*-} unit=starter.service; }
etcd_lives() { [ -e up ]; }
serves() { [ -e up ]; }
await_port() { true; }
sleep() { echo $((++SECONDS)) > seconds; [ $SECONDS -lt $delay ] || touch up; }
"""
SYNCING = "I0101 00:00:00.000000 7 kubelet.go:1] Starting kubelet main sync loop\n"
ACCEPTED = 'I0101 00:00:00.000000 7 reconciler.go:1] started for volume "etcd-data" pod="kube-system/etcd-a"\n'


def start_after(root: Path, change: Change, runtime: str, state: str, journal: str, delay: int) -> bool:
    """Start an etcd whose unit has the properties `state` until then, and whose starter logs `journal`."""
    profile = KUBEADM if runtime.endswith("kubeadm") else OPENSHIFT
    for name in (profile.parked, "/etc/etcd/etcd.conf"):
        (root / name[1:]).parent.mkdir(parents=True, exist_ok=True)
        (root / name[1:]).touch()
    (root / "journal").write_text(journal)
    shown = f"if [ -e up ]; then echo ActiveState=active; else printf '%s\\n' {state}; fi"
    stand_in(root / "bin", "systemctl", f'[ "$1" != show ] || {shown}')
    stand_in(root / "bin", "journalctl", "cat journal")
    stand_in(root / "bin", "master-logs", "true")
    return change.do(FakeHost(root, {"runtime": runtime, "delay": str(delay)}, IDLE))


@pytest.mark.parametrize(
    ("change", "runtime", "journal", "seconds"),
    [
        (StartEtcd("a"), "service-", "", 5),
        (RunEtcd("a"), "container-", "", 5),
        (STARTS["static-pod-openshift"], "static-pod-openshift", SYNCING, 30),
        (STARTS["static-pod-kubeadm"], "static-pod-kubeadm", SYNCING, 30),
    ],
)
def test_a_start_that_is_not_attempted_fails_early_with_the_starters_log(
    tmp_path: Path, change: Change, runtime: str, journal: str, seconds: int
) -> None:
    journal += "failed: ConditionPathExists=/srv/ready --password=hunter2\n"
    with pytest.raises(ChangeFailedError) as caught:
        start_after(tmp_path, change, runtime, "ActiveState=inactive", journal, 999)
    assert str(caught.value).splitlines()[:3] == [
        "exit 1: No start of etcd was seen, and the cause is not known.",
        "These are the last lines of starter.service, which should start it:",
        "  failed: ConditionPathExists=/srv/ready --password=[redacted]",
    ]
    assert int((tmp_path / "seconds").read_text()) == seconds


@pytest.mark.parametrize(
    ("runtime", "state", "journal"),
    [
        ("service-", "ActiveState=activating", ""),
        ("service-", "ActiveState=inactive Job=12", ""),
        ("static-pod-kubeadm", "", SYNCING + ACCEPTED),
        ("static-pod-kubeadm", "", SYNCING + "Started kubelet.service.\n"),
        ("static-pod-kubeadm", "", ""),
    ],
    ids=["ExecStartPre", "slow dependency", "image pull", "slow kubelet", "kubelet without a journal"],
)
def test_a_slow_start_is_waited_for(tmp_path: Path, runtime: str, state: str, journal: str) -> None:
    assert start_after(tmp_path, STARTS[runtime], runtime, state, journal, delay=40)


def test_an_empty_log_is_not_quoted(tmp_path: Path) -> None:
    with pytest.raises(ChangeFailedError, match="the journal has no new lines") as caught:
        start_after(tmp_path, StartEtcd("a"), "service-", "ActiveState=inactive", "", delay=999)
    assert "These are the last" not in str(caught.value)


# What systemd 219 prints. `systemctl show` ignores `-p` here, except that it tells the dependency from etcd's unit.
PREPARATION = (
    "ExecStartPre={ path=/bin/unlock ; argv[]=/bin/unlock hunter2 ; ignore_errors=%s ; start_time=[n/a] ; "
    "stop_time=[n/a] ; pid=7 ; code=exited ; status=3 }"
)
FRESH = "Thu 2037-01-01 00:00:00 UTC"
STALE = "Thu 2015-01-01 00:00:00 UTC"
UNKNOWN_CAUSE = "No start of etcd was seen, and the cause is not known."
NOT_ACTIVE = "systemd did not start etcd. It requires data.service, which is not active."


def fail_to_start(root: Path, shown: str, status: str = "", dependency: str = "", journal: str = "") -> str:
    """Return the first line of the error of a start that systemd has given up at once."""
    files = {"shown": f"ActiveState=inactive\n{shown}", "status": status, "dependency": dependency, "journal": journal}
    for name, text in files.items():
        (root / name).write_text(f"{text}\n")
    answer = 'case "$*" in *data.service) cat dependency;; show*) cat shown;; status*) cat status;; esac'
    stand_in(root / "bin", "systemctl", answer)
    stand_in(root / "bin", "journalctl", "cat journal")
    with pytest.raises(ChangeFailedError) as caught:
        StartEtcd("a").do(FakeHost(root, {"runtime": "service-", "delay": "999"}, IDLE))
    assert int((root / "seconds").read_text()) == 5
    return str(caught.value).splitlines()[0].removeprefix("exit 1: ")


@pytest.mark.parametrize("check", ["ConditionPathExists=/srv/ready", "AssertPathIsMountPoint=/srv"])
@pytest.mark.parametrize("at", [FRESH, STALE])
def test_an_unmet_condition_of_this_start_is_the_cause(tmp_path: Path, check: str, at: str) -> None:
    said = fail_to_start(tmp_path, f"ConditionTimestamp={at}", status=f"           {check} was not met")
    assert said == (f"systemd did not start etcd, because {check} was not met." if at == FRESH else UNKNOWN_CAUSE)


@pytest.mark.parametrize(
    ("at", "is_ignored", "expected"),
    [
        (FRESH, "no", "systemd did not start etcd, because its ExecStartPre command /bin/unlock failed with status 3."),
        (FRESH, "yes", UNKNOWN_CAUSE),
        (STALE, "no", UNKNOWN_CAUSE),
    ],
)
def test_a_failed_preparation_of_this_start_is_the_cause(
    tmp_path: Path, at: str, is_ignored: str, expected: str
) -> None:
    assert fail_to_start(tmp_path, f"InactiveExitTimestamp={at}\n{PREPARATION % is_ignored}") == expected


@pytest.mark.parametrize(
    ("dependency", "journal", "expected"),
    [
        ("ActiveState=failed", "", NOT_ACTIVE),
        ("LoadState=not-found\nActiveState=inactive", "", NOT_ACTIVE),
        ("ActiveState=inactive", "Dependency failed for Etcd Server.", NOT_ACTIVE),
        ("ActiveState=inactive", "", UNKNOWN_CAUSE),
        ("ActiveState=inactive\nExecMainCode=1\nResult=success", "Dependency failed for Etcd Server.", UNKNOWN_CAUSE),
    ],
    ids=["failed", "missing", "its own dependency failed", "merely inactive", "it has done its work"],
)
def test_a_failed_dependency_is_the_cause(tmp_path: Path, dependency: str, journal: str, expected: str) -> None:
    assert fail_to_start(tmp_path, "Requires=data.service", dependency=dependency, journal=journal) == expected
