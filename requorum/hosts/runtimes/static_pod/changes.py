"""Changes to OpenShift's etcd pod: move or edit its manifest, and wait for the node service. kubeadm's pod shares the moves."""

from dataclasses import dataclass, replace
from typing import ClassVar

from requorum.common.shell import assign, call, quote, sh, shell_script
from requorum.hosts.changes.base import ScriptChange, atomic_copy
from requorum.hosts.changes.config import force_only_once
from requorum.hosts.changes.files import WriteFile
from requorum.hosts.changes.service import CLOSE_STALLED, SERVES, Start, started
from requorum.hosts.changes.start_log import WATCH_LOG
from requorum.hosts.facts.client_host import Facts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers import manifest
from requorum.hosts.launchers.containers.manifest import SAVED_MANIFEST
from requorum.hosts.launchers.containers.pod_profile import OPENSHIFT, PodProfile
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.launchers.facts.runtime import FORCE_SHELL, MANIFEST, PARKED, PROXIES

EXIT_SECONDS = 120
"""The deadline for a pod to exit. The node service scans its directory every 20 s and gives a container 30 s."""

RESTART_SECONDS = 60
"""A pod that has not restarted this long after an edit is not going to: the same 20 s and 30 s, plus a margin."""

MEMBER_POD_PROCESSES = shell_script("hosts/runtimes/static_pod/pod_processes.sh") + assign(proxy_subcommands=PROXIES)
"""Shell: the functions that print the processes of etcd's static pod. Needs `IS_RUNNING`."""

_NODE_SERVICE = shell_script("hosts/runtimes/static_pod/node_service.sh") + assign(
    pod_term_seconds=25, pod_kill_seconds=60
)

_BACK_OFF_SECONDS = 15
"""The node service is restarted if etcd has no process this long after its manifest has returned."""

SETTLE_SECONDS = 5
"""How long etcd must stay gone after a signal or a crash. A container that the node service restarts is back within 2 s."""


def define_move(profile: PodProfile) -> str:
    """Return the shell function `move_manifest DESTINATION`."""
    places = assign(manifest_home=profile.manifest, manifest_parked=profile.parked, manifest_aside=profile.aside)
    return shell_script("hosts/runtimes/static_pod/move_manifest.sh") + places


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
        return sh(t"mv {MANIFEST:raw} {self.to}")

    def test(self) -> str:
        return f"{IS_RUNNING}\n[ ! -e {MANIFEST} ] && [ -f {self.to} ] && ! etcd_lives"

    def act(self) -> str:
        return (
            _MOVE
            + _NODE_SERVICE
            + CLOSE_STALLED
            + MEMBER_POD_PROCESSES
            + shell_script("hosts/runtimes/static_pod/park_manifest.sh")
            + assign(pod_exit_seconds=EXIT_SECONDS, pod_settle_seconds=SETTLE_SECONDS)
            + call("park_manifest", self.node, self.to)
        )

    seconds = EXIT_SECONDS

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
    not_planned = ("serves", "patience")

    def describe(self) -> str:
        return f"mv {PARKED} {MANIFEST}"

    def test(self) -> str:
        return f"{SERVES}{IS_RUNNING}\n[ -f {MANIFEST} ] && etcd_lives{' && serves' if self.serves else ''}"

    def act(self) -> str:
        start = (
            _MOVE
            + _NODE_SERVICE
            + FORCE_SHELL
            + WATCH_LOG
            + self.define_start_deadline(self.patience)
            + shell_script("hosts/runtimes/static_pod/start_pod.sh")
            + assign(pod_back_off_seconds=_BACK_OFF_SECONDS)
            + call("start_openshift_pod", self.node)
        )
        if not self.serves:
            return start
        return f"{start} || return 1\n{force_only_once(self.host)}"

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
    not_planned = ("sha256",)

    def describe(self) -> str:
        return sh(t"cp -a {self.at} {SAVED_MANIFEST:raw}")

    def test(self) -> str:
        return sh(t'[ "$(sha256sum 2>/dev/null < {SAVED_MANIFEST:raw})" = {self.sha256 + "  -"} ]')

    def act(self) -> str:
        return sh(t"""[ "$(sha256sum < {self.at})" = {self.sha256 + "  -"} ] || {{
  echo {self.at}" has changed since it was read. Something else is editing it." >&2; return 1; }}
{atomic_copy(quote(self.at), SAVED_MANIFEST):raw}""")

    def after(self, facts: HostFacts) -> HostFacts:
        pod = facts.unit.pod
        if pod is None or (pod.original is not None and pod.original.sha256 == self.sha256):
            return facts
        return replace(facts, unit=replace(facts.unit, pod=replace(pod, original=pod.manifest)))


@dataclass(frozen=True)
class EditManifest(WriteFile):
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
    not_planned = ("pid", "started", "may_stay")

    def describe(self) -> str:
        return f"wait until the edited manifest has replaced process {self.pid}"

    def test(self) -> str:
        return (
            IS_RUNNING
            + shell_script("hosts/runtimes/static_pod/await_pod.sh")
            + assign(old_pod_pid=self.pid, old_pod_ticks=self.started)
            + assign(manifest_home=MANIFEST, pod_restart_seconds=RESTART_SECONDS)
            + call("has_pod_restarted", self.may_stay)
        )

    def act(self) -> str:
        if self.may_stay:
            return "true"
        return _NODE_SERVICE + call("await_pod_restart", EXIT_SECONDS)

    seconds = EXIT_SECONDS
