"""Explain why a member is down.

Invariant: a member is replaced only for a fault in its data or its membership. A cause outside etcd comes first, because
a new member would meet it too.
"""

from requorum.common import invocation
from requorum.common.problems import Evidence, Problem
from requorum.common.text import plural, size
from requorum.common.wording import command, lines
from requorum.etcd.alarms import CORRUPT, NOSPACE
from requorum.etcd.api.member_names import member_name
from requorum.etcd.api.responses import MemberList
from requorum.inventory.statefulset import Target
from requorum.remote.probes.disk import Room
from requorum.remote.probes.space import SEGMENT
from requorum.statefulset.facts.objects import PULL_FAILURES, REVISION_LABEL, Claim, Pod
from requorum.statefulset.facts.survey import Replica, Survey
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.login import explain_obstacle
from requorum.statefulset.rules.probes import (
    find_logged_alarm,
    is_killed_by_probe,
    list_killing_probes,
    was_killed_without_leader,
)

MOUNT_OBSTACLES = ("node-unreachable", "claim-pending", "volume-not-mounted")
"""The problems for which a member can be declared lost."""
LASTING = (
    "image-pull-failed",
    "pod-out-of-memory",
    "claim-being-deleted",
    "node-unreachable",
    "data-not-read",
    "volume-full",
    "programs-missing",
)
"""The problems that a short wait does not resolve."""


def find_pod_cause(survey: Survey, replica: Replica) -> Problem | None:
    """Return what keeps Kubernetes from running a member's container, whatever its data is."""
    pod = replica.pod
    if pod and replica.node_error:
        reason = replica.node_error.rpartition(": ")[2]  # What precedes it only names kubelet's address.
        summary = f"Its node {pod.node} is unreachable ({reason})."
        remedy = "Bring the node back. Do not force the deletion of the pod, because its etcd may still be running."
        return Problem("node-unreachable", replica.name, summary, remedy, evidence=Evidence.UNREACHABLE_HOST)
    claim_cause = _find_claim_cause(survey.target, replica)
    if claim_cause:
        return claim_cause
    # The operator may have corrected the template since. The old pod's failure must not block the new one.
    if pod is None or needs_new_pod(survey, replica):
        return None

    holdup = pod.holdup
    describe = survey.target.command("describe", "pod", pod.name)
    if holdup.reason in PULL_FAILURES:
        summary = f"An image of its pod cannot be pulled. {holdup}."
        remedy = "Correct the image or its pull secret in the StatefulSet, and rerun."
        return Problem("image-pull-failed", replica.name, summary, remedy)
    lack_of_memory = _find_lack_of_memory(pod)
    if lack_of_memory and not pod.is_running:
        return lack_of_memory
    if pod.is_stuck:
        summary = lines(f"Its pod has not started. {holdup}.", _quote_warning(replica, pod))
        return not_mounted(replica.name, summary, lines("This shows its events:", describe))
    if pod.is_running:
        return None
    # A container that has exited may have done so because of its data, unless the kubelet cannot even create it now.
    if not pod.last_exit or holdup.reason.startswith("CreateContainer"):
        state = str(holdup) or f"The pod is {pod.phase}, and the cause is not known"
        summary = lines(f"The container of etcd has not started. {state}.", _quote_warning(replica, pod))
        remedy = lines("Correct what keeps it from starting. This shows its containers and events:", describe)
        return Problem("pod-not-started", replica.name, summary, remedy)
    return None


def _quote_warning(replica: Replica, pod: Pod) -> str:
    if not replica.warning or pod.holdup.message:
        return ""  # The pod's status has the same message.
    return lines("Its last warning event is:", command(replica.warning))


def _find_lack_of_memory(pod: Pod) -> Problem | None:
    if pod.last_exit.get("reason") != "OOMKilled":
        return None
    limit = pod.container.get("resources", {}).get("limits", {}).get("memory", "not set")
    summary = f"Its container was last OOMKilled. Its memory limit is {limit}."
    return Problem("pod-out-of-memory", pod.name, summary, "Give etcd more memory in the StatefulSet, and rerun.")


def _find_claim_cause(target: Target, replica: Replica) -> Problem | None:
    for name, claim in replica.claims.items():
        if claim and claim.is_terminating:
            return claim_being_deleted(replica.name, claim)
        phase = claim.phase if claim else "missing"
        # Without a pod, the claim is created and bound once the member starts.
        if phase == "Lost" or (replica.pod and phase != "Bound"):
            remedy = lines(
                "Give the claim a volume, and rerun. For details, run:", target.command("describe", "pvc", name)
            )
            summary = f"Its claim {name} is {phase}."
            return Problem("claim-pending", replica.name, summary, remedy, evidence=Evidence.MISSING_DATA)
    return None


def claim_being_deleted(name: str, claim: Claim) -> Problem:
    summary = f"Its claim {claim.name} has been deleted, and exists only for as long as its pod does."
    remedy = (
        f"Do not delete the pod yet. Have an administrator set the reclaim policy of the volume "
        f"{claim.spec.get('volumeName', '')} to Retain. "
        "Only then delete the pod, and have that volume bound to a new claim of the same name. "
        "Do this for one member at a time."
    )
    return Problem("claim-being-deleted", name, summary, remedy)


def not_mounted(name: str, summary: str, remedy: str) -> Problem:
    return Problem("volume-not-mounted", name, summary, remedy, evidence=Evidence.UNREACHABLE_HOST)


