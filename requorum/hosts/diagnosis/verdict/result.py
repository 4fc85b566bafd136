"""The result of a diagnosis: the verdict, the survivor and a role for each host."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeVar

from requorum.common.problems import Problem
from requorum.etcd.bump import Bump
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.patroni import PatroniCluster
from requorum.hosts.diagnosis.assessment.excess import Excess
from requorum.hosts.diagnosis.assessment.hosts import OTHER_HISTORY, Assessment, Standing
from requorum.hosts.diagnosis.bump import BumpPlan
from requorum.hosts.diagnosis.restores import RestorePlan
from requorum.hosts.diagnosis.rollback import RollbackPlan
from requorum.hosts.diagnosis.verdict.members import Surveyed, may_join
from requorum.hosts.facts.marker import RepairWork, Restore
from requorum.hosts.facts.state.api import Member
from requorum.inventory import Inventory
from requorum.run.loss import Loss
from requorum.run.patroni.plan import PatroniPlan
from requorum.run.verdict import Verdict

Plan = TypeVar("Plan")


@dataclass(frozen=True)
class ChosenForce:
    """A forced start that only `--survivor` calls for: the members with intact data are a majority."""

    verdict: Verdict = Verdict.RESTARTABLE
    """The state that the cluster is really in."""
    causes: tuple[Problem, ...] = ()
    """Why those members do not serve. The forced start may leave that as it is."""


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
    stale_members: tuple[str, ...] = ()
    """The hosts whose member was removed and whose old data is still there."""
    unfenced: tuple[str, ...] = ()
    """Those of `stale_members` on which etcd is running or can start."""
    joiners: tuple[str, ...] = ()
    """The hosts that are to join the cluster."""
    missing: tuple[str, ...] = ()
    """The hosts that are not members and cannot join in this run."""
    left_out: tuple[Problem, ...] = ()
    """Why some hosts of `missing` cannot join, although they are reachable and the inventory allows it."""
    unknown_members: tuple[str, ...] = ()
    """The names of failed members whose hosts are not in the inventory."""
    removals: tuple[Member, ...] = ()
    """The members that the running cluster is to remove."""
    assessments: tuple[Assessment, ...] = ()
    """What each host has, compared with the kept data."""
    excess: tuple[Excess, ...] = ()
    """The writes that only members have which cannot start, if the run is refused because of them."""
    may_continue: bool = True
    """Whether the runbook may continue. If not, `problems` says why."""
    settling: bool = False
    """Enough members are running to elect a leader by themselves, so a later survey may find a quorum."""
    down: bool = False
    """No member responds, not even those in `members`."""
    problems: tuple[Problem, ...] = ()
    """Why the runbook refuses to continue."""
    never_written: bool = False
    """The running cluster was never written to through the v3 API, so its members may have been emptied."""
    unstarted: tuple[Member, ...] = ()
    """The members that were added, have never started and have no host. They are dropped, and are not missing."""
    is_survivor_exposed: bool = False
    """The survivor is running, and the leader of another history can send it entries."""
    repairs: tuple[RepairWork, ...] = ()
    """The repairs that the run makes or rolls back."""
    to_start: tuple[str, ...] = ()
    """The stopped members that keep their data, in the order of their starts. Without quorum they are in `members`."""
    lacks_login: bool = False
    """etcd requires a login, and the run has none. It only starts members."""
    plans: tuple[object, ...] = ()
    """What the procedures have found and decided: at most one value of each type. See `plan`."""

    def plan(self, kind: type[Plan]) -> Plan:
        """Return the plan of this type, or an empty one. A plan is a dataclass whose fields all have defaults."""
        return next((one for one in self.plans if isinstance(one, kind)), None) or kind()

    def has_plan(self, kind: type) -> bool:
        return any(isinstance(one, kind) for one in self.plans)

    def with_plan(self, plan: object) -> Diagnosis:
        """Return this diagnosis with a plan, which replaces any other of its type."""
        return replace(self, plans=(*(one for one in self.plans if type(one) is not type(plan)), plan))

    @property
    def restore(self) -> Restore | None:
        return self.plan(RestorePlan).restore

    @property
    def snapshot(self) -> Snapshot | None:
        return self.plan(RestorePlan).snapshot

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
        return self.plan(ChosenForce).verdict if self.is_force_chosen else self.verdict

    def having(self, standing: Standing) -> tuple[Assessment, ...]:
        return tuple(one for one in self.assessments if one.standing is standing)

    @property
    def loss(self) -> str:
        """What a recovery may lose, in short sentences on one or more lines."""
        return str(self.possible_loss)

    @property
    def replaced(self) -> tuple[Assessment, ...]:
        """The members that have data and are replaced all the same."""
        return self.having(Standing.FAULTY)

    @property
    def other_cluster(self) -> tuple[str, ...]:
        """The hosts that still have a history which is not kept."""
        return tuple(one.host for one in self.having(Standing.APART))

    @property
    def discarded(self) -> tuple[str, ...]:
        """Those of `other_cluster` whose data comes from this cluster, so that any client may have used it."""
        return tuple(one.host for one in self.assessments if one.reason == OTHER_HISTORY)

    @property
    def stopped_after_abort(self) -> tuple[str, ...]:
        """Those of `other_cluster` that an abort must not start."""
        return tuple(one.host for one in self.assessments if one.is_unsafe_to_start)

    @property
    def rejoined(self) -> tuple[str, ...]:
        """The hosts that were emptied and have restored a quorum. The survivor is forced anyway, for a bump."""
        return tuple(one.host for one in self.having(Standing.REJOINED))

    @property
    def acts(self) -> bool:
        """Whether there is something to do, and it may be done."""
        if self.verdict is Verdict.UNDELETE:
            return self.may_continue and bool(self.repairs)
        if self.verdict is Verdict.RESTARTABLE:
            return self.may_continue and bool(self.to_start)
        has_work = self.verdict in (Verdict.LOST, Verdict.RESTORE, Verdict.UNFINISHED, Verdict.DEGRADED)
        return self.may_continue and has_work

    def refused(self, problems: Iterable[Problem], *, first: bool = False) -> Diagnosis:
        """Return this diagnosis as a refusal, if there are new problems. With `first`, their remedies come first."""
        new = tuple(problem for problem in dict.fromkeys(problems) if problem not in self.problems)
        if not new:
            return self
        remedies = tuple(f"{p.host}: {p.remedy}" if p.host else p.remedy for p in new if p.remedy)
        return replace(
            self,
            may_continue=False,
            problems=new + self.problems if first else self.problems + new,
            proof=tuple(dict.fromkeys((*self.proof, *(problem.headline for problem in new)))),
            advice=tuple(dict.fromkeys(remedies + self.advice if first else self.advice + remedies)),
        )


def roles_alone(hosts: Surveyed, verdict: Verdict, survivor: str, loss: Loss, proof: tuple[str, ...]) -> Diagnosis:
    """Return a diagnosis in which the survivor starts as a cluster of one and the other hosts join it."""
    inventory = hosts.inventory
    others = {facts.name for facts in hosts.reached} - {survivor}
    joiners = {name for name in others if may_join(inventory, name)}
    return Diagnosis(
        verdict=verdict,
        proof=proof,
        survivor=survivor,
        possible_loss=loss,
        members=(survivor,),
        others=in_order(inventory, others),
        joiners=in_order(inventory, joiners),
        missing=in_order(inventory, set(inventory.host_names) - joiners - {survivor}),
        down=True,
    )


def unproven(proof: tuple[str, ...], problems: Sequence[Problem]) -> Diagnosis:
    return Diagnosis(Verdict.UNPROVEN, proof, may_continue=False).refused(problems)


def in_order(inventory: Inventory, names: Collection[str]) -> tuple[str, ...]:
    return tuple(host.name for host in inventory.etcd.hosts if host.name in names)
