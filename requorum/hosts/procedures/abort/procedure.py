"""The abort as a procedure: what it plans, what the operator confirms, and how it ends."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace

from requorum.audit.report.terms import Terms
from requorum.hosts.diagnosis.rollback import HostRollbackPlan
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures.abort.changed_hosts import ChangedHosts
from requorum.hosts.procedures.abort.rules import plan_rollback
from requorum.hosts.procedures.base import Procedure
from requorum.hosts.recovery.run import Run
from requorum.run.description import Item
from requorum.run.verdict import Verdict


class AbortProcedure(Procedure):
    """Rolls back the procedure `undone`."""

    def __init__(self, run: Run, undone: Procedure) -> None:
        super().__init__(run)
        self._undone = undone

    def conclude(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        if not self.applies():
            return diagnosis
        run = self.run
        plan = plan_rollback(run.inventory, run.survey, run.client_hosts)
        return diagnosis.with_plan(replace(plan, left=(*self._changed_since, *plan.left)))

    @property
    def _changed_since(self) -> tuple[str, ...]:
        return (self.run.local_state.get(ChangedHosts) or ChangedHosts()).notes

    def applies(self) -> bool:
        return self.run.mode == "abort"

    def consequences(self) -> Iterable[Item]:
        """Return nothing, because `listing` has the actions."""
        return ()

    def closing(self, *, has_site_steps: bool) -> Iterator[Item]:
        if self.run.inventory.steps:
            yield "Unchanged", "What site steps changed during the recovery will not be undone."
        _, state = self._undone.describe_for_abort()
        otherwise = " otherwise" if self._changed_since else ""
        yield (
            "",
            f"The cluster will{otherwise} be in the {state} as before the {self.terms.noun}. The backups will stay.",
        )

    @property
    def terms(self) -> Terms:
        return self._undone.terms.rolled_back()

    @property
    def awaits_quorum(self) -> bool:
        """A drill began with a cluster that served, so its abort has to end with one."""
        return any(marker.drill for marker in self.run.own_markers)

    def heading(self) -> str:
        cluster = self.run.inventory.cluster
        return f"This run will roll back that {self.terms.noun} of cluster {cluster}, as listed above."

    def listing(self) -> Iterator[Item]:
        plan = self.run.rollback_plan
        if plan.hosts:
            subject, _ = self._undone.describe_for_abort()
            heading = f"Recovery {plan.recovery} was started by {plan.operator}. {subject}"
        elif plan.problems:
            heading = "No reachable host has a recovery marker."
        else:
            heading = "No host has a recovery marker."
        yield "abort", "\n".join((heading, *(() if plan.problems else plan.actions)))

    def exceptions(self) -> Iterable[Item]:
        return [("Unchanged", line) for line in self.run.rollback_plan.left]

    @property
    def survivor(self) -> str:
        return self._undone.survivor

    @property
    def refusal(self) -> HostRollbackPlan:
        """What prevents the rollback. The verdict does not."""
        return self.run.rollback_plan

    def selects(self, when: Collection[Verdict]) -> bool:
        """Select the steps that run under no verdict."""
        return not when

    def ending(self) -> tuple[str, list[str]]:
        """Return what was rolled back. The cluster may be without quorum, as it was before."""
        plan, inventory = self.run.rollback_plan, self.run.inventory
        if not plan.hosts:
            return "aborted", ["There is nothing to roll back.", "Nothing was changed.", *plan.left]
        backups = f"The backups stay on the hosts: {inventory.backup.directory}/etcd-*-{plan.recovery}"
        but = ", except for what site steps changed" if inventory.steps else ""
        if self._changed_since:
            but += " and as noted below" if but else ", except as noted below"
        hosts = "host" if len(self.run.reached) == len(self.run.survey) else "reachable host"
        return "aborted", [f"Every {hosts} is back in its original state{but}.", backups, *plan.left]
