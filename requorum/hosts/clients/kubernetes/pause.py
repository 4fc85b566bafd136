"""Stop the controller manager while deleted objects are written back.

Its garbage collector remembers the UIDs of deleted owners until its process ends, and deletes their dependents without
asking the API again. It also deletes an object that is written before its owner. No order of writing avoids both.

The parked manifest is the only record of a pause. An undelete or an ordinary recovery that finds it starts the pod again.
"""

from functools import partial

from requorum.audit.journal.records import ChangeValues
from requorum.common.problems import Problem
from requorum.etcd.storage.key_order import prefix_end
from requorum.hosts.changes.etcd_client import HostClient
from requorum.hosts.clients.kubernetes.changes import ReleaseLeases, RestoreManifests, StartComponents, StopComponents
from requorum.hosts.clients.kubernetes.facts import (
    API,
    MANAGER,
    ControlPlaneHost,
    control_plane_of,
)
from requorum.hosts.clients.kubernetes.fixture import ControlPlane
from requorum.hosts.clients.kubernetes.operations import GRACE_SECONDS
from requorum.hosts.diagnosis.control_plane import restart_command
from requorum.hosts.recovery.run import Run
from requorum.run.change import Change
from requorum.run.undelete.pause import Pause

_LEADER_SECONDS = 90
_RISK = (
    "Kubernetes' garbage collector may delete the objects again, and an operator may replace a Secret before it is back. "
    "{reason}\nTo avoid that, {remedy}. Or else stop your operators, and first restart the controller manager on every "
    f"control plane host:\n  {restart_command(MANAGER)}"
)
_LIST_HOSTS = "list every kubeadm control plane host under `masters` in the inventory"


def stop_managers(pause: Pause) -> list[Change]:
    """Return the changes that stop every controller manager. One that is left would become the leader."""
    return [StopComponents(host, (MANAGER,), GRACE_SECONDS) for host in pause.hosts]


def restore_manifests(pause: Pause) -> list[Change]:
    return [RestoreManifests(host, (MANAGER,)) for host in pause.hosts]


def start_managers(pause: Pause, run: Run) -> list[Change]:
    """Return the changes that start them, and spare them the wait for the old leader's lease."""
    changes = [*restore_manifests(pause), *(StartComponents(host, (MANAGER,)) for host in pause.hosts)]
    for host in pause.hosts:
        if not (state := control_plane_of(run.all_reached[host])).missing:
            changes.append(ReleaseLeases(host, (MANAGER,), state.config.address, state.config.port))
    return changes


def wait_for_leader(pause: Pause, run: Run) -> list[Problem] | None:
    """Return a problem unless a controller manager leads again in time; None if no API server can be asked."""
    usable = [host for host in pause.hosts if API in control_plane_of(run.all_reached[host]).running]
    verifier = ControlPlane(run).verifier(usable)
    return verifier.repeat(partial(verifier.check_leaders, (MANAGER,)), _LEADER_SECONDS) if verifier.hosts else None


def plan_pause(run: Run, member: str, *, is_needed: bool) -> Pause:
    """Decide where to stop the controller manager. An approved plan decides whether to. Raises RemoteError."""
    down = {name for name, facts in run.reached.items() if facts.advisor.is_run_by_kubelet and not facts.api.is_healthy}
    states = {}
    for name, facts in run.all_reached.items():
        state = ControlPlaneHost.of(facts)
        if state is None or not state.in_use or MANAGER not in state.components:
            continue
        if API in state.pending_restarts:
            continue  # This host waits for its member to rejoin, and stays as it is.
        if name in down and MANAGER not in state.pending_restarts:
            continue  # Restarting the kubelet would start a member that is down, perhaps without its data.
        states[name] = state
    is_pending = any(MANAGER in state.pending_restarts for state in states.values())
    is_approved = any(map(_stops_manager, run.approved_changes))
    if states and (is_pending or (is_approved if run.approved_plan else is_needed)):
        return Pause(tuple(states), is_pending, _describe_others(run, member, states) if is_needed else "")
    if not is_needed:
        return Pause()
    if states:
        reason = "The approved plan does not stop the controller manager."
        return Pause(risk=_RISK.format(reason=reason, remedy="make a new plan"))
    reason = "Requorum has found no controller manager that it can stop."
    return Pause(risk=_RISK.format(reason=reason, remedy=_LIST_HOSTS))


def _stops_manager(change: ChangeValues) -> bool:
    return change.kind == StopComponents.__name__ and MANAGER in change.values.get("components", "").split()


def _describe_others(run: Run, member: str, states: dict[str, ControlPlaneHost]) -> str:
    """Return the risk if there may be a controller manager that is not stopped."""
    candidates = [*run.inventory.master_names, *(run.survey if states.keys() & run.survey.keys() else ())]
    if unreachable := [name for name in dict.fromkeys(candidates) if name not in run.all_reached]:
        reason = f"The controller manager cannot be stopped on an unreachable host: {', '.join(unreachable)}."
        return _RISK.format(reason=reason, remedy="make every control plane host reachable")
    if copies := [f"{name}:{path}" for name, state in states.items() for path in state.copies]:
        reason = f"The kubelet also runs the pod in {', '.join(copies)}."
        return _RISK.format(reason=reason, remedy="move that file out of the kubelet's directory")
    prefix = f"{next(iter(states.values())).config.prefix}/masterleases/".encode()
    servers = len(HostClient(run.remotes[member]).read_range(prefix, prefix_end(prefix), values=False))
    if servers > len(states):
        reason = (
            f"The cluster has {servers} API servers, but the controller manager was found beside only {len(states)}."
        )
        return _RISK.format(reason=reason, remedy=_LIST_HOSTS)
    return ""
