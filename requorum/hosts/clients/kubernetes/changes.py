"""Changes on a control plane host: stopping and starting its static pods, and releasing the leases of ended processes."""

from __future__ import annotations

from dataclasses import dataclass

from requorum.common.parsing.urls import without_credentials
from requorum.hosts.changes.base import ClientChange
from requorum.hosts.changes.files import EditFile
from requorum.hosts.clients.kubernetes import api, manifest
from requorum.hosts.clients.kubernetes.facts import KUBELET, PIDS, ControlPlaneHost, manifest_path, parked_path
from requorum.hosts.facts.client_host import Facts, with_clients
from requorum.hosts.launchers.containers.pod_profile import KUBEADM

_ACTIVE, _PARKED = manifest_path("$name"), parked_path("$name")
_SYNC = f"sync {KUBEADM.directory} {KUBEADM.parked_directory}"
_NOTICE_SECONDS = 4
"""How long a kubelet gets to start a pod by itself. It takes about a second, unless the pod is in a back-off."""


def _kubelet(verb: str) -> str:
    return f"{{ systemctl reset-failed {KUBELET} 2>/dev/null; systemctl {verb} {KUBELET}; }}"


@dataclass(frozen=True)
class StopComponents(ClientChange):
    """Park the manifests of control plane components, and end their processes.

    A kubelet that has not reached an API server since its start ignores a removed manifest, and would replace the processes.
    So it is restarted first. That leaves every container running.
    """

    components: tuple[str, ...]
    grace: int = 0
    """Seconds between SIGTERM and SIGKILL. The components have no state on disk, and without etcd they do not end in time."""

    @property
    def seconds(self) -> float:
        return 60 + self.grace

    def describe(self) -> str:
        paths = " ".join(map(manifest_path, self.components))
        ended = f"end {', '.join(self.components)}"
        return f"mv {paths} {KUBEADM.parked_directory}/\nsystemctl try-restart {KUBELET}\n{ended}"

    def test(self) -> str:
        names = " ".join(self.components)
        return f'{PIDS}local name\nfor name in {names}; do [ ! -e {_ACTIVE} ] || return 1; done\n[ -z "$(pids_of {names})" ]'

    def act(self) -> str:
        names = " ".join(self.components)
        return f"""mkdir -p -m 0700 {KUBEADM.parked_directory} || return 1
for name in {names}; do
  [ ! -e {_ACTIVE} ] || mv -fT {_ACTIVE} {_PARKED} || return 1
done
{_SYNC} && {_kubelet("try-restart")} || return 1
found() {{ echo "the processes $(pids_of {names}) are still running"; }}
signal=TERM begun=$SECONDS
while pids=$(pids_of {names}); [ -n "$pids" ]; do
  [ $((SECONDS - begun)) -lt {self.grace} ] || signal=KILL
  [ $((SECONDS - begun)) -lt {self.grace + 20} ] || return 1
  kill -$signal $pids 2>/dev/null
  [ $signal = KILL ] || signal=0  # a second SIGTERM would cut the shutdown short
  sleep 0.05
done"""

    def after(self, facts: Facts) -> Facts:
        state = ControlPlaneHost.of(facts)
        return with_clients(facts, state.stopped(self.components)) if state else facts


@dataclass(frozen=True)
class RestoreManifests(ClientChange):
    components: tuple[str, ...]

    def describe(self) -> str:
        return f"mv {' '.join(map(parked_path, self.components))} {KUBEADM.directory}/"

    def test(self) -> str:
        return " && ".join(f"[ -e {manifest_path(one)} ] && [ ! -e {parked_path(one)} ]" for one in self.components)

    def act(self) -> str:
        return f"""for name in {" ".join(self.components)}; do
  [ -e {_PARKED} ] || continue
  # A manifest that kubeadm or an operator has written in the meantime is the newer one.
  if [ -e {_ACTIVE} ]; then mv -fT {_PARKED} {_PARKED}.replaced; else mv -T {_PARKED} {_ACTIVE}; fi || return 1
done
{_SYNC} || return 1
rmdir {KUBEADM.parked_directory} 2>/dev/null
return 0"""

    def after(self, facts: Facts) -> Facts:
        state = ControlPlaneHost.of(facts)
        return with_clients(facts, state.started(self.components)) if state else facts


