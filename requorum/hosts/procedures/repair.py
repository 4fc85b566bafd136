"""The base of the procedures that correct one kind of fault, alone or together with a recovery.

The diagnosis knows the repairs that a run can make, and plans with them. So a repair only adds its work, except for the
one of certificates: `decision.py` lists what it may overrule.
The steps of a recovery write its marker, take the backups and verify the cluster.

Invariant: an unfinished repair never keeps a cluster down. In an outage, a run does without the repair's unreachable hosts,
and postpones whatever is optional and would stand in its way. `overtaken` ends a repair whose quorum is gone.
"""

from abc import abstractmethod
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import ClassVar, NamedTuple

from requorum.audit.journal.records import ABORT_TOO_LATE, RepairFound
from requorum.audit.report.terms import REPAIR
from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.wording import Routine
from requorum.etcd.alarms import CORRUPT, NOSPACE
from requorum.hosts.diagnosis.preflight.capacity import has_alarm
from requorum.hosts.diagnosis.unfinished_repairs import Overtaken, PostponedRepairs
from requorum.hosts.diagnosis.verdict.postponed import left_out_hosts
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures.base import Procedure
from requorum.hosts.procedures.consequences import describe_companions
from requorum.hosts.recovery.roles import Roles, role
from requorum.hosts.recovery.run import Run
from requorum.run.description import Item
from requorum.run.diagnosis import RepairWork, RollbackPlan
from requorum.run.roles import CONTROL_NODE, REPAIR_ROLE, LocalRole
from requorum.run.verdict import Verdict


class _Planned(NamedTuple):
    diagnosis: HostDiagnosis
    obstacles: list[Problem]


