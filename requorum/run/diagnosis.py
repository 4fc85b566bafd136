"""The result of a diagnosis, as far as every deployment has it: the verdict, the survivor, the loss and the problems."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Self, TypeVar

from requorum.common.problems import Problem
from requorum.etcd.bump import Bump, DatabaseBump
from requorum.etcd.restore import Restore
from requorum.etcd.storage.patroni import PatroniCluster
from requorum.run.loss import Loss
from requorum.run.patroni.plan import PatroniPlan
from requorum.run.verdict import Verdict

SETTLE_SECONDS = 15.0
"""How long the survey waits for running members to elect a leader: several election timeouts."""


@dataclass(frozen=True)
class BumpPlan:
    """What a diagnosis has decided about the revision."""

    decision: Bump | None = None
    """Whether the revision is bumped; None unless the run restores a snapshot or forces a member."""
    record: DatabaseBump | Restore | None = None
    """The value of `Marker.any_bump`."""


@dataclass(frozen=True, slots=True)
class RepairWork:
    """A repair that is part of a recovery. The field names are JSON keys."""

    name: str
    hosts: tuple[str, ...]
    details: tuple[tuple[str, str], ...] = ()
    """The keys and values that the repair needs in order to be resumed or undone."""


@dataclass(frozen=True)
class RollbackPlan:
    """What `--abort` will do, or why it cannot."""

    recovery: str = ""
    survivor: str = ""
    operator: str = ""
    hosts: tuple[str, ...] = ()
    """The hosts that have a recovery marker, in inventory order."""
    actions: tuple[str, ...] = ()
    """What will be rolled back, with one entry for each host."""
    problems: tuple[Problem, ...] = ()
    """What prevents the rollback."""
    left: tuple[str, ...] = ()
    """What the rollback will leave as it is."""
    restores_hosts: bool = False
    """There is more to do on some host than removing its marker."""
    restarts: bool = False
    """Clients may be restarted after their configuration is restored."""
    continuation: str = ""
    """The command with the flags that resolve all problems; empty if there is none."""

    @property
    def acts(self) -> bool:
        """There is something to roll back, and nothing prevents it."""
        return bool(self.hosts) and not self.problems

    @property
    def advice(self) -> tuple[str, ...]:
        remedies = [problem.remedy for problem in self.problems]
        remedies.append(self.continuation)
        return _without_repeats(remedy for remedy in remedies if remedy)


Plan = TypeVar("Plan")


@dataclass(frozen=True)
class ChosenForce:
    """A forced start that only `--survivor` calls for: the members with intact data are a majority."""

    verdict: Verdict = Verdict.RESTARTABLE
    """The state that the cluster is really in."""
    causes: tuple[Problem, ...] = ()
    """Why those members do not serve. The forced start may leave that as it is."""


@dataclass(frozen=True)
class Exercise:
    """An outage that is only planned for. The cluster itself is healthy."""

    name: str = ""
    """It is a `preview`, or a `drill` that has yet to stop the cluster."""
    hosts: tuple[str, ...] = ()
    """The hosts whose data a preview assumes to be lost, or that a drill is going to stop."""


@dataclass(frozen=True)
class Diagnosis:
    """The verdict and everything that follows from it. Hosts are listed in the order of the inventory."""

    verdict: Verdict
    proof: tuple[str, ...]
    """The evidence for the verdict, including the headline of each problem. An entry may have several lines."""
    advice: tuple[str, ...] = ()
    """The remedy of each problem, in the order in which to follow them. An entry may have several lines."""
    meaning: str = ""
    """What the verdict means, if the usual sentence would not be true."""
    survivor: str = ""
    """The host whose data becomes the cluster or, with quorum, the host through which the cluster is managed."""
    possible_loss: Loss = field(default_factory=Loss)
    members: tuple[str, ...] = ()
    """The hosts that are in the cluster: the healthy ones or, without quorum, the survivor."""
    others: tuple[str, ...] = ()
    """The hosts on which etcd must stay stopped until they join."""
    joiners: tuple[str, ...] = ()
    """The hosts that are to join the cluster."""
    missing: tuple[str, ...] = ()
    """The hosts that are not members and cannot join in this run."""
    unknown_members: tuple[str, ...] = ()
    """The names of failed members whose hosts are not in the inventory."""
    may_continue: bool = True
    """Whether the runbook may continue. If not, `problems` says why."""
    settling: bool = False
    """Running members may elect a leader or begin to serve by themselves, so a later survey may find that."""
    down: bool = False
    """No member responds, not even those in `members`."""
    serving: tuple[str, ...] = ()
    """The hosts that serve reads at the end of a run, with whichever data. They need not be `members`."""
    problems: tuple[Problem, ...] = ()
    """Why the runbook refuses to continue."""
    never_written: bool = False
    """The running cluster was never written to through the v3 API, so its members may have been emptied."""
    repairs: tuple[RepairWork, ...] = ()
    """The repairs that the run makes or rolls back."""
    to_start: tuple[str, ...] = ()
    """The stopped members that keep their data, in the order of their starts. Without quorum they are in `members`."""
    to_defragment: tuple[str, ...] = ()
    """The members that are defragmented while clients write."""
    plans: tuple[object, ...] = ()
    """What the procedures have found and decided: at most one value of each type. See `plan`."""

    def plan(self, kind: type[Plan]) -> Plan:
        """Return the plan of this type, or an empty one. A plan is a dataclass whose fields all have defaults."""
        plan = next((plan for plan in self.plans if isinstance(plan, kind)), None)
        return plan or kind()

    def has_plan(self, kind: type) -> bool:
        return any(isinstance(plan, kind) for plan in self.plans)

    def with_plan(self, plan: object) -> Self:
        """Return this diagnosis with a plan, which replaces any other of its type."""
        others = [other for other in self.plans if type(other) is not type(plan)]
        return replace(self, plans=(*others, plan))

    @property
    def bump(self) -> Bump | None:
        return self.plan(BumpPlan).decision

    @property
    def patroni(self) -> tuple[PatroniCluster, ...]:
        return self.plan(PatroniPlan).clusters

    @property
    def rollback(self) -> RollbackPlan | None:
        """What an abort will do; None in any other run."""
        return self.plan(RollbackPlan) if self.has_plan(RollbackPlan) else None

    @property
    def is_force_chosen(self) -> bool:
        """Whether a new cluster is forced only because the operator asks for it."""
        return self.verdict is Verdict.LOST and self.has_plan(ChosenForce)

    @property
    def reported_verdict(self) -> Verdict:
        """The verdict to show and record. A chosen force takes the steps of LOST, although quorum is not lost."""
        if self.has_plan(Exercise):
            return Verdict.HEALTHY
        return self.plan(ChosenForce).verdict if self.is_force_chosen else self.verdict

    @property
    def loss(self) -> str:
        """What a recovery may lose, in short sentences on one or more lines."""
        return self.possible_loss.statement

    @property
    def is_lossless(self) -> bool:
        """Whether the data loss is "None". Clients then need neither a revision bump nor a restart."""
        assessed = self.possible_loss.assess(())
        return assessed is not None and assessed.extent == "none"

    @property
    def acts(self) -> bool:
        """Whether there is something to do, and it may be done."""
        if not self.may_continue:
            return False
        # These three verdicts do not imply any work, so what was planned decides.
        if self.verdict is Verdict.HEALTHY:
            return bool(self.to_defragment)
        if self.verdict is Verdict.UNDELETE:
            return bool(self.repairs)
        if self.verdict is Verdict.RESTARTABLE:
            return bool(self.to_start)
        return self.verdict in (Verdict.LOST, Verdict.RESTORE, Verdict.UNFINISHED, Verdict.DEGRADED)

    def refused(self, problems: Iterable[Problem], *, first: bool = False) -> Self:
        """Return this diagnosis as a refusal, if there are new problems. With `first`, their remedies come first."""
        # Several rules can find the same problem, and the operator should read it once.
        new = tuple(problem for problem in dict.fromkeys(problems) if problem not in self.problems)
        if not new:
            return self
        headlines = tuple(problem.headline for problem in new)
        remedies = tuple(_remedy_with_host(problem) for problem in new if problem.remedy)
        if first:
            all_problems = new + self.problems
            advice = remedies + self.advice
        else:
            all_problems = self.problems + new
            advice = self.advice + remedies
        return replace(
            self,
            may_continue=False,
            problems=all_problems,
            proof=_without_repeats((*self.proof, *headlines)),
            advice=_without_repeats(advice),
        )

    def with_problems(self, problems: Iterable[Problem]) -> Self:
        """Return this refusal with other problems in place of its own. The proof and the advice repeat them."""
        headlines = {problem.headline for problem in self.problems}
        remedies = {_remedy_with_host(problem) for problem in self.problems}
        proof = tuple(line for line in self.proof if line not in headlines)
        further_advice = [line for line in self.advice if line not in remedies]
        changed = replace(self, proof=proof, problems=(), advice=()).refused(problems)
        return replace(changed, advice=(*changed.advice, *further_advice))


def _remedy_with_host(problem: Problem) -> str:
    return f"{problem.host}: {problem.remedy}" if problem.host else problem.remedy


def _without_repeats(texts: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(texts))
