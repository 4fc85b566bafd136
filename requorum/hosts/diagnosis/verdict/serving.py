"""Apply `run.force_guard` to a plan for hosts, whichever rule has led to it."""

from collections.abc import Sequence
from dataclasses import replace

from requorum.common.consent import Consent
from requorum.common.wording import lines
from requorum.hosts.diagnosis.assessment.capabilities import HISTORIES, recorded_details
from requorum.hosts.diagnosis.assessment.origins import is_blank
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis, unproven
from requorum.hosts.facts.host import HostFacts
from requorum.run.force_guard import MemberAnswer, check_force_requested
from requorum.run.verdict import Verdict

_WITHOUT_BUMP = (
    "To keep it running instead, set `etcd.bump_revision: false` in the inventory, "
    "and restart every client that watches etcd."
)


def spare_serving_cluster(diagnosis: HostDiagnosis, reached: Sequence[HostFacts], consent: Consent) -> HostDiagnosis:
    """Return a refusal in place of a plan that stops a cluster which takes writes, unless a flag asks for that."""
    forces = diagnosis.verdict is Verdict.LOST
    if not diagnosis.survivor or not (forces or diagnosis.other_cluster):
        return diagnosis
    discarded_earlier = recorded_details(reached, HISTORIES)
    stopped = []
    still_serving = 0
    for facts in reached:
        if facts.name == diagnosis.survivor and facts.own_marker and facts.own_marker.forces:
            return diagnosis  # The operator has confirmed this forced start, and the run only resumes it.
        if not facts.api.is_healthy:
            continue
        if not forces and facts.name not in diagnosis.other_cluster:
            still_serving += 1
        elif facts.name not in discarded_earlier:
            stopped.append(MemberAnswer(facts.name, facts.api.status, is_blank(facts), len(facts.known_members)))

    reason = diagnosis.possible_loss.other_histories or ""
    alternative = "To keep it running instead, remove `survivor` from the inventory." if consent.survivor else ""
    if diagnosis.rejoined:
        reason = lines(
            f"{', '.join(diagnosis.rejoined)} voted without data, and elected a leader that may have lagged.",
            "Clients can then miss events until the revision is bumped, which takes a forced start.",
            reason,
        )
        alternative = _WITHOUT_BUMP
    problems = check_force_requested(
        stopped, diagnosis.survivor, consent, still_serving=still_serving, reason=reason, alternative=alternative
    )
    if not problems:
        return diagnosis
    refusal = unproven((), [*problems, *diagnosis.problems])
    return replace(refusal, meaning="The cluster takes writes, and the plan would stop it.")
