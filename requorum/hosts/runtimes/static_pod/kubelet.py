"""Stop, start and force kubeadm's etcd pod without waiting for the kubelet.

A kubelet that has reached no API server since its start does not stop a pod whose manifest is gone, and then starts no
other pod of that name. One that has seen a container fail waits up to five minutes before the next attempt. Both states are
only in its memory, as is its count of failed probes. So these changes restart the kubelet, which leaves containers running.
"""

from dataclasses import dataclass

from requorum.common.shell import assign, call, sh, shell_script
from requorum.etcd.config.env_file import FORCE_MARK
from requorum.etcd.config.manifest import FORCE_ITEM, UNFORCE_SED, with_force
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.config import SetForce
from requorum.hosts.changes.etcd_client import HostClient
from requorum.hosts.changes.files import atomic_write
from requorum.hosts.changes.maintenance import Maintenance
from requorum.hosts.changes.service import CLOSE_STALLED, SERVES, Start
from requorum.hosts.changes.start_log import WATCH_LOG
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.launchers.facts.config_files import beside, location
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.launchers.facts.runtime import FORCE_SHELL
from requorum.hosts.runtimes.static_pod.changes import (
    MEMBER_POD_PROCESSES,
    after_move_back,
    after_move_out,
    define_move,
)
from requorum.remote import Remote
from requorum.remote.probes.names import NAMES
from requorum.run.change import Change

TERM_SECONDS = 20
"""How long etcd may take to exit before it is killed, as for a service."""
EXIT_SECONDS = 60
RETRY_SECONDS = 8
"""When the kubelet is first restarted if etcd has no process. The interval then doubles, so that an image pull can finish."""
PROBE_SECONDS = 60
"""How often the kubelet is restarted while etcd runs but does not serve yet. kubeadm's probes kill after 80 s or more."""

_HOME, _PARKED = KUBEADM.manifest, KUBEADM.parked
_MOVE = define_move(KUBEADM)


@dataclass(frozen=True)
class StopPod(ScriptChange):
    """Move the manifest out of the manifest directory, end etcd, and restart the kubelet so that it forgets the pod.

    Otherwise a start that the kubelet had already begun could bring etcd back. A stopped kubelet stays stopped.
    """

    node: str
    """The kubelet's unit."""
    peer_port: int
    to: str = _PARKED

    def describe(self) -> str:
        return sh(t"mv {_HOME:raw} {self.to}, end etcd with SIGTERM, and systemctl try-restart {self.node:raw}")

    def test(self) -> str:
        return sh(t"{IS_RUNNING:raw}\n[ ! -e {_HOME:raw} ] && [ -f {self.to} ] && ! etcd_lives")

    def act(self) -> str:
        return (
            _MOVE
            + CLOSE_STALLED
            + MEMBER_POD_PROCESSES
            + shell_script("hosts/runtimes/static_pod/kubelet_stop.sh")
            + assign(pod_term_seconds=TERM_SECONDS, pod_exit_seconds=EXIT_SECONDS)
            + call("stop_kubeadm_pod", self.node, self.peer_port, self.to)
        )

    seconds = EXIT_SECONDS

    def after(self, facts: HostFacts) -> HostFacts:
        return after_move_out(facts, self.to)


@dataclass(frozen=True)
class ReturnManifest(ScriptChange):
    """Stop the kubelet and move the manifest back, so that etcd starts only when the operator starts the kubelet."""

    node: str

    def describe(self) -> str:
        return f"systemctl stop {self.node} && mv {_PARKED} {_HOME}"

    def test(self) -> str:
        return f"[ -f {_HOME} ] && [ ! -e {_PARKED} ]"

    def act(self) -> str:
        return f"{_MOVE}systemctl stop {self.node} && move_manifest {_HOME}"

    def after(self, facts: HostFacts) -> HostFacts:
        return after_move_back(facts, serves=False)


