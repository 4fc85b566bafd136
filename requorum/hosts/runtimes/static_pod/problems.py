"""Problems with the manifest of etcd's static pod, and with the node service that runs it."""

from requorum.common.problems import Problem
from requorum.hosts.diagnosis.preflight.start_failures import lacks_usable_data
from requorum.hosts.diagnosis.wording import etcdctl
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers.manifest import ManifestError
from requorum.hosts.launchers.facts.advisor import ManualStep
from requorum.hosts.launchers.facts.runtime import ASIDE, ASIDE_DIRECTORY, MANIFEST
from requorum.hosts.runtimes.base import format_steps


def manifest_missing(facts: HostFacts) -> Problem:
    """Return the problem that a master's etcd manifest is in none of the known places.

    While its etcd is still running, the manifest must go back to the directory that the node service runs.
    """
    if facts.processes:
        move = f"Move that file (FILE below) back under its usual name:\n  mv FILE {MANIFEST}"
    else:
        move = (
            "Move that file (FILE below) to where Requorum finds it and nothing runs it:\n"
            f"  mkdir -p {ASIDE_DIRECTORY} && mv FILE {ASIDE}"
        )
    return Problem(
        "manifest-missing",
        facts.name,
        f"etcd is a static pod on this master, but its manifest is neither at {MANIFEST} nor at {ASIDE}. "
        "It was moved elsewhere, or this host never had one.",
        "Find the manifest:\n"
        "  grep -rl 'name: master-etcd' /etc/origin /root /home\n"
        f"{move}\n"
        "If there is none, use another master's as FILE, and change the address after --endpoints to this host's. "
        "Otherwise the liveness probe kills this etcd whenever that master is down.\n"
        "Do not unmask or start etcd.service. That would be a second etcd.",
    )


def check_single_manifest(facts: HostFacts, *, node: str, installer: str) -> list[Problem]:
    """Return a problem for each extra manifest, with which the pod could be neither stopped nor started.

    A copy that an operator has set aside is harmless: nothing runs it, and no move touches it while another manifest exists.
    `node` and `installer` are the words for what runs the manifest and for what writes it.
    """
    runtime, profile = facts.unit.runtime, facts.unit.runtime.profile
    problems = [
        Problem(
            "manifest-duplicate",
            facts.name,
            f"{path} is a second etcd manifest. The {node} runs every file in that directory.",
            f"If {path} is a copy of {profile.manifest}, move it out of {profile.directory}. "
            "That can restart etcd, so do it on one host at a time.",
        )
        for path in runtime.strays
    ]
    if runtime.over_fence:
        summary = (
            f"There are two etcd manifests. A recovery moved one to {profile.parked}, "
            f"and the {node} runs {profile.manifest}."
        )
        problems.append(Problem("manifest-over-fence", facts.name, summary, _choose_manifest(facts, node, installer)))
    return problems


def _choose_manifest(facts: HostFacts, node: str, installer: str) -> str:
    """Return which of two manifests to remove. During a recovery, it is the one that the recovery did not move."""
    profile = facts.unit.runtime.profile
    remove_new = (
        f"{installer} has probably recreated {profile.manifest} despite the fence. "
        f"Move that manifest away, and the {node} stops etcd:\n"
        f"  mv {profile.manifest} /root/"
    )
    # After `kubeadm join`, the host runs a member that the recovery has never seen.
    member_id = facts.api.status.member_id if facts.api.is_healthy and facts.api.status else None
    if facts.marker is not None and (member_id is None or member_id in facts.marker.member_ids):
        return f"A {remove_new}"
    return (
        "List the members on the host of another member, with that member's endpoint:\n"
        f"{etcdctl(facts.conf, 'member list')}\n"
        "If this host is listed, remove the recovery's copy:\n"
        f"  mv {profile.parked} /root/\n"
        f"If it is not listed, a {remove_new}"
    )


def check_node_service(facts: HostFacts) -> list[Problem]:
    runtime = facts.unit.runtime
    if runtime.node == "active":
        return []
    summary = f"{runtime.unit} is {runtime.node}. Only this service starts and stops static pods."
    steps = [ManualStep(f"systemctl start {runtime.unit}")]
    if lacks_usable_data(facts) and runtime.runs_at_boot:
        reason = "etcd has no usable data here and could bootstrap an empty cluster, so its manifest is moved first."
        move = f"mkdir -p {ASIDE_DIRECTORY} && mv --backup=numbered -T {runtime.manifest} {ASIDE}"
        steps.insert(0, ManualStep(move, reason))
    return [Problem("node-service-inactive", facts.name, summary, format_steps(steps))]


def check_probe_removable(facts: HostFacts) -> list[Problem]:
    """Return a problem if the liveness probe cannot be removed, which a recovery does once it has stopped etcd."""
    try:
        _ = facts.unit.pod and facts.unit.pod.manifest.without_probe
    except ManifestError as error:
        summary = f"The liveness probe cannot be removed from {facts.unit.runtime.manifest}, {error}."
        remedy = (
            "Correct this in a copy outside the manifest directory, then move the copy over the manifest. "
            "That restarts the pod, so take one host at a time, and do not do it while an etcd that has lost its data "
            "runs on another host."
        )
        return [Problem("probe-not-removable", facts.name, summary, remedy)]
    return []
