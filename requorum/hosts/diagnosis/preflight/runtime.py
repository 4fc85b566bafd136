"""Check how etcd is run on each host. What is specific to one runtime comes from `HostFacts.advisor`."""

from collections.abc import Sequence

from requorum.common.problems import Problem
from requorum.common.wording import lines
from requorum.etcd.api.responses import Member
from requorum.hosts.diagnosis.advice import advise_edit, format_member_list
from requorum.hosts.diagnosis.hazards.other_process import describe_held_ports, other_processes
from requorum.hosts.facts.host import HostFacts


def runtime_conflicts(reached: Sequence[HostFacts], declared: str) -> list[Problem]:
    """Return the problems of hosts whose runtime is not the `declared` one, is not the only one, or hides the data."""
    problems = []
    for facts in reached:
        problems += _check_runtime(facts, declared)
    return problems + duplicate_manifests(reached)


def _check_runtime(facts: HostFacts, declared: str) -> list[Problem]:
    if facts.unit.runtime.manifest_missing:
        # Without its manifest, the host looks like another runtime, so the checks below would mislead.
        if not facts.has_data:
            return []  # It can only rejoin, and `check_host` reports the manifest before it does.
        if facts.processes:
            # The pod may run from a manifest with another name, which is no reason to refuse a healthy cluster.
            # `check_host` reports the manifest if this host has to be changed.
            return []
        return list(facts.advisor.obstacles(facts))
    name = facts.advisor.name
    evidence = facts.advisor.evidence(facts)
    problems = list(facts.advisor.volume_problems(facts))
    if declared not in ("auto", name):
        summary = f"The inventory sets etcd.runtime to {declared}, but etcd runs as a {name}: {evidence}."
        remedy = "Set `runtime: auto` in the inventory, or fix what makes the host look like another runtime."
        problems.append(Problem("runtime-mismatch", facts.name, summary, remedy))
    # A fence holds only one runtime, so another unit could start etcd in the middle of a recovery.
    for other in facts.unit.runtime.other_units:
        rivals = [process for process in other_processes(facts) if process.unit == other]
        state = "runs another etcd" if rivals else "is also active or enabled"
        summary = lines(
            f"The member's runtime is {name} ({evidence}), but {other} {state}.",
            *(describe_held_ports(facts, process) for process in rivals),
        )
        remedy = (
            f"A host must have only one etcd. Remove the one that does not run your cluster. If that is {other}, run:\n"
            f"  systemctl disable --now {other}"
        )
        problems.append(Problem("runtime-duplicate", facts.name, summary, remedy))
    return problems


def duplicate_manifests(reached: Sequence[HostFacts]) -> list[Problem]:
    """Return the problems of hosts that define etcd twice, so that it could be neither stopped nor started."""
    problems: list[Problem] = []
    for facts in reached:
        problems += facts.advisor.duplicates(facts)
    return problems


def initial_cluster_tasks(facts: HostFacts, members: Sequence[Member]) -> list[str]:
    """Return what the operator should correct in the `initial-cluster` settings of a running kubeadm pod.

    A list that lacks members is normal, because kubeadm writes it once. With the state `existing` it is also harmless.
    """
    conf = facts.conf
    urls = {url for member in members for url in member.peer_urls}
    faults = [f"lists {name}, which is not a member" for name, url in conf.initial_cluster if url not in urls]
    if conf.get("initial-cluster-state") != "existing":
        faults.append("makes etcd bootstrap an empty cluster if it ever starts without its data")
    if not faults:
        return []
    edit = {"initial-cluster": format_member_list(members), "initial-cluster-state": "existing"}
    needed = {setting: value for setting, value in edit.items() if conf.get(setting) != value}
    # The facts may be from before the run has put the manifest back.
    advice = advise_edit(facts, needed, needs_restart=False, place=facts.unit.runtime.active_manifest)
    return [f"{facts.name}: etcd's manifest {' and '.join(faults)}. Correct that at a quiet time. {advice}"]


def pending_probes(reached: Sequence[HostFacts]) -> list[str]:
    return [
        f"{facts.name}: etcd's liveness probe has yet to be restored." for facts in reached if facts.unit.probe_removed
    ]


def needs_restart_on_abort(facts: HostFacts) -> bool:
    """Return whether an abort must stop this pod to restore the probe that a quorum recovery removed, and then start it."""
    if not facts.unit.probe_removed:
        return False
    marker = facts.marker
    if marker is None or not marker.forces:
        return False  # No quorum recovery has removed the probe.
    if marker.found is None or not marker.found.starts:
        return False  # An abort starts only an etcd that was running on its data before the recovery.
    if facts.api.is_healthy:
        return False  # Stopping a member that serves could cost the cluster its quorum.
    # If the manifest is out of the kubelet's directory, the pod is stopped already.
    return facts.unit.runtime.runs_at_boot
