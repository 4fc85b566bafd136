"""Put the defragmentation of a healthy cluster into words, for every deployment."""

from collections.abc import Collection, Iterator, Mapping

from requorum.audit.journal.records import RepairFound
from requorum.audit.report.terms import REPAIR
from requorum.common.text import size
from requorum.run.base_run import BaseRun
from requorum.run.description import DATA_LOSS, WARNING, Description, Descriptions, Item
from requorum.run.performance.defragmentation import Defragmentation
from requorum.run.roles import REPAIR_ROLE
from requorum.run.verdict import Verdict

_NAME = "defragment"
PAUSE_WARNING = (WARNING, "Writes will pause during a defragmentation, because the cluster cannot spare a member.")


class Defragment(Description[BaseRun]):
    terms = REPAIR
    survivor = ""

    @property
    def _plan(self) -> Defragmentation:
        return self.run.current_diagnosis.plan(Defragmentation)

    def records(self) -> Iterator[RepairFound]:
        if self._plan.members:
            yield RepairFound(_NAME, "Defragment the members", self._plan.names, True, ())

    def inputs(self) -> Iterator[Item]:
        if gain := max((member.gain or 0 for member in self._plan.members), default=0):
            yield "unused", f"Up to {size(gain)} of a member's database."

    def remarks(self) -> Iterator[str]:
        if not self._plan.members:
            yield "No member is worth defragmenting."

    def heading(self) -> str:
        return f"This run will repair cluster {self.run.inventory.cluster}."

    def consequences(self) -> Iterator[Item]:
        yield from describe_turns(self._plan)
        yield DATA_LOSS, "None. Every key and every old revision is kept, and no backup is taken."

    def closing(self, *, has_site_steps: bool) -> Iterator[Item]:
        yield "", "There is nothing to roll back. After an interruption, run the same command again."

    def plan_roles(self) -> Mapping[str, Collection[str]]:
        return {REPAIR_ROLE + _NAME: self._plan.names}

    def results(self) -> Iterator[Item]:
        yield "repaired", f"Defragmented {', '.join(self._plan.names)}"


def describe_turns(plan: Defragmentation) -> Iterator[Item]:
    """Yield what the operator confirms. It has no sizes, because those keep changing."""
    order = " One at a time, and the leader last." if len(plan.members) > 1 else ""
    if any(turn.successor for turn in plan.turns):
        order += " A leader first hands over its leadership."
    yield "Defrag", f"{', '.join(plan.names)}.{order} A member answers no request during its turn."
    if plan.pauses_writes:
        yield PAUSE_WARNING
    if plan.risks:
        yield WARNING, "A turn may outlast a client's lease or a liveness probe."


def describe_defragmentation(run: BaseRun) -> Descriptions | None:
    """Return the procedures of a run that does nothing but defragment; None for any other run."""
    diagnosis = run.diagnosis
    if diagnosis is None or diagnosis.verdict is not Verdict.HEALTHY or not diagnosis.has_plan(Defragmentation):
        return None
    procedure = Defragment(run)
    return Descriptions([procedure], [procedure], procedure)