class Repair(Procedure):
    """A subclass implements the first group of methods, and is listed in `registry.REPAIRS`."""

    name: ClassVar[str]
    """One word that identifies the repair in markers, plans and journals. It is a stored format."""
    title: ClassVar[str]
    """What it does, such as "Free space"."""
    no_return: ClassVar[str] = ""
    """What an abort cannot undo, such as "compacting the history"."""
    no_return_steps: ClassVar[tuple[str, ...]] = ()
    """The names of the test functions that do so."""
    corrects: ClassVar[Collection[str]] = ()
    """The codes of the preflight problems that it corrects on its hosts, and that therefore do not stop the run."""
    is_maintenance: ClassVar[bool] = False
    """While every member serves, this repair is planned work rather than the answer to a failure."""

    terms = REPAIR

    def find(self) -> Collection[str]:
        """Return the hosts to repair, from `run.reached` and `run.inventory.decisions`. There is no diagnosis yet."""
        return ()

    @abstractmethod
    def describe(self) -> str:
        """Return what will happen on those hosts, for the confirmation. Leave out numbers that keep changing."""

    def findings(self) -> Iterable[Problem]:
        """Return the faults on `work.hosts` as a check reports them. The remedy, to run a recovery, is added."""
        return [Problem("repair-needed", name, f"It needs a repair: {self.title}.") for name in self.work.hosts]

    def details(self) -> Mapping[str, str]:
        """Return what a resumed run or an abort cannot find out again. The marker keeps the first value of each key."""
        return {}

    def obstacles(self, diagnosis: HostDiagnosis) -> Iterable[Problem]:
        """Return why the repair must not be made."""
        return ()

    def find_optional(self, diagnosis: HostDiagnosis) -> Collection[str]:
        """Return the hosts that the cluster does not need repaired. Obstacles postpone them in a resumed run's outage."""
        return ()

    def find_postponed(self, diagnosis: HostDiagnosis) -> Collection[str]:
        """Return the hosts that this run leaves for later in any case."""
        return ()

    def advise_finishing(self, work: RepairWork) -> str:
        """Return how to finish postponed work, as the end of a sentence; empty if every recovery finds it by itself."""
        return ""

    def add_plan(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Return the diagnosis with what the repair decides for `work.hosts`."""
        return diagnosis

    def is_past_no_return(self) -> bool:
        """Return whether the facts show that `no_return` may have happened. By default, a marker is taken to show it."""
        return bool(self.no_return)

    def describe_undo(self) -> str:
        """Return what the repair's abort steps do on a host; empty if it has none."""
        return ""

    # What every repair shares

    @classmethod
    def role(cls, *, once: bool = False) -> LocalRole:
        """Return the `on=` of a step that runs on the hosts to repair or, with `once`, on the control node."""

        def select(roles: Roles) -> set[str]:
            hosts = {name for work in roles.diagnosis.repairs if work.name == cls.name for name in work.hosts}
            if plan := roles.diagnosis.rollback:  # a host without a marker was not changed, or has been rolled back
                hosts &= set(plan.hosts)
            return {CONTROL_NODE} if hosts and once else hosts

        select.__name__ = f"{cls.name}_{'once' if once else 'hosts'}"
        select.__doc__ = f'Select the hosts that need the repair "{cls.name}".'
        if once:
            select.__doc__ = f'Select the control node if any host needs the repair "{cls.name}".'
        return role(select)

    @property
    def work(self) -> RepairWork:
        """The hosts and details, as diagnosed. It has no hosts if the repair does not apply."""
        repairs = self.run.diagnosis.repairs if self.run.diagnosis else ()
        return next((work for work in repairs if work.name == self.name), RepairWork(self.name, ()))

    @property
    def is_irreversible(self) -> bool:
        """An earlier run has begun the repair and passed its point of no return."""
        return bool(self._recorded()) and self.is_past_no_return()

    @property
    def is_alone(self) -> bool:
        """The repair applies, and no new cluster is started."""
        return self.applies() and not self.run.marker.forces and not self.run.marker.restore

    @property
    def may_begin(self) -> bool:
        """The run is neither an abort nor a restore."""
        run = self.run
        is_restore = run.is_restoring or any(marker.restore for marker in run.own_markers)
        return run.mode != "abort" and not is_restore

    def _recorded(self) -> list[RepairWork]:
        return [work for marker in self.run.own_markers for work in marker.repairs if work.name == self.name]

    def _pending(self) -> RepairWork | None:
        """Return what earlier runs have begun and what is found now."""
        recorded = self._recorded()
        hosts = set(self.find() if self.may_begin else ())
        details = dict(self.details() if hosts else {})
        for work in recorded:
            hosts.update(work.hosts)
            details.update(work.details)
        return self._work(hosts, details)

    def _work(self, hosts: Collection[str], details: Mapping[str, str]) -> RepairWork | None:
        run = self.run
        present = (host.name for host in run.inventory.etcd.hosts if host.name in run.reached or not host.lost)
        in_order = tuple(name for name in present if name in hosts)
        return RepairWork(self.name, in_order, tuple(sorted(details.items()))) if in_order else None

    def diagnose(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        return self._with_work(diagnosis, self._pending())

    def _with_work(self, diagnosis: HostDiagnosis, work: RepairWork | None) -> HostDiagnosis:
        if work is None:
            return diagnosis
        return replace(
            diagnosis,
            verdict=Verdict.UNFINISHED if diagnosis.verdict is Verdict.HEALTHY else diagnosis.verdict,
            proof=(*diagnosis.proof, self._describe_pending(work)),
            repairs=(*diagnosis.repairs, work),
        )

    def conclude(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Add the plan and the obstacles or, in an abort, what is undone and whether that is still possible."""
        for work in (self.run.local_state.get(Overtaken) or Overtaken()).repairs:
            if work.name == self.name:
                diagnosis = self._add_task(diagnosis, work)
        if not self.applies():
            return diagnosis
        if diagnosis.rollback is not None:
            return self._add_undo(self.add_plan(diagnosis), diagnosis.rollback)

        is_outage = _is_outage(diagnosis, self.run)
        unreachable = [name for name in self.work.hosts if name not in self.run.reached]
        if unreachable and not is_outage:
            summary, remedy = "It is unreachable, and its repair is unfinished.", "Bring the host up, then rerun."
            return diagnosis.refused(Problem("host-unreachable", name, summary, remedy) for name in unreachable)
        postponed = {*unreachable, *self.find_postponed(diagnosis)}
        planned = self._plan_without(diagnosis, postponed)
        # A first run is refused instead, because the operator can simply leave out what asks for the repair.
        if is_outage and self.run.own_markers and planned.obstacles:
            planned = self._plan_without(diagnosis, postponed.union(self.find_optional(diagnosis)))
        return planned.diagnosis.refused(planned.obstacles)

    def _plan_without(self, diagnosis: HostDiagnosis, postponed: Collection[str]) -> _Planned:
        """Plan the repair for the hosts that are not postponed, and leave a task for the others."""
        if postponed:
            diagnosis = self._postpone(diagnosis, postponed)
        repair = type(self)(self.run.with_diagnosis(diagnosis))
        if not repair.applies():
            return _Planned(diagnosis, [])
        diagnosis = repair.add_plan(diagnosis)
        return _Planned(diagnosis, list(repair.obstacles(diagnosis)))

    def _postpone(self, diagnosis: HostDiagnosis, hosts: Collection[str]) -> HostDiagnosis:
        work = self.work
        remaining = replace(work, hosts=tuple(name for name in work.hosts if name not in hosts))
        postponed = replace(work, hosts=tuple(name for name in work.hosts if name in hosts))
        repairs = [remaining if other == work else other for other in diagnosis.repairs]
        proof = [line for line in diagnosis.proof if line != self._describe_pending(work)]
        if remaining.hosts:
            proof.append(self._describe_pending(remaining))
        else:
            repairs.remove(remaining)
        return self._add_task(replace(diagnosis, repairs=tuple(repairs), proof=tuple(proof)), postponed)

    def _add_task(self, diagnosis: HostDiagnosis, work: RepairWork) -> HostDiagnosis:
        advice = self.advise_finishing(work)
        if not advice:
            return diagnosis
        news = f"An unfinished repair on {', '.join(work.hosts)} is left for later."
        task = f"{news} Once every member is healthy, {advice}"
        postponed = PostponedRepairs((*diagnosis.plan(PostponedRepairs).tasks, task))
        return replace(diagnosis.with_plan(postponed), proof=(*diagnosis.proof, news))

    def _describe_pending(self, work: RepairWork) -> str:
        return Routine(f"A repair is pending on {', '.join(work.hosts)}: {self.title}.")

    def _add_undo(self, diagnosis: HostDiagnosis, plan: RollbackPlan) -> HostDiagnosis:
        if self.is_irreversible:
            remedy = f"Finish the repair:\n  {invocation.command('recovery')}"
            plan = replace(plan, problems=(*plan.problems, Problem(ABORT_TOO_LATE, "", self._too_late(), remedy)))
        if undo := self.describe_undo():
            actions = (*(f"{name}: {undo}" for name in self.work.hosts), *plan.actions)
            plan = replace(plan, actions=actions, restores_hosts=True)
        return diagnosis.with_plan(plan)

    def _too_late(self) -> str:
        return f"The point of no return, {self.no_return}, has passed. This repair cannot be rolled back."

    def applies(self) -> bool:
        return bool(self.work.hosts)

    def records(self) -> Iterator[RepairFound]:
        if self.applies():
            yield RepairFound(self.name, self.title, self.work.hosts, self.is_alone, self.no_return_steps)

    def explain_verdict(self) -> str:
        """Return what `unfinished` means if the pending work is a repair."""
        is_pending = self.is_alone and self.run.current_diagnosis.verdict is Verdict.UNFINISHED
        return "The cluster needs a repair. No new cluster has to be forced." if is_pending else ""

    def consequences(self) -> Iterator[Item]:
        yield "Repair", f"{', '.join(self.work.hosts)}. {self.describe()}"
        yield from describe_companions(self.run, self.find_restarted())

    def find_restarted(self) -> Collection[str]:
        """Return the hosts on which this repair may restart etcd."""
        return ()

    def closing(self, *, has_site_steps: bool) -> Iterator[Item]:
        if self.is_irreversible:
            yield "", self._too_late()
        elif self.no_return:
            abort = invocation.name("abort")
            yield "", f"The repair's point of no return is {self.no_return}.\nAfter that, {abort} is refused."

    def plan_roles(self) -> Mapping[str, Collection[str]]:
        return {REPAIR_ROLE + self.name: self.work.hosts}

    def results(self) -> Iterator[Item]:
        left_out = left_out_hosts(self.run.current_diagnosis)
        if repaired := [name for name in self.work.hosts if name not in left_out]:
            yield "repaired", f"{self.title}: {', '.join(repaired)}"

    def heading(self) -> str:
        return f"This run will repair cluster {self.run.inventory.cluster}."

    def describe_for_abort(self) -> tuple[str, str]:
        return f"It is a repair: {self.title}.", "same state"


def _is_outage(diagnosis: HostDiagnosis, run: Run) -> bool:
    """Return whether clients cannot write, or the run has members to bring back."""
    if diagnosis.down or diagnosis.to_start or diagnosis.joiners or diagnosis.removals:
        return True
    return is_alarmed(run)


def is_alarmed(run: Run) -> bool:
    """Return whether an alarm makes etcd refuse writes."""
    return any(has_alarm(facts, alarm) for facts in run.reached.values() for alarm in (NOSPACE, CORRUPT))
