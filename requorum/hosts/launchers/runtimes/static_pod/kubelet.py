"""Stop, start and force kubeadm's etcd pod without waiting for the kubelet.

A kubelet that has reached no API server since its start does not stop a pod whose manifest is gone, and then starts no
other pod of that name. One that has seen a container fail waits up to five minutes before the next attempt. Both states are
only in its memory, as is its count of failed probes. So these changes restart the kubelet, which leaves containers running.
"""

from __future__ import annotations

from dataclasses import dataclass

from requorum.etcd.config.env_file import FORCE_MARK
from requorum.etcd.config.manifest import FORCE_ITEM, UNFORCE_SED, with_force
from requorum.hosts.changes.base import ScriptChange, quote
from requorum.hosts.changes.config import SetForce
from requorum.hosts.changes.etcd_client import HostClient
from requorum.hosts.changes.files import atomic_write
from requorum.hosts.changes.maintenance import Maintenance
from requorum.hosts.changes.service import CLOSE_STALLED, SERVES, Start
from requorum.hosts.changes.start_log import WATCH_LOG
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.process import IS_RUNNING
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.launchers.facts.config_files import beside, location
from requorum.hosts.launchers.facts.runtime import FORCE_SHELL, PROXIES
from requorum.hosts.launchers.runtimes.static_pod.changes import after_move_back, after_move_out, define_move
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

POD_PROCESSES = f"""
pod_processes() {{  # prints the etcd processes that run in a container on the host's network and use the peer port $1
  local comm process asked urls
  for comm in $(grep -lx etcd /proc/[0-9]*/comm 2>/dev/null); do
    process=${{comm%/comm}}
    ! [ $process/root -ef / ] && [ $process/ns/net -ef /proc/self/ns/net ] || continue
    is_own_etcd $process || continue
    asked_for $comm
    case $asked in --version|{PROXIES}) continue;; esac
    urls=$(grep -zs -e '^--listen-peer-urls=' $process/cmdline | tr -d '\\0')
    [[ -n $urls && $urls, != *:$1,* ]] || echo ${{process#/proc/}}
  done
}}
"""
"""Shell: `pod_processes PORT`. Any other etcd is not Requorum's to stop. Needs `IS_RUNNING`."""

_AWAIT_PORT = """
await_port() {  # waits briefly for the client port, once: etcdctl pauses for a second after a refused connection
  local at=${etcd_client_urls%%,*} try
  at=${at#*://}
  [ -z "$awaited" ] && [[ $at == *:* ]] && awaited=yes || return 0
  for try in {1..20}; do
    dial 1 "${at%:*}" "${at##*:}" 2>/dev/null && break
    sleep 0.05
  done
  return 0
}
"""

