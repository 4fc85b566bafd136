"""Check how etcd is run on each host. What is specific to one runtime comes from `HostFacts.advisor`."""

from __future__ import annotations

from collections.abc import Sequence

from requorum.common.problems import Problem
from requorum.etcd.api.responses import Member
from requorum.hosts.facts.host import HostFacts


def runtime_conflicts(reached: Sequence[HostFacts], declared: str) -> list[Problem]:
    """Return the problems of hosts whose runtime is not the `declared` one, is not the only one, or hides the data."""
    problems = []
    for facts in reached:
        runtime, name, evidence = facts.unit.runtime, facts.advisor.name, facts.advisor.evidence(facts)
        if runtime.manifest_missing:
            # A host without data can only rejoin, and `check_host` reports this before it does.
            if facts.has_data and not facts.processes:
                problems += facts.advisor.obstacles(facts)
            continue
        problems += facts.advisor.volume_problems(facts)
        if declared not in ("auto", name):
            problems.append(
                Problem(
                    "runtime-mismatch",
                    facts.name,
                    f"The inventory sets etcd.runtime to {declared}, but etcd runs as a {name}: {evidence}.",
                    "Set `runtime: auto` in the inventory, or fix what makes the host look like another runtime.",
                )
            )
        problems += [
            Problem(
                "runtime-duplicate",
                facts.name,
                f"etcd runs as a {name} ({evidence}), but {other} is also active or enabled.",
                f"A host must have only one etcd. Remove the one that does not run your cluster. If that is {other}, run:\n"
                f"  systemctl disable --now {other} && systemctl mask {other}",
            )
            for other in runtime.other_units
        ]
    return problems + duplicate_manifests(reached)


def duplicate_manifests(reached: Sequence[HostFacts]) -> list[Problem]:
    """Return the problems of hosts that define etcd twice, so that it could be neither stopped nor started."""
    return [problem for facts in reached for problem in facts.advisor.duplicates(facts)]


def initial_cluster_tasks(facts: HostFacts, members: Sequence[Member]) -> list[str]:
    """Return what the operator should correct in the `initial-cluster` settings of a running kubeadm pod.

    A list that lacks members is normal, because kubeadm writes it once. With the state `existing` it is also harmless.
    """
    conf, urls = facts.conf, {url for member in members for url in member.peer_urls}
    faults = [f"lists {name}, which is not a member" for name, url in conf.initial_cluster if url not in urls]
    if conf.get("initial-cluster-state") != "existing":
        faults.append("makes etcd bootstrap an empty cluster if it ever starts without its data")
    if not faults:
        return []
    listed = ",".join(f"{member.name}={url}" for member in members for url in member.peer_urls)
    return [
        f"{facts.name}: {conf.path} {' and '.join(faults)}. It was not edited, because that restarts a healthy member. "
        f"At a quiet time, set {conf.spell('initial-cluster')}={listed} and "
        f"{conf.spell('initial-cluster-state')}=existing there."
    ]


def pending_probes(reached: Sequence[HostFacts]) -> list[str]:
    return [
        f"{facts.name}: etcd's liveness probe has yet to be restored." for facts in reached if facts.unit.probe_removed
    ]


def needs_restart_on_abort(facts: HostFacts) -> bool:
    """Return whether an abort must stop this pod to restore the probe that a quorum recovery removed, and then start it."""
    marker = facts.marker
    was_running = marker is not None and marker.forces and marker.found is not None and marker.found.starts
    return was_running and not facts.api.is_healthy and facts.unit.probe_removed and facts.unit.runtime.runs_at_boot
