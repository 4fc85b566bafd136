"""The roles that hosts play in a run: what a step says after `on=`. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from requorum.diagnosis.certificates import CertificateOrder
from requorum.diagnosis.preflight import manual_force_flags
from requorum.diagnosis.rollback import RollbackPlan
from requorum.diagnosis.runtime import probe_needs_all_members
from requorum.diagnosis.start_failures import lacks_usable_data
from requorum.diagnosis.verdict import Diagnosis, Verdict
from requorum.facts.client_host import AnyFacts
from requorum.facts.host import HostFacts
from requorum.inventory import Inventory

CONTROL_NODE = "bastion"
"""The machine that runs the runbook, where a step has no host of its own."""


@dataclass(frozen=True)
class Roles:
    """What was found, and what follows from it for each host. `orders`: the certificates that are to be made."""

    inventory: Inventory
    found: Diagnosis
    rollback_plan: RollbackPlan
    reached: Mapping[str, HostFacts]
    all_reached: Mapping[str, AnyFacts]
    orders: Sequence[CertificateOrder]

    def hosts(self, role: str) -> tuple[str, ...]:
        """The hosts that play a role, in the inventory's order. Raises ValueError for a role that is none."""
        found, ordered = self.found, self.orders
        unlisted, touched = set(found.others), self._touched()
        pods = {name for name, facts in self.reached.items() if facts.unit.pod} & touched
        chosen: dict[str, set[str]] = {
            CONTROL_NODE: {CONTROL_NODE},
            "ansible": {CONTROL_NODE} if self.inventory.ansible_inventory else set(),
            "lookout": {CONTROL_NODE} if set(self.inventory.host_names) - set(self.reached) else set(),
            "inventory": set(self.inventory.all_names),
            "reached": set(self.reached),
            "beside": set(self.all_reached) & set(self.inventory.client_host_names),
            "members": set(found.members),
            "survivor": {found.survivor},
            # A run that was killed after the force can have left the survivor stopped: it cannot be asked before step 44.
            "speaker": {found.survivor} & self._answering(),
            "v2": {name for name in self._with_v2() if name == found.survivor},
            "unproven": self._unproven(),
            "others": unlisted,
            "old_peers": set(found.stale_members),
            "joiners": set(found.joiners),
            "newcomers": set(found.joiners) & unlisted,
            "uncertified": {order.host for order in ordered},
            "issued": {order.host for order in ordered} | {n for n, f in self.reached.items() if f.issuing.there},
            "authority": {name for name, facts in self.reached.items() if facts.ca.has_key} - touched,
            "touched": touched,
            "whole": {found.survivor, *found.members, *found.joiners},
            "pods": pods,
            "probed": self._probed(),
            "killed": self._killed(),
            "bare": self._bare(),
            "whole pods": pods & {found.survivor, *found.members, *found.joiners},
            "masters": {name for name, facts in self.all_reached.items() if facts.master},
            "flannel": {name for name, f in self.all_reached.items() if f.flannel and f.flannel.in_use},
            "signed": set(self.rollback_plan.hosts),
            "kept": set(self.rollback_plan.hosts) & {self.rollback_plan.survivor},
            "set aside": set(self.rollback_plan.hosts) - {self.rollback_plan.survivor},
        }
        if role not in chosen:
            raise ValueError(f"expected a role ({', '.join(chosen)}), found {role!r}")
        return tuple(name for name in (CONTROL_NODE, *self.inventory.all_names) if name in chosen[role])

    def _touched(self) -> set[str]:
        found = self.found
        return {found.survivor, *found.others, *found.joiners, *self._probed(), *self._marked()}

    def _probed(self) -> set[str]:
        """Members of a quorum whose liveness probe would kill them while another one joins.

        One without it may be restarting, if a run was killed behind the edit: it is proven before the next one is edited.
        """
        found = self.found
        if not found.joiners or not found.acts or found.verdict is Verdict.LOST:
            return set()
        members = {name: f for name, f in self.reached.items() if name in found.members}
        wanting = {name for name, f in members.items() if probe_needs_all_members(f)}
        return wanting | {name for name, f in members.items() if f.unit.probe_removed and f.unit.runtime.runs_at_boot}

    def _killed(self) -> set[str]:
        """The survivor of a loss that runs as a pod with a liveness probe: no quorum ever answers that."""
        pod = self._pod_without_quorum()
        return {pod.name} if pod and pod.unit.probed and pod.unit.runtime.runs_at_boot else set()

    def _bare(self) -> set[str]:
        """The hosts that would found a cluster while that pod is away. Also where a run was cut off that had stopped it."""
        others = self.found.others if self._pod_without_quorum() else ()
        return {name for name in others if lacks_usable_data(self.reached[name])}

    def _pod_without_quorum(self) -> HostFacts | None:
        survivor = self.reached.get(self.found.survivor) if self.found.verdict is Verdict.LOST else None
        return survivor if survivor and survivor.unit.pod else None

    def _unproven(self) -> set[str]:
        """The survivor, where its data is to be held against the backup once it was forced, by this run or before it."""
        survivor = self.found.survivor
        owed = survivor in self.reached and self.reached[survivor].needs_verification
        return {survivor} if owed or self.found.verdict is Verdict.LOST else set()

    def _answering(self) -> set[str]:
        return {name for name, facts in self.reached.items() if facts.api.is_healthy}

    def _with_v2(self) -> set[str]:
        """Where etcd is to serve the v2 API, and can be asked for it, or its data is read."""
        lost = self.found.verdict is Verdict.LOST
        return {name for name, facts in self.reached.items() if facts.enables_v2 and (lost or facts.v2.served)}

    def _marked(self) -> set[str]:
        """Somebody, we or another, has been at work there; it must be seen to, or must stop the run."""
        whole = not self.found.missing
        marked = {n for n, f in self.reached.items() if f.marker or f.unit.fenced or manual_force_flags(f)}
        marked |= {n for n, f in self.reached.items() if f.unit.probe_removed and whole}
        return marked | {n for n, f in self.reached.items() if f.forced_by and whole}
