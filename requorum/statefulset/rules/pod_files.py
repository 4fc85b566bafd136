"""Judge a member's certificates and clock, and data that only its running etcd still has."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import datetime, timedelta

from requorum.common.consent import Consent, LossKind
from requorum.common.decisions import Decisions
from requorum.common.problems import Evidence, Problem
from requorum.etcd.tls.certificates import NOT_YET_VALID
from requorum.etcd.tls.clocks import MAX_CLOCK_SKEW_SECONDS, Clock, ClockOffset
from requorum.statefulset.facts.certificates import PodCertificates
from requorum.statefulset.facts.survey import Survey
from requorum.statefulset.facts.volume import Volume

_RENEW = (
    "Renew it in the Secret or volume that the pod mounts, and rerun. "
    "etcd reads a new certificate by itself, but a new CA only when it starts."
)
_SAVE_OPEN_DATABASE = (
    "Do not delete or restart the pod. etcd cannot send a snapshot of a deleted file, so stop the clients, and copy "
    "the database from /proc/PID/fd of its process. Once `requorum inspect FILE` shows that the copy is intact, "
    "recover with `--restore FILE --accept-loss`."
)
_REMEDIES = {
    NOT_YET_VALID: "Correct the clock of the pod's node, or wait until then.",
    "clock-skew": "Correct the clock of the pod's node, unless the control node's is the wrong one. Then rerun.",
}


def check_certificates(member: str, certificates: PodCertificates, days: int = 0) -> list[Problem]:
    """Return a problem for each certificate that is not valid now or expires within `days`, or for a wrong clock."""

    def find_problems(now: datetime) -> list[Problem]:
        problems = certificates.read.check_dates(now, host=member)
        return problems + certificates.read.expiring(now, now + timedelta(days=days), host=member)

    # By a wrong clock, a good certificate looks expired. The clock is then named instead of the certificate.
    clock = Clock(member, certificates.time, certificates.clock_offset)
    problems = clock.judge_both_ways(find_problems) if days else clock.judge(find_problems)
    return [replace(problem, remedy=_REMEDIES.get(problem.code, _RENEW)) for problem in problems]


def explain_deleted_database(member: str) -> Problem:
    summary = "The database that its etcd has open was deleted. The member loses its data at its next restart."
    remedy = f"If the other members are healthy, recover with `--replace {member}`. Otherwise:\n{_SAVE_OPEN_DATABASE}"
    return Problem("data-dir-deleted", member, summary, remedy, evidence=Evidence.MISSING_DATA)


def check_no_open_data(survey: Survey, volumes: Mapping[str, Volume], decisions: Decisions) -> Iterator[Problem]:
    """Yield the members that still run on deleted files, and are ahead of every volume. A stop would lose that data."""
    if Consent(decisions).allows(LossKind.OPEN_FILES):
        return
    # An empty store has revision 1, so a process at that revision has nothing to lose.
    newest = max([1, *(volume.highest_revision for volume in volumes.values())])
    for name, volume in volumes.items():
        status = survey.replicas[name].status
        if volume.has_writes:  # Its files are in place, and outlast a stop.
            continue
        if status and status.revision > newest:
            summary = (
                f"Its volume has no data, but its etcd still runs with revision {status.revision}, which no volume has."
            )
            yield Problem("data-dir-deleted", name, summary, _SAVE_OPEN_DATABASE, evidence=Evidence.MISSING_DATA)


def check_clocks(offsets: Mapping[str, ClockOffset]) -> list[Problem]:
    """Return a problem if two clocks are certain to differ by more than those of hosts may."""
    # The control node's clock may be wrong, so the nodes are compared with each other.
    if not offsets:
        return []
    # Reading a clock takes time, so each offset is a range. Only the gap between two ranges is certain.
    ahead = max(offsets, key=lambda name: offsets[name].least)
    behind = min(offsets, key=lambda name: offsets[name].most)
    skew = offsets[ahead].relative_to(offsets[behind]).least
    if skew <= MAX_CLOCK_SKEW_SECONDS:
        return []
    summary = f"Its clock is at least {int(skew)} s ahead of that of {behind}."
    return [Problem("clock-skew", ahead, summary, "Synchronize the clocks of the two pods' nodes, and rerun.")]
