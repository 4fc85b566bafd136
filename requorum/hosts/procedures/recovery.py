"""The recovery: keep one member's data, force a new cluster on it if quorum is lost, and let the others rejoin."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from requorum.audit.report.terms import RECOVERY
from requorum.common.wording import Routine
from requorum.hosts import operations
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures import consequences
from requorum.hosts.procedures.base import Procedure
from requorum.hosts.recovery.joins.emptied import find_hosts_to_learn
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.describe import is_past_no_return
from requorum.run.description import Item
from requorum.run.verdict import Verdict

_CHOSEN_FORCE = (
    "The forced start is your choice: a majority of the members has intact data, so Requorum does not recommend it. "
    "It may not remove the cause of the outage, and the run can then fail after the point of no return."
)


class RecoveryProcedure(Procedure):
    """The procedure of every run that is about no restore."""

    terms = RECOVERY

    def diagnose(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Keep an approved plan's survivor if the diagnosis chose another only for being the leader now."""
        chosen = self.run.reached.get(diagnosis.survivor)
        approved = self.run.approved_survivor
        if chosen is None or not chosen.api.is_healthy:
            return diagnosis
        if chosen.own_marker or chosen.forced_by:
            return diagnosis  # It is the survivor of an earlier run, and not just the leader.
        return replace(diagnosis, survivor=approved) if approved in diagnosis.members else diagnosis

    def applies(self) -> bool:
        """Return True, because there is always a verdict to report."""
        return True

    def consequences(self) -> Iterator[Item]:
        if self.run.current_diagnosis.verdict is Verdict.LOST:
            yield "Survivor", Routine(f"{self.survivor}. A new cluster will be forced from its data.")
        else:
            yield "Survivor", Routine(f"{self.survivor}. Membership changes will go through it.")
        if self.run.current_diagnosis.is_force_chosen:
            yield "Choice", _CHOSEN_FORCE
        yield from consequences.membership_changes(self.run)

    def closing(self, *, has_site_steps: bool) -> Iterator[Item]:
        yield "", _point_of_no_return(self.run, self.run.current_diagnosis, has_site_steps=has_site_steps)

    def remarks(self) -> Iterator[str]:
        for platform in self.run.platforms:
            yield from platform.remarks(self.run)

    def plan_roles(self) -> Mapping[str, Collection[str]]:
        return {"survivor": (self.survivor,)}


def _point_of_no_return(run: Run, diagnosis: HostDiagnosis, *, has_site_steps: bool) -> str:
    survivor = run.reached.get(diagnosis.survivor)
    if is_past_no_return(survivor):
        return "The point of no return has passed: the member list has changed. This recovery cannot be rolled back."
    serving = survivor if survivor and survivor.api.is_healthy else None
    if diagnosis.verdict is Verdict.LOST:
        what = "forcing the new cluster"
    elif diagnosis.removals:
        what = "removing the first member"
    elif serving and operations.membership.update_peer_urls(serving):
        what = f"correcting the peer URL of {diagnosis.survivor} in the member list"
    elif serving and operations.membership.update_moved_members(serving, run.reached.values()):
        what = "writing the first new address into the member list"
    elif diagnosis.joiners or find_hosts_to_learn(run):
        what = "adding the first member"
    else:
        return Routine("The member list will not change.")
    return consequences.no_return_notice(what, has_site_steps=has_site_steps)
