"""The result of a diagnosis of hosts: what each of them has, and what becomes of it."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from requorum.common.problems import Problem
from requorum.etcd.api.responses import Member
from requorum.etcd.restore import Restore
from requorum.etcd.snapshot import Snapshot
from requorum.hosts.diagnosis.assessment.excess import Excess
from requorum.hosts.diagnosis.assessment.hosts import OTHER_HISTORY, Assessment, DataStatus
from requorum.hosts.diagnosis.restores import RestorePlan
from requorum.hosts.diagnosis.verdict.members import Surveyed, may_join
from requorum.inventory import Inventory
from requorum.run.diagnosis import Diagnosis
from requorum.run.loss import Loss
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict


@dataclass(frozen=True)
class HostDiagnosis(Diagnosis):
    """The diagnosis of a cluster on hosts."""

    stale_members: tuple[str, ...] = ()
    """The hosts whose member was removed and whose old data is still there."""
    unfenced: tuple[str, ...] = ()
    """Those of `stale_members` on which etcd is running or can start."""
    inaccessible: tuple[UnreachableHost, ...] = ()
    """The hosts outside the serving cluster that may be up, but cannot be inspected or fenced."""
    left_out: tuple[Problem, ...] = ()
    """Why some hosts of `missing` cannot join, although they are reachable and the inventory allows it."""
    removals: tuple[Member, ...] = ()
    """The members that the running cluster is to remove."""
    assessments: tuple[Assessment, ...] = ()
    """What each host has, compared with the kept data."""
    excess: tuple[Excess, ...] = ()
    """The writes that only members have which cannot start, if the run is refused because of them."""
    unstarted: tuple[Member, ...] = ()
    """The members that were added, have never started and have no host. They are dropped, and are not missing."""
    is_survivor_exposed: bool = False
    """The survivor is running, and the leader of another history can send it entries."""
    lacks_login: bool = False
    """etcd requires a login, and the run has none. It only starts members."""
    is_planned: bool = False
    """The run changes the members of a healthy cluster, and does nothing else."""
    retiring: tuple[str, ...] = ()
    """The hosts that leave on purpose, once the joins are done. Those that have not left yet are also in `members`."""

    @property
    def restore(self) -> Restore | None:
        return self.plan(RestorePlan).restore

    @property
    def snapshot(self) -> Snapshot | None:
        return self.plan(RestorePlan).snapshot

    def having(self, status: DataStatus) -> tuple[Assessment, ...]:
        return tuple(assessment for assessment in self.assessments if assessment.status is status)

    @property
    def replaced(self) -> tuple[Assessment, ...]:
        """The members that have data and are replaced all the same."""
        return self.having(DataStatus.FAULTY)

    @property
    def other_cluster(self) -> tuple[str, ...]:
        """The hosts that still have a history which is not kept."""
        return tuple(assessment.host for assessment in self.having(DataStatus.OTHER_HISTORY))

    @property
    def discarded(self) -> tuple[str, ...]:
        """Those of `other_cluster` whose data comes from this cluster, so that any client may have used it."""
        return tuple(assessment.host for assessment in self.assessments if assessment.reason == OTHER_HISTORY)

    @property
    def stopped_after_abort(self) -> tuple[str, ...]:
        """Those of `other_cluster` that an abort must not start."""
        return tuple(assessment.host for assessment in self.assessments if assessment.is_unsafe_to_start)

    @property
    def rejoined(self) -> tuple[str, ...]:
        """The hosts that were emptied and have restored a quorum. The survivor is forced anyway, for a bump."""
        return tuple(assessment.host for assessment in self.having(DataStatus.REJOINED))


def diagnose_single_survivor(
    hosts: Surveyed, verdict: Verdict, survivor: str, loss: Loss, proof: tuple[str, ...]
) -> HostDiagnosis:
    """Return a diagnosis in which the survivor starts as a cluster of one and the other hosts join it."""
    inventory = hosts.inventory
    others = {facts.name for facts in hosts.reached} - {survivor}
    joiners = {name for name in others if may_join(inventory, name)}
    return HostDiagnosis(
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


def unproven(proof: tuple[str, ...], problems: Sequence[Problem]) -> HostDiagnosis:
    """Return a refusal that gives no host a role, because the state of the cluster is not established."""
    return HostDiagnosis(Verdict.UNPROVEN, proof, may_continue=False).refused(problems)


def in_order(inventory: Inventory, names: Collection[str]) -> tuple[str, ...]:
    """Return these hosts in the order of the inventory."""
    return tuple(host.name for host in inventory.etcd.hosts if host.name in names)