def needs_new_pod(survey: Survey, replica: Replica) -> bool:
    """Return whether a member's pod is absent or out of date, so that its failures say nothing about the next one."""
    pod = replica.pod
    if pod is None:
        return True
    # Requorum has stopped this pod by giving it an image that does not exist.
    if pod.is_parked:
        return True
    # The kubelet starts no container of such a pod again.
    if pod.is_terminating or pod.has_ended:
        return True
    # A newer template may correct what keeps etcd from starting, such as its memory limit. An etcd that answers has started.
    is_outdated = pod.labels.get(REVISION_LABEL) != survey.workload.revision
    return is_outdated and replica.status is None


def find_full_volume(replica: Replica, room: Room | None) -> Problem | None:
    """Return a problem if etcd has failed for lack of space, unless that space is known to be there now."""
    if not replica.log.is_out_of_space:
        return None
    # The log still has the error after the claim was enlarged. etcd needs room for one more file of its WAL.
    if room and room.has_space_for(SEGMENT):
        return None
    summary = "etcd logs that no space is left on its volume."
    if room:
        summary += f" It has {size(room.free)} free."
    remedy = f"Enlarge the claim {', '.join(replica.claims)}, and rerun. Do not delete any of etcd's files."
    return Problem("volume-full", replica.name, summary, remedy)


def find_data_fault(replica: Replica, volume: Volume, cluster: MemberList, *, has_writes: bool) -> str:
    """Return why a member cannot take part with its data, as a sentence; empty if it can.

    `has_writes` says whether clients have written to the cluster.
    """
    # An emptied member has forgotten its votes, and could elect one that is behind. A volume without writes is intact
    # only if the cluster has none either, and if the volume still has the WAL with its member's ID.
    if not volume.has_writes and (has_writes or not volume.member_id):
        return "Its volume has no data."
    if volume.damage:
        return volume.damage[0]
    if volume.cluster_id != cluster.cluster_id:
        return f"Its data belongs to cluster {volume.cluster_id:x}, and not to {cluster.cluster_id:x}."
    listed = next((member for member in cluster.members if member.id == volume.member_id), None)
    if listed is None:
        return f"Its member {volume.member_id:x} has been removed from the cluster."
    # A copy of another pod's volume would run under that pod's member ID.
    if not replica.is_listed_as(listed):
        return f"Its data belongs to the member {member_name(listed)}."
    if listed.is_learner:
        return "It is a learner that was never promoted."
    # etcd can fail on data in which Requorum's readers find no damage.
    if replica.log.crash:
        return f"etcd exits because of its data: {replica.log.crash}"
    return volume.leftover


def explain_failure(survey: Survey, replica: Replica) -> Problem:
    """Return what is known about a member that does not serve, although no fault was found in its data."""
    pod = replica.pod
    if pod is None or pod.is_parked:
        summary = "Requorum has stopped it." if pod or replica.holder else "Its pod does not exist."
        return Problem("member-stopped", replica.name, summary, advise_plan())
    if replica.obstacle:
        return explain_obstacle(survey.target, replica.name, replica.obstacle, replica.error)
    # How the last container ended is no explanation if the present one answers.
    if replica.status is None:
        lack_of_memory = _find_lack_of_memory(pod)
        if lack_of_memory:
            return lack_of_memory
        if is_killed_by_probe(replica):
            return _explain_probe(survey, replica, pod)

    errors = replica.log.errors[-2:] if pod.is_running else replica.log.exit_errors
    quoted = [*map(command, errors), *(cause.describe(errors) for cause in replica.log.causes)]
    task = replica.log.remedy or "Correct what its log names."
    logs = survey.target.command("logs", pod.name, "-c", pod.container["name"])
    remedy = lines(f"{task} The kubelet starts a failed container again within five minutes.", logs)
    if not pod.is_running:
        summary = lines(f"Its container exits with code {pod.last_exit.get('exitCode', 'unknown')}.", *quoted)
        return Problem("member-exits", replica.name, summary, remedy)
    answer = replica.error or "It has no leader."
    summary = lines("Its container runs, but etcd does not serve.", command(answer.splitlines()[-1]), *quoted)
    return Problem("member-not-serving", replica.name, summary, remedy)


def _explain_probe(survey: Survey, replica: Replica, pod: Pod) -> Problem:
    """Name the state of etcd that has failed a probe. The probe itself is blamed only if the log shows no such state."""
    summary = (
        f"Its container was stopped by a signal, and has restarted {plural(pod.restarts, 'time')}. "
        f"The kubelet does that when the {' or '.join(list_killing_probes(pod.container))} probe fails."
    )
    alarm = find_logged_alarm(replica)
    if alarm == NOSPACE:
        cause = "etcd reports itself as unhealthy because of the NOSPACE alarm, which a full quota has raised."
        return Problem("alarm-nospace", replica.name, f"{cause} {summary}", advise_plan())
    if alarm == CORRUPT:
        cause = "etcd reports itself as unhealthy because of the CORRUPT alarm."
        return Problem("alarm-corrupt", replica.name, f"{cause} {summary}", advise_plan())
    # The probe may have stopped an etcd that was waiting, as for the lock on its database.
    summary = lines(summary, *(logged.describe() for logged in replica.log.causes))
    if was_killed_without_leader(replica):
        remedy = lines(
            replica.log.remedy,
            "Check that the members can reach each other, and rerun. For the log of the stopped container, run:",
            survey.target.command("logs", pod.name, "-c", pod.container["name"], "--previous"),
        )
        return Problem("member-not-serving", replica.name, f"etcd had no leader. {summary}", remedy)
    remedy = lines(
        replica.log.remedy,
        "Correct the probe in the StatefulSet, or give it more time, and rerun. The pod's events show why it fails:",
        survey.target.command("describe", "pod", pod.name),
    )
    return Problem("probe-kills-etcd", replica.name, summary, remedy)


def advise_plan() -> str:
    return lines("To see how this would be repaired, run:", command(invocation.command("plan")))
