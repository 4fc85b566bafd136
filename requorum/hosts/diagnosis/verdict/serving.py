"""Apply `run.force_guard` to a plan for hosts, whichever rule has led to its forced start."""

from collections.abc import Sequence
from dataclasses import replace

from requorum.common.consent import Consent
from requorum.common.wording import lines
from requorum.hosts.diagnosis.assessment.origins import is_blank
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis, unproven
from requorum.hosts.facts.host import HostFacts
from requorum.run.force_guard import ServingMember, check_force_requested
from requorum.run.verdict import Verdict

_WITHOUT_BUMP = (
    "To keep it running instead, set `etcd.bump_revision: false` in the inventory, "
    "and restart every client that watches etcd."
)


def spare_serving_cluster(diagnosis: HostDiagnosis, reached: Sequence[HostFacts], consent: Consent) -> HostDiagnosis:
    """Return a refusal in place of a forced start, if the cluster takes writes and no flag asks for the force."""
    if diagnosis.verdict is not Verdict.LOST:
        return diagnosis
    serving = []
    for facts in reached:
        if facts.name == diagnosis.survivor and facts.own_marker and facts.own_marker.forces:
            return diagnosis  # The operator has confirmed this forced start, and the run only resumes it.
        if facts.api.is_healthy:
            serving.append(ServingMember(facts.name, facts.api.status, is_blank=is_blank(facts)))

    reason = ""
    alternative = ""
    if diagnosis.rejoined:
        reason = lines(
            f"{', '.join(diagnosis.rejoined)} voted without data, and elected a leader that may have lagged.",
            "Clients can then miss events until the revision is bumped, which takes a forced start.",
        )
        alternative = _WITHOUT_BUMP
    problems = check_force_requested(serving, diagnosis.survivor, consent, reason=reason, alternative=alternative)
    if not problems:
        return diagnosis
    refusal = unproven((), [*problems, *diagnosis.problems])
    return replace(refusal, meaning="The cluster takes writes, but a forced start is advised.")
