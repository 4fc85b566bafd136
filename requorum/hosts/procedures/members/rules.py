"""Decide whether a change of the members is planned work.

Invariant: a member is retired only while nothing else is wrong, and after every new member has become a voter.
"""

from collections.abc import Collection, Mapping

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.hosts.diagnosis.unfinished_repairs import has_written_data
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.run.verdict import Verdict


def find_other_work(diagnosis: HostDiagnosis, retiring: Collection[str], reached: Mapping[str, HostFacts]) -> str:
    """Return what has to come before a planned change, in a sentence; empty if nothing does."""
    if diagnosis.down or diagnosis.verdict not in (Verdict.HEALTHY, Verdict.UNFINISHED, Verdict.DEGRADED):
        return "The survey has found no healthy quorum."
    # Each removal would leave the remaining members with less to spare. A learner does not vote.
    removes_voter = any(not member.is_learner for member in diagnosis.removals)
    if diagnosis.verdict is Verdict.DEGRADED or diagnosis.to_start or removes_voter:
        return "Not every member is healthy."
    if set(retiring) & set(diagnosis.joiners):
        return "A member that is to leave has not finished joining."
    if diagnosis.repairs:
        return "The cluster needs a repair first."  # That includes every alarm.
    # Such a host may be meant to take a retired member's place. And a retired host can be fenced only if it is reached.
    absent = [name for name in diagnosis.missing if name not in retiring or name not in reached]
    if absent:
        return f"These hosts have no member, and are unreachable or cannot join: {', '.join(absent)}."
    if any(facts.forced or facts.forced_by for facts in reached.values()):
        return "A recovery with a forced start is not complete."
    return ""


def is_growth(diagnosis: HostDiagnosis, reached: Mapping[str, HostFacts]) -> bool:
    """Return whether hosts join, and nothing shows that any of them has been a member."""
    if not diagnosis.joiners or diagnosis.removals:
        return False
    for name in diagnosis.joiners:
        if name not in diagnosis.others:
            return False  # It is in the member list already.
        if reached[name].fenced or has_written_data(reached[name]):
            return False  # A recovery has left it out, or its data has to be accounted for.
    return True


def refuse_retirement(reason: str) -> Problem:
    remedy = lines("Make the cluster healthy first, without `--retire`:", command(invocation.plain("recovery")))
    return Problem("retire-not-healthy", "", f"No member can be retired now. {reason}", remedy)


def check_some_host_stays(hosts: Collection[str], retiring: Collection[str]) -> list[Problem]:
    if set(hosts) - set(retiring):
        return []
    summary = "`--retire` names every host, so no member would be left."
    return [Problem("retire-every-host", "", summary, "Add the new hosts to the inventory, or retire fewer hosts.")]
