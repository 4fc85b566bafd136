"""Changes to OpenShift's etcd pod: move or edit its manifest, and wait for the node service. kubeadm's pod shares the moves."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import ClassVar

from requorum.hosts.changes.base import ScriptChange, atomic_copy, quote
from requorum.hosts.changes.config import force_only_once
from requorum.hosts.changes.files import EditFile
from requorum.hosts.changes.service import CLOSE_STALLED, SERVES, Start, started
from requorum.hosts.changes.start_log import WATCH_LOG
from requorum.hosts.facts.client_host import Facts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.process import IS_RUNNING
from requorum.hosts.launchers.containers import manifest
from requorum.hosts.launchers.containers.manifest import SAVED_MANIFEST
from requorum.hosts.launchers.containers.pod_profile import OPENSHIFT, PodProfile
from requorum.hosts.launchers.facts.runtime import FORCE_SHELL, MANIFEST, PARKED

EXIT_SECONDS = 120
"""The deadline for a pod to exit. The node service scans its directory every 20 s and gives a container 30 s."""

RESTART_SECONDS = 60
"""A pod that has not restarted this long after an edit is not going to: the same 20 s and 30 s, plus a margin."""

MEMBER_POD_PROCESSES = """
member_pod_processes() {  # A workload's etcd has a network of its own, and `etcd gateway` runs outside the pods.
  local process
  for process in /proc/[0-9]*; do
    is_own_etcd $process && [ $process/ns/net -ef /proc/self/ns/net ] && grep -qs kubepods $process/cgroup || continue
    echo ${process#/proc/}
  done
}
"""
"""Shell: prints the processes of etcd's static pod. Any other etcd is not Requorum's to stop. Needs `IS_RUNNING`."""

_SIGNAL_LATE = """
signal_late() {  # signals the processes $@, depending on the time since $begun
  [ "$last_signal" != KILL ] && [ $((SECONDS - begun)) -ge $([ -z "$last_signal" ] && echo 25 || echo 60) ] || return 0
  last_signal=$([ -z "$last_signal" ] && echo TERM || echo KILL)
  echo "etcd is still running $((SECONDS - begun)) s after its manifest changed. Sending SIG$last_signal."
  kill -s "$last_signal" "$@" 2>/dev/null
}
begun=$SECONDS last_signal=
"""
"""Shell: `signal_late PID...` sends SIGTERM after 25 s and SIGKILL after 60 s.

A node service that has not reached an API server since it started stops no pod ("skipping delete because sources aren't
ready yet", Kubernetes issue 59275), and without a quorum no API server starts. It does not restart such a pod either.
"""

SETTLE_SECONDS = 5
"""How long etcd must stay gone after a signal or a crash. A container that the node service restarts is back within 2 s."""


def define_move(profile: PodProfile) -> str:
    """Return the shell function `move_manifest DESTINATION`."""
    home, parked, aside = profile.places
    return f"""
move_manifest() {{  # renames the manifest to $1 from wherever it is, and never overwrites another
  local from
  for from in {home} {parked} {aside}; do
    [ "$from" != "$1" ] && [ -f "$from" ] || continue
    [ "$from" != {aside} ] || [ ! -f "$1" ] || continue  # an old copy left by an operator
    [ ! -e "$1" ] || {{
      echo "There are two etcd manifests: $from and $1. Compare them and remove one." >&2; return 1; }}
    mkdir -p "$(dirname "$1")" && [ "$(stat -c %d "$from")" = "$(stat -c %d "$(dirname "$1")")" ] || {{
      echo "Cannot move $from atomically: $(dirname "$1") must be on the same file system." >&2; return 1; }}
    mv -T "$from" "$1" && sync "$(dirname "$1")" "$(dirname "$from")" || return 1
    [ "$from" = {home} ] || rmdir "$(dirname "$from")" 2>/dev/null
    return 0
  done
  [ -f "$1" ] || {{ echo "There is no etcd manifest at {home} or $1." >&2; return 1; }}
}}
"""


def after_move_out(facts: HostFacts, to: str) -> HostFacts:
    """Return a host's simulated facts once its manifest is at `to` and etcd has exited."""
    runtime = replace(facts.unit.runtime, manifest=to)
    parked = replace(facts.unit, active="inactive", sub="manifest moved out", file_state="disabled", runtime=runtime)
    return replace(facts, unit=parked, processes=())


def after_move_back(facts: HostFacts, *, serves: bool) -> HostFacts:
    """Return a host's simulated facts once its manifest is in the manifest directory, and etcd serves if `serves`."""
    runtime = replace(facts.unit.runtime, manifest=facts.unit.runtime.profile.manifest)
    state = "enabled" if runtime.node_at_boot else "disabled"
    moved = replace(facts, unit=replace(facts.unit, file_state=state, runtime=runtime))
    return started(moved) if serves else moved


_MOVE = define_move(OPENSHIFT)


def _require_node_service(node: str) -> str:
    return f"""systemctl is-active -q {node} || {{
  echo "{node} is $(systemctl show {node} -p ActiveState | cut -d= -f2). Only this service starts and stops static pods. Run:" >&2
  printf '  %s\\n' "systemctl start {node}" "journalctl -u {node}" >&2
  return 1
}}"""


@dataclass(frozen=True)
class ParkManifest(ScriptChange):
    """Stop etcd by moving its manifest out of the manifest directory, and wait until no process is left.

    A reboot does not bring etcd back.
    """

    node: str
    """The node service's unit."""
    to: str = PARKED
    """The destination. It must be outside the manifest directory, where every file is run."""

    def describe(self) -> str:
        return f"mv {MANIFEST} {quote(self.to)}"

    def test(self) -> str:
        return f"{IS_RUNNING}\n[ ! -e {MANIFEST} ] && [ -f {self.to} ] && ! etcd_lives"

    def act(self) -> str:
        return f"""{_MOVE}{CLOSE_STALLED}{MEMBER_POD_PROCESSES}
may_start=yes  # the node service finishes a start that it has begun, even without the manifest
if etcd_lives; then
{_require_node_service(self.node)}
  [ ! -d "${{etcd_wal_dir:-/}}" ] || may_start=  # without a WAL, this process may be part of a crash loop
fi
[ -n "$may_start" ] && [ -f {MANIFEST} ] && systemctl is-active -q {self.node} || may_start=
move_manifest {quote(self.to)} || return 1
{_SIGNAL_LATE}
seen=$SECONDS
until holds && {{ [ -z "$last_signal$may_start" ] || [ $((SECONDS - seen)) -ge {SETTLE_SECONDS} ]; }}; do
  if etcd_lives; then
    seen=$SECONDS
    pods=$(member_pod_processes)
    [ -z "$pods" ] || signal_late $pods
  fi
  if [ $((SECONDS - begun)) -gt {EXIT_SECONDS} ]; then
    echo "etcd is still running {EXIT_SECONDS} s after its manifest was moved to {self.to}:" \\
      "$(grep -lx etcd /proc/[0-9]*/comm 2>/dev/null | tr '\\n' ' ')" >&2
    echo "If it was started outside the pods, kill it by hand. Otherwise read the node service's log:" >&2
    echo "  journalctl -u {self.node}" >&2
    return 1
  fi
  close_stalled
  sleep 0.1
done"""

    @property
    def seconds(self) -> float:
        return EXIT_SECONDS

    def after(self, facts: HostFacts) -> HostFacts:
        return after_move_out(facts, self.to)


@dataclass(frozen=True)
class StartPod(Start):
    """Start etcd by moving its manifest back, and wait until etcd serves.

    A container that failed earlier may be in back-off for up to five minutes. Restarting the node service ends the back-off
    and leaves running pods alone. A start can take a minute even without a back-off, because the node service first reports
    the pod to the API server, which is waiting for etcd.
    """

    node: str
    serves: bool = True
    """If false, wait only until the process runs."""
    patience: float = 120
    restarts_quickly: ClassVar[bool] = False

    def describe(self) -> str:
        return f"mv {PARKED} {MANIFEST}"

    def test(self) -> str:
        return f"{SERVES}{IS_RUNNING}\n[ -f {MANIFEST} ] && etcd_lives{' && serves' if self.serves else ''}"

    def act(self) -> str:
        return f"""{_MOVE}{WATCH_LOG}
{self.define_is_receiving()}trap '' PIPE  # the connection may be lost, and --force-new-cluster must still be removed
{_require_node_service(self.node)}
move_manifest {MANIFEST} || return 1
begun=$SECONDS restarted=
until holds; do
  if [ -z "$restarted" ] && [ $((SECONDS - begun)) -ge 15 ] && ! etcd_lives; then
    restarted=yes
    echo "etcd has not started 15 s after its manifest was moved back. Restarting {self.node} to end any back-off." \\
      "It may also be waiting for an API server that has no etcd yet, about 30 s per request."
    systemctl restart {self.node}
  fi
  if keeps_failing || {{ [ $((SECONDS - begun)) -ge {int(self.patience)} ] && ! {{ is_receiving && begun=$SECONDS; }}; }}; then
    show_failure
    {FORCE_SHELL}
    ! forced_by_us || move_manifest {PARKED}  # otherwise the node service would force at every restart
    return 1
  fi
  sleep 0.2
done{force_only_once(self.host) if self.serves else ""}"""

    @property
    def seconds(self) -> float:
        return self.patience * self.periods

    def after(self, facts: HostFacts) -> HostFacts:
        return after_move_back(facts, serves=self.serves)


@dataclass(frozen=True)
class SaveManifest(ScriptChange):
    """Save the original manifest, with owner and mode, until its liveness probe is restored.

    Only a manifest with the surveyed checksum is saved. That replaces a stale copy from an earlier recovery, and prevents an
    already edited manifest from overwriting the original.
    """

    at: str
    sha256: str

    def describe(self) -> str:
        return f"cp -a {quote(self.at)} {SAVED_MANIFEST}"

    def test(self) -> str:
        return f'[ "$(sha256sum 2>/dev/null < {SAVED_MANIFEST})" = {quote(self.sha256 + "  -")} ]'

    def act(self) -> str:
        return f"""[ "$(sha256sum < {quote(self.at)})" = {quote(self.sha256 + "  -")} ] || {{
  echo {quote(self.at)}" has changed since it was read. Something else is editing it." >&2; return 1; }}
{atomic_copy(quote(self.at), SAVED_MANIFEST)}"""

    def after(self, facts: HostFacts) -> HostFacts:
        pod = facts.unit.pod
        if pod is None or (pod.original is not None and pod.original.sha256 == self.sha256):
            return facts
        return replace(facts, unit=replace(facts.unit, pod=replace(pod, original=pod.manifest)))


@dataclass(frozen=True)
class EditManifest(EditFile):
    """Rewrite the manifest. The temporary file's name starts with a dot, because the node service runs every other file."""

    _BESIDE: ClassVar[str] = '"$(dirname "$path")/.etcd"'

    def after(self, facts: Facts) -> Facts:
        if not isinstance(facts, HostFacts) or facts.unit.pod is None:
            return facts
        pod = replace(facts.unit.pod, manifest=manifest.parse(self.content, self.path))
        return replace(facts, unit=replace(facts.unit, pod=pod))


@dataclass(frozen=True)
class AwaitPod(ScriptChange):
    """Wait until the node service has restarted the pod after an edit: the old process is gone and another is running."""

    pid: int
    started: int
    """The old process's start time in clock ticks, as process IDs are reused."""
    may_stay: bool = False
    """Also accept this process if it started after the edit, or is still running `RESTART_SECONDS` after it.

    The edit may be old, or may have restored the manifest that the node service last saw.
    """

    def describe(self) -> str:
        return f"wait until the edited manifest has replaced process {self.pid}"

    def test(self) -> str:
        return f"""{IS_RUNNING}
old() {{ read -r stat 2>/dev/null < /proc/{self.pid}/stat && set -- ${{stat##*) }} && [ "${{20}}" = {self.started} ]; }}
is_current() {{  # compares the old process's age with the manifest's, in milliseconds
  local up now edited
  read -r up _ < /proc/uptime && now=$(($(date +%s%N) / 1000000)) && edited=$(stat -c %.3Y {MANIFEST}) || return 1
  edited=$((now - ${{edited/[.,]/}}))
  [ $((10#${{up/./}} * 10 - {self.started} * 1000 / $(getconf CLK_TCK 2>/dev/null || echo 100))) -lt $edited ] ||
    [ $edited -ge {RESTART_SECONDS}000 ]
}}
if old; then {"is_current" if self.may_stay else "false"}; else etcd_lives; fi"""

    def act(self) -> str:
        if self.may_stay:
            return "true"
        return f"""{_SIGNAL_LATE}
until holds; do
  [ $((SECONDS - begun)) -lt {EXIT_SECONDS} ] || return 1
  ! old || signal_late {self.pid}
  sleep 0.1
done"""

    @property
    def seconds(self) -> float:
        return EXIT_SECONDS