_START = f"""
kubelet() {{ systemctl reset-failed $kubelet_unit 2>/dev/null; systemctl $1 $kubelet_unit; }}
restart_kubelet() {{ echo "$1"; kubelet restart; restarted=$SECONDS; }}
give_up() {{  # prints the reason $1 and fails. A forced manifest is left parked, without the flag.
  trap '' INT TERM
  if [ -n "$forced" ]; then move_manifest {_PARKED} && remove_force; fi
  show_failure
  [ -z "$forced" ] || kubelet restart
  echo "$1" >&2
  return 1
}}

check_deadline() {{  # the time starts over while a database is arriving
  [ $((SECONDS - begun)) -ge $patience ] || return 0
  if is_receiving; then
    begun=$SECONDS
  else
    give_up "etcd is not serving after $patience s. If it has no log, run: journalctl -u $kubelet_unit"
  fi
}}
end_back_off() {{  # for an etcd that has no process
  if keeps_failing; then
    give_up "etcd exits at every start."
  elif [ $((SECONDS - restarted)) -ge $interval ]; then
    restart_kubelet "etcd is not running after $((SECONDS - begun)) s. Restarting $kubelet_unit to end any back-off."
    interval=$((interval * 2))
  fi
}}
reset_probes() {{  # for an etcd that runs but is not ready
  [ $((SECONDS - restarted)) -ge {PROBE_SECONDS} ] || return 0
  restart_kubelet "etcd is still starting. Restarting $kubelet_unit, so that no probe kills it."
}}

await_ordinary_start() {{
  until is_ready; do
    check_deadline || return 1
    if etcd_lives; then reset_probes; else end_back_off || return 1; fi
    sleep 0.1
  done
}}
await_forced_start() {{
  # 1. Wait for the process.
  while true; do
    check_deadline || return 1
    if etcd_lives; then break; fi
    end_back_off || return 1
    sleep 0.1
  done
  # 2. Take the flag away while the kubelet is stopped.
  sleep 1  # containerd kills a container if the kubelet ends before the request to start it has returned
  kubelet stop && move_manifest {_PARKED} && remove_force || {{ give_up "The flag could not be removed."; return 1; }}
  sleep 0.1
  # 3. Wait until etcd is ready. Nothing restarts it now.
  until is_ready; do
    check_deadline || return 1
    etcd_lives || {{ give_up "etcd has exited after its start with --force-new-cluster."; return 1; }}
    sleep 0.1
  done
}}
"""
"""Shell: the two ways in which `RunPod` waits. Both call `give_up` and fail if etcd does not become ready.

`RunPod.act` sets the variables, and defines `is_ready`, `is_receiving` and `remove_force`.
"""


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
        return f"mv {_HOME} {quote(self.to)}, end etcd with SIGTERM, and systemctl try-restart {self.node}"

    def test(self) -> str:
        return f"{IS_RUNNING}\n[ ! -e {_HOME} ] && [ -f {quote(self.to)} ] && ! etcd_lives"

    def act(self) -> str:
        return f"""{_MOVE}{CLOSE_STALLED}{POD_PROCESSES}
trap '' PIPE  # the connection may be lost, and etcd must still end
signal() {{ pods=$(pod_processes {self.peer_port}); [ -z "$pods" ] || kill -s $1 $pods 2>/dev/null; }}
[ -f {_HOME} ] || etcd_lives && known=yes || known=
move_manifest {quote(self.to)} || return 1
[ -n "$known" ] || return 0
signal TERM
systemctl reset-failed {self.node} 2>/dev/null  # also resets the limit on starts
systemctl try-restart {self.node} || return 1
begun=$SECONDS gone=0 next=TERM
while [ $gone -lt 4 ]; do  # the container runtime may still be finishing a start
  sleep 0.05
  if holds; then gone=$((gone + 1)); continue; fi
  gone=0
  if [ $((SECONDS - begun)) -gt {EXIT_SECONDS} ] || [ -e {_HOME} ]; then
    [ ! -e {_HOME} ] || {{ echo "Something has recreated {_HOME}." >&2; return 1; }}
    echo "etcd is still running {EXIT_SECONDS} s after its manifest was moved to {self.to}:" \\
      "$(grep -lx etcd /proc/[0-9]*/comm 2>/dev/null | tr '\\n' ' ')" >&2
    echo "If it was started outside the pod, kill it by hand. Otherwise check whether its disk responds." >&2
    return 1
  elif [ $next = TERM ] && [ $((SECONDS - begun)) -gt {TERM_SECONDS} ]; then
    echo "etcd is still running {TERM_SECONDS} s after SIGTERM. Sending SIGKILL."
    next=KILL
  fi
  signal $next
  close_stalled
done"""

    @property
    def seconds(self) -> float:
        return EXIT_SECONDS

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

    def describe(self) -> str:
        return f"mv {_PARKED} {_HOME} && systemctl start {self.node}"

    def test(self) -> str:
        # A forced start, for which `act` sets $forced, leaves the kubelet stopped.
        has_kubelet = f'{{ [ -n "$forced" ] || systemctl is-active -q {self.node}; }}'
        runs = f"{SERVES}{IS_RUNNING}{FORCE_SHELL}\n[ -f {_HOME} ] && etcd_lives && ! forced_by_us && {has_kubelet}"
        return f"{runs} && serves" if self.serves else runs

    def act(self) -> str:
        is_ready = "etcd_lives && await_port && serves" if self.serves else "etcd_lives"
        return f"""{_MOVE}{WATCH_LOG}{NAMES}{_AWAIT_PORT}{_START}{self.define_is_receiving()}
is_ready() {{ {is_ready}; }}
remove_force() {{
{self._unforce.act()}
}}
kubelet_unit={self.node} patience={int(self.patience)}
trap '' PIPE HUP  # the connection may be lost, and --force-new-cluster must still be removed
! forced_by_us || forced=yes
trap 'give_up "The start was interrupted."; exit 1' INT TERM
move_manifest {_HOME} || return 1
kubelet start || {{ give_up "$kubelet_unit does not start. Run: journalctl -u $kubelet_unit"; return 1; }}
begun=$SECONDS restarted=$SECONDS interval={RETRY_SECONDS}
{self.exit_if_stalled()}
if [ -n "$forced" ]; then await_forced_start; else await_ordinary_start; fi || return 1
move_manifest {_HOME}"""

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

    @property
    def _interval(self) -> int:
        return max(1, self.tolerated * 3 // 4)

    def describe(self) -> str:
        return (
            f"{self.change.describe()}, with systemctl try-restart {self.node} every {self._interval} s until it ends"
        )

    def do(self, remote: Remote) -> bool:
        self.change.request(HostClient(remote, self._protect))
        return True

    def _protect(self, script: str) -> str:
        return f"""trap '' PIPE HUP  # etcd continues even if the connection is lost
block_etcd() (
{script}
)
reset_probe() {{  # ends when its input is closed
  while read -rt {self._interval} _; [ $? -gt 128 ]; do
    echo "etcd is still busy. Restarting {self.node}, so that no probe kills it."
    systemctl reset-failed {self.node} 2>/dev/null
    systemctl try-restart {self.node}
  done
}}
exec {{busy}}> >(reset_probe >&2)
block_etcd; result=$?
exec {{busy}}>&-
exit $result"""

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

    def describe(self) -> str:
        sign, path = "+" if self.present else "-", KUBEADM.manifest
        return "\n".join([f"--- {path}", f"+++ {path}", f"{sign}{FORCE_MARK}", f"{sign}{FORCE_ITEM}"])

    def act(self) -> str:
        guard, text = "", f"sed '{UNFORCE_SED}' \"$path\""
        if self.present:
            guard = f"""[ "$(sha256sum < "$path")" = "{self.sha256}  -" ] || {{
  echo "$path has changed since it was read: it is being edited outside Requorum" >&2; return 1; }}
"""
            added = f"printf '%s\\n' {' '.join(map(quote, self.lines))}"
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