@dataclass(frozen=True)
class StartComponents(ClientChange):
    """Make the kubelet start control plane components now, and wait for their processes, but not until they are ready.

    The kubelet is restarted if it does not act by itself. That ends a back-off, which lasts up to five minutes.
    """

    components: tuple[str, ...]

    @property
    def seconds(self) -> float:
        return 90

    def describe(self) -> str:
        return f"systemctl restart {KUBELET}, unless it starts {', '.join(self.components)} at once"

    def test(self) -> str:
        return PIDS + " && ".join(f'[ -n "$(pids_of {one})" ]' for one in self.components)

    def act(self) -> str:
        return f"""found() {{
  for name in {" ".join(self.components)}; do [ -n "$(pids_of $name)" ] || echo "$name has no process, or it ends at once."; done
}}
appears() {{ local end=$((SECONDS + $1)); until holds; do [ $SECONDS -lt $end ] || return 1; sleep 0.2; done; }}
systemctl is-active -q {KUBELET} && appears {_NOTICE_SECONDS} && return
{_kubelet("restart")} && appears 60"""

    def after(self, facts: Facts) -> Facts:
        state = ControlPlaneHost.of(facts)
        return with_clients(facts, state.started(self.components)) if state else facts


@dataclass(frozen=True)
class EditServers(EditFile):
    def describe(self) -> str:
        """Return the new value. A diff would redact it like every other argument."""
        edited = manifest.parse(self.content)
        return without_credentials(f"set {manifest.SERVERS}={','.join(edited.urls if edited else ())} in {self.path}")


@dataclass(frozen=True)
class ReleaseLeases(ClientChange):
    """Release the leader leases of processes that have ended on this host. Their successors would wait 15 s for them.

    A lease is released only if it names this host, and its last renewal is older than both the present process and two
    renewal periods. All those times are from this host's clock. The request fails if the lease has changed since it was read.
    """

    components: tuple[str, ...]
    address: str
    port: int

    def describe(self) -> str:
        return f"release the leases of {', '.join(self.components)}, if an ended process of this host holds them"

    def script(self) -> str:
        return f"{api.client(self.address, self.port)}{PIDS}{_ABANDONED}{super().script()}"

    def test(self) -> str:
        return " && ".join(f"! is_abandoned {one}" for one in self.components)

    def act(self) -> str:
        return f"""for name in {" ".join(self.components)}; do
  ! is_abandoned $name || api PATCH {api.LEASES}/$name -H 'Content-Type: application/merge-patch+json' \\
    -d '{{"metadata":{{"resourceVersion":"'$version'"}},"spec":{{"holderIdentity":""}}}}' >&2 || ! is_abandoned $name || return 1
done"""


_ABANDONED = rf"""
is_abandoned() {{  # sets `version` to the resourceVersion of component $1's lease
  local lease pid stat renewed started
  lease=$(api GET {api.LEASES}/$1) && [[ $lease = *"\"holderIdentity\":\"$(uname -n)_"* ]] || return 1
  [[ $lease =~ \"resourceVersion\":\"([0-9]+) ]] && version=${{BASH_REMATCH[1]}} || return 1
  [[ $lease =~ \"renewTime\":\"([^\"]+) ]] && renewed=$(date -d "${{BASH_REMATCH[1]}}" +%s) || return 1
  pid=$(pids_of $1) && [[ $pid =~ ^[0-9]+$ ]] && read -r -a stat < /proc/$pid/stat || return 1
  started=$(($(sed -n 's/^btime //p' /proc/stat) + stat[21] / $(getconf CLK_TCK 2>/dev/null || echo 100)))
  [ $renewed -lt $started ] && [ $((renewed + 5)) -lt $(date +%s) ]
}}
"""
