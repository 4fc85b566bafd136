"""The repair that keeps one of several histories. The ordinary steps back up the others and let their hosts rejoin."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from requorum.common.consent import LossKind, flags_for
from requorum.common.problems import Problem
from requorum.common.wording import lines
from requorum.hosts.diagnosis.assessment.capabilities import HISTORIES, Compare
from requorum.hosts.diagnosis.assessment.histories import group_by_history, history_of, identity
from requorum.hosts.diagnosis.assessment.hosts import DataStatus, as_stopped
from requorum.hosts.diagnosis.assessment.selection import ask_for_choice, compare_histories
from requorum.hosts.diagnosis.lineage import own_id
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.repair import Repair
from requorum.hosts.procedures.restart_order import Moment, can_spare_a_member, diagnosis_of
from requorum.hosts.recovery.roles import Roles
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.comparisons.histories import HistoryComparison
from requorum.run.description import Item


class HistoryRepair(Repair):
    """Its hosts are those whose history is discarded. The details have the `identity` of each one's data."""

    name = HISTORIES
    title = "Discard the other histories"

    def diagnose(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Record what is discarded, and forget any data that the operator has since chosen to keep."""
        if not self.may_begin:
            return super().diagnose(diagnosis)
        begun = self._pending()
        kept = {
            (assessment.host, identity(self.run.reached[assessment.host]))
            for assessment in diagnosis.having(DataStatus.OWN)
        }
        details = dict(set(begun.details if begun else ()) - kept)
        details |= {assessment.host: assessment.member for assessment in diagnosis.having(DataStatus.OTHER_HISTORY)}
        # The evidence has the table of histories, and a refusal must not call the undecided repair pending.
        planned = self._with_work(diagnosis, self._work(details.keys(), details))
        return replace(planned, proof=diagnosis.proof) if diagnosis.other_cluster and not begun else planned

    def find_restarted(self) -> list[str]:
        return list(self.originals(self.run)) if self.can_restart_originals else []

    def describe(self) -> str:
        text = "The data there belongs to another history than the survivor's. It will not be merged."
        if self.can_restart_originals and (names := ", ".join(self.originals(self.run))):
            text += f" etcd on {names} will be restarted after the joins if a copy has renamed it in the member list."
        return text

    @classmethod
    def originals(cls, roles: Roles | Run) -> list[str]:
        """Return the members that a copy of their data has renamed, or can rename until it is fenced."""
        diagnosis, hosts = diagnosis_of(roles), roles.reached.values()
        ids = [own_id(facts) for facts in hosts if own_id(facts)]
        return [
            facts.name
            for facts in hosts
            if facts.name in diagnosis.members and (ids.count(own_id(facts)) > 1 or cls.is_renamed(facts, hosts))
        ]

    @staticmethod
    def is_renamed(facts: HostFacts, hosts: Iterable[HostFacts]) -> bool:
        """Return whether a member is listed with the name or a client URL of another host."""
        listed = facts.api.members.of(facts.conf.peer_urls) if facts.api.members else None
        if listed is None:
            return False
        foreign = {listed.name, *listed.client_urls} - {facts.conf.name, *facts.conf.client_urls}
        return any(foreign & {other.conf.name, *other.conf.client_urls} for other in hosts)

    @property
    def can_restart_originals(self) -> bool:
        """Whether the other members keep the quorum during such a restart."""
        return can_spare_a_member(self.run, Moment.AFTER_JOINS)

    def findings(self) -> Iterable[Problem]:
        other_histories = self.run.current_diagnosis.having(DataStatus.OTHER_HISTORY)
        return [Problem("split-history", assessment.host, assessment.reason) for assessment in other_histories]

    def results(self) -> Iterator[Item]:
        """Yield the repair, and the restart that clients need unless a revision bump ends their watches."""
        yield from super().results()
        if not (self.run.bump and self.run.bump.amount):
            yield "clients", "Restart any client that has used a discarded history. Its cache and watches may be wrong."

    def check_no_new_writes(self) -> list[Problem]:
        """Compare the fenced hosts again, if they have changed since the survey. Raises RemoteError."""
        run, diagnosis = self.run, self.run.current_diagnosis
        if run.inventory.consent.allows(LossKind.OTHER_HISTORY):
            return []
        surveyed = [run.reached[name] for name in diagnosis.other_cluster]
        stopped = [self._as_stopped(facts) for facts in surveyed]
        if all(a.data and b.data and a.data.last == b.data.last for a, b in zip(surveyed, stopped, strict=True)):
            return []
        survivor = run.reached[diagnosis.survivor]
        if diagnosis.is_survivor_exposed:  # It was stopped before the others.
            survivor = self._as_stopped(survivor)
        now = compare_histories(history_of(survivor), group_by_history(stopped), self.compare)
        problem = ask_for_choice(now, flags_for(LossKind.OTHER_HISTORY, diagnosis.survivor))
        return [replace(problem, summary=lines(problem.summary, *now.describe()))] if now.losing else []

    def _as_stopped(self, facts: HostFacts) -> HostFacts:
        return as_stopped(facts, self.run.surveyor.data(facts))

    @property
    def compare(self) -> Compare:
        """The comparison that reads the hosts' keys. The run keeps its results."""
        return self.run.resource(HistoryComparison, lambda run: HistoryComparison(run.remotes)).shortfall
