"""The components of a control plane, their manifests, and how to find their processes."""

from __future__ import annotations

from requorum.facts.containers.pod_profile import KUBEADM

API = "kube-apiserver"
MANAGER = "kube-controller-manager"
CONTROLLERS = (MANAGER, "kube-scheduler")
"""The components that elect a leader. Each has a lease of the same name."""
COMPONENTS = (API, *CONTROLLERS)

KUBELET = KUBEADM.node_units[0]
KUBECONFIG = "/etc/kubernetes/admin.conf"
"""The administrator's credentials, with which Requorum queries each API server on its own host."""


def manifest_path(component: str) -> str:
    """Return the path of a component's manifest while its pod is meant to run."""
    return f"{KUBEADM.directory}/{component}.yaml"


def parked_path(component: str) -> str:
    """Return the path of a component's manifest while Requorum has stopped its pod."""
    return f"{KUBEADM.parked_directory}/{component}.yaml"


def restart_command(component: str) -> str:
    """Return a command that restarts a component by hand: the kubelet replaces the process."""
    return f"pkill -f '^[^ ]*{component} '"


def log_command(component: str) -> str:
    """Return a command that shows a component's log without the API."""
    return f"tail /var/log/pods/kube-system_{component}-*/*/*.log"


PIDS = r"""
pids_of() {  # prints the processes of the components $@. Those of hosted control planes are in other network namespaces.
  local name at program
  for name; do
    for at in $(grep -lsxF "${name:0:15}" /proc/[0-9]*/comm); do
      at=${at%/comm}
      { read -r -d '' program < "$at/cmdline"; } 2>/dev/null || continue
      [[ ${program##*/} != "$name" || ! $at/ns/net -ef /proc/self/ns/net ]] || echo "${at#/proc/}"
    done
  done
}
"""
"""Shell: `pids_of COMPONENT...` prints the IDs of the components' processes."""