@dataclass(frozen=True)
class RunPod(Start):
    """Move the manifest back, start the kubelet if it is stopped, and wait until etcd serves.

    A forced manifest stays in the manifest directory only until the process has started. The kubelet is then stopped, so that it
    does not react while the manifest is parked again and loses the flag. The manifest returns once etcd serves, and the
    kubelet with the next start. Only a crash or a reboot in the seconds before that repeats the forced start, and no
    member has joined by then. If the script fails or is terminated, the manifest is left parked, without the flag.
    """

    node: str
    serves: bool = True
    """If false, wait only until the process runs."""
    patience: float = 120
    not_planned = ("serves", "patience")

    def describe(self) -> str:
        return f"mv {_PARKED} {_HOME} && systemctl start {self.node}"

    def test(self) -> str:
        # A forced start, for which `act` sets $is_pod_forced, leaves the kubelet stopped.
        has_kubelet = f'{{ [ -n "$is_pod_forced" ] || systemctl is-active -q {self.node}; }}'
        runs = f"{SERVES}{IS_RUNNING}{FORCE_SHELL}\n[ -f {_HOME} ] && etcd_lives && ! forced_by_us && {has_kubelet}"
        return f"{runs} && serves" if self.serves else runs

    def act(self) -> str:
        return (
            _MOVE
            + WATCH_LOG
            + NAMES
            + self.define_start_deadline(self.patience)
            + shell_script("hosts/runtimes/static_pod/kubelet_start.sh")
            + f"remove_manifest_force() {{\n{self._unforce.act()}\n}}\n"
            + assign(pod_node_unit=self.node, pod_must_serve=self.serves)
            + assign(pod_retry_seconds=RETRY_SECONDS, pod_probe_seconds=PROBE_SECONDS)
            + "launch_kubeadm_pod || return 1\n"
            + self.exit_if_stalled()
            + "await_kubeadm_pod"
        )

    @property
    def seconds(self) -> float:
        return self.patience * self.periods

    def after(self, facts: HostFacts) -> HostFacts:
        running = after_move_back(facts, serves=self.serves)
        return self._unforce.after(running) if facts.unit.forced else running

    @property
    def _unforce(self) -> ScriptChange:
        return SetManifestForce(self.host, present=False)


@dataclass(frozen=True)
class KeepPodAlive(Change[Remote]):
    """Apply a change that blocks etcd, and restart the kubelet each time before its liveness probe would kill etcd.

    A change that ends sooner causes no restart. The kubelet is never left stopped, however the script ends.
    """

    node: str
    change: Maintenance
    tolerated: int
    """How many seconds of failures the probe tolerates."""
    not_planned = ("tolerated",)

    @property
    def _interval(self) -> int:
        return max(1, self.tolerated * 3 // 4)

    def describe(self) -> str:
        return (
            f"{self.change.describe()}, with systemctl try-restart {self.node} every {self._interval} s until it ends"
        )

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"interval": self._interval}

    def do(self, remote: Remote) -> bool:
        self.change.request(HostClient(remote, self._protect))
        return True

    def _protect(self, script: str) -> str:
        return (
            shell_script("hosts/runtimes/static_pod/kubelet_keep_alive.sh")
            + f"block_etcd() (\n{script}\n)\n"
            + call("keep_pod_alive", self.node, self._interval)
        )

    @property
    def seconds(self) -> float:
        return self.change.seconds

    def after(self, facts: HostFacts) -> HostFacts:
        changed: HostFacts = self.change.after(facts)
        return changed


@dataclass(frozen=True)
class SetManifestForce(SetForce):
    """Like SetForce, for kubeadm's manifest, wherever it is. In the manifest directory, the kubelet then replaces the pod."""

    after_line: int = 0
    lines: tuple[str, ...] = ()
    """The lines to add."""
    sha256: str = ""
    """The checksum of the manifest that `after_line` refers to."""
    not_planned = ("after_line", "lines", "sha256")

    def describe(self) -> str:
        sign, path = "+" if self.present else "-", KUBEADM.manifest
        return "\n".join([f"--- {path}", f"+++ {path}", f"{sign}{FORCE_MARK}", f"{sign}{FORCE_ITEM}"])

    def act(self) -> str:
        guard, text = "", f"sed '{UNFORCE_SED}' \"$path\""
        if self.present:
            guard = f"""[ "$(sha256sum < "$path")" = "{self.sha256}  -" ] || {{
  echo "$path has changed since it was read: it is being edited outside Requorum" >&2; return 1; }}
"""
            added = sh(t"printf '%s\\n' {self.lines:words}")
            text = f'{{ head -n {self.after_line} "$path" && {added} && tail -n +{self.after_line + 1} "$path"; }}'
        return f"path={location(KUBEADM.manifest)}\n{guard}{atomic_write(text, beside=beside(KUBEADM.manifest))}"

    def after(self, facts: HostFacts) -> HostFacts:
        text = facts.conf.text
        return facts.advisor.after_edit(super().after(facts), with_force(text) if self.present else text)


def set_force(facts: HostFacts, *, present: bool) -> Change:
    """Return the change that adds or removes Requorum's `--force-new-cluster` in the manifest. Raises ConfigError."""
    conf = facts.conf
    if not present:
        return SetManifestForce(facts.name, present)
    lines = with_force(conf.text, conf.path).split("\n")
    at = next(at for at, line in enumerate(lines) if FORCE_MARK in line and FORCE_ITEM in lines[at + 1])
    return SetManifestForce(facts.name, present, at, tuple(lines[at : at + 2]), conf.sha256)
