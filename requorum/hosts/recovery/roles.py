"""The roles that select the hosts of a step (`on=`), and which hosts have each role in a run. No I/O."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import cached_property

from requorum.etcd.bump import DatabaseBump
from requorum.etcd.restore import Restore
from requorum.hosts.diagnosis.lineage import own_id
from requorum.hosts.diagnosis.preflight.capacity import has_alarm, has_large_database, is_out_of_space
from requorum.hosts.diagnosis.preflight.certificates import CertificateOrder
from requorum.hosts.diagnosis.preflight.hosts import manual_force_flags
from requorum.hosts.diagnosis.preflight.start_failures import lacks_usable_data
from requorum.hosts.diagnosis.rollback import HostRollbackPlan
from requorum.hosts.diagnosis.verdict.dataless import is_dataless
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.bump import is_bump_pending
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.clients import client_roles
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.operations.membership import has_learners
from requorum.hosts.runtimes.static_pod.probe import probe_needs_all_members
from requorum.inventory import Inventory
from requorum.run.diagnosis import BumpPlan
from requorum.run.roles import CONTROL_NODE, LocalRole
from requorum.run.verdict import Verdict


class Role(StrEnum):
    """The hosts on which a step runs. A role's string value is accepted wherever the role is.

    `--collect-only` shows the first sentence of a role's docstring to the operator.

    Example:
        @step(30, "Fence the host", on=Role.OTHERS, when=ACTS, parallel=True)
    """

    # Steps that run once, on the control node
    CONTROL_NODE = "bastion"
    """The control node."""
    ANSIBLE = "ansible"
    """The control node, if the inventory names an Ansible inventory."""
    ANY_UNREACHABLE = "any unreachable"
    """The control node, if the survey could not reach some etcd host."""
    CONTROL_PLANE = "control plane"
    """The control node, for all Kubernetes control plane hosts at once. It is left out if no host has `KUBERNETES`."""

    # Hosts as the survey found them
    INVENTORY = "inventory"
    """Every etcd host and client-only host, reachable or not."""
    REACHED = "reached"
    """The etcd hosts that the survey reached."""
    CLIENT_HOSTS = "client hosts"
    """The reachable hosts that use etcd but do not run it."""
    GROUP_HOSTS = "group hosts"
    """The hosts that are listed only in the groups of the inventory, reachable or not."""
    MEMBERS = "members"
    """The hosts that the diagnosis counts as current members."""
    STALE_MEMBERS = "stale members"
    """The hosts of removed members that still have their old data."""

    # The survivor
    SURVIVOR = "survivor"
    """The survivor. This is the member whose data the recovered cluster starts from."""
    HEALTHY_SURVIVOR = "healthy survivor"
    """The survivor, if it was healthy in the survey. An interrupted run may have left it stopped."""
    V2_SURVIVOR = "v2 survivor"
    """The survivor, if it has the v2 API enabled and its v2 data can be read."""
    UNVERIFIED_SURVIVOR = "unverified survivor"
    """The survivor, if its data must be compared with the backup after a forced start in this run or an earlier one."""
    BUMPED = "bumped"
    """The survivor, if its revision is still to be bumped."""
    FORCED_ON_COPY = "forced on copy"
    """The survivor, if the forced start and the bump are both made on a copy of its data."""
    RESTARTED_LAST = "restarted last"
    """The survivor, if its forced process is restarted only after the joins, when the others carry the quorum."""

    # Hosts that the recovery changes
    AFFECTED = "affected"
    """The affected hosts. These are the etcd hosts that the recovery changes, and those with leftovers of an earlier one."""
    OTHERS = "others"
    """The reachable hosts that are taken out of the cluster and fenced."""
    JOINERS = "joiners"
    """The hosts that join the cluster, including those that only have to start again."""
    NEW_MEMBERS = "new members"
    """The joiners that start without data, as new members."""
    FINAL_MEMBERS = "final members"
    """The hosts that are members when the run has finished."""
    RESTORED = "restored"
    """The hosts that start from the snapshot, in a restore."""
    INCOMING = "incoming"
    """The hosts that join or, in a restore, start from the snapshot."""

    PREPARED_LATE = "prepared late"
    """The hosts without data on which nothing but the marker and the fence comes before the forced start."""
    MOVED = "moved"
    """The final members whose settings or certificates still have an address that the host has lost."""

    # Certificates
    NEEDS_CERTIFICATES = "needs certificates"
    """The joiners and moved members for which certificates are issued."""
    HAS_CERTIFICATE_REQUESTS = "has certificate requests"
    """The hosts on which this run or an earlier one creates certificate requests."""
    CA_HOSTS = "ca hosts"
    """The hosts that have the CA's key and are not otherwise affected."""

    # Static pods
    PODS = "pods"
    """The affected hosts that run etcd as a static pod."""
    FINAL_PODS = "final pods"
    """The final members that are OpenShift's static pods. A recovery removes their liveness probe."""
    KUBEADM_SURVIVOR = "kubeadm survivor"
    """The survivor, if it is kubeadm's pod, which an edit of its settings restarts."""
    EDITABLE_SURVIVOR = "editable survivor"
    """The survivor, if its settings can be edited without a restart."""
    KUBEADM_MEMBERS = "kubeadm members"
    """The final members that are kubeadm's pods."""
    EDITABLE_MEMBERS = "editable members"
    """The final members whose settings can be edited without a restart."""
    FAILING_SURVIVOR = "failing survivor"
    """The survivor, if it is kubeadm's pod and one of its probes is going to kill it. Only without quorum."""
    PROBED_MEMBERS = "probed members"
    """The members whose liveness probe would kill them while another member joins. Only with quorum."""
    PROBED_SURVIVOR = "probed survivor"
    """The survivor, if it is a pod whose liveness probe keeps killing it. Only without quorum."""
    EMPTIED = "emptied"
    """The hosts that are fenced before the backup: those that have bootstrapped another cluster and, if the survivor is a
    pod without quorum, those without usable data."""

    # Clients of etcd. A client that is in use gives its host the role that it declares (`ClientState.role`).
    EARLY_MASTERS = "early masters"
    """The OpenShift masters, if a large database is compared after the forced start and no bump follows."""
    MASTERS = "masters"
    """The reachable hosts with an OpenShift master."""
    FLANNEL = "flannel"
    """The reachable hosts with Flannel."""
    KUBERNETES = "kubernetes"
    """The reachable hosts with a Kubernetes API server that uses this etcd."""

    # --abort
    MARKED = "marked"
    """The hosts with the recovery marker. It must be that of the recovery that is rolled back."""


def role(select: Callable[[Roles], Collection[str]]) -> LocalRole:
    """Make a role from a function that returns host names. It is called often, and must not read from the hosts.

    `--collect-only` shows the first sentence of its docstring, without a leading "Select".

    Example:
        @role
        def empty_hosts(roles: Roles) -> set[str]:
            return {name for name, facts in roles.reached.items() if not facts.has_data}
    """
    made = LocalRole(f"@{select.__name__}")  # The prefix keeps it distinct from every `Role`.
    made.name = select.__name__
    made.select = select
    return made


@role
def uninspected_hosts(roles: Roles) -> set[str]:
    """Select the hosts from whose data this recovery continues, although no survey has inspected it."""
    if roles.diagnosis.verdict is Verdict.RESTORE:
        return set()
    hosts = {roles.diagnosis.survivor} if _is_survivor_unchecked(roles) else set()
    markers = [facts.marker for facts in roles.reached.values() if facts.marker]
    # Once hosts have joined, only the markers show where their data came from. One that was away may have an old marker.
    recovery = max((marker.recovery for marker in markers), default="")
    for marker in markers:
        if _has_lost_survivor(marker, roles):
            continue  # The cluster continues from older data, and not from that which the marker names.
        if marker.recovery == recovery:
            hosts.update(marker.uninspected)
    return hosts


def _has_lost_survivor(marker: Marker, roles: Roles) -> bool:
    """Return whether one of the original members has taken the place of the survivor that was to be forced."""
    survivor = roles.reached.get(roles.diagnosis.survivor)
    if survivor is None or survivor.name == marker.survivor:
        return False
    return marker.forces and own_id(survivor) in marker.member_ids


def _is_survivor_unchecked(roles: Roles) -> bool:
    """Return whether the cluster is to continue from one member's data, which nothing has confirmed yet."""
    diagnosis = roles.diagnosis
    facts = roles.reached.get(diagnosis.survivor)
    if facts is None or facts.database_damage is not None:
        return False  # The survey has inspected it.
    if {*diagnosis.members, *diagnosis.to_start} != {facts.name}:
        return False  # Several members are compared with each other.
    if facts.own_marker and facts.own_marker.restore:
        return False  # Its data is a verified snapshot, and its backup has the data that was replaced.
    return bool(diagnosis.joiners or diagnosis.to_start or roles.hosts(Role.UNVERIFIED_SURVIVOR))


@dataclass(frozen=True)
class Roles:
    """Assigns roles to hosts, from the survey and the diagnosis."""

    inventory: Inventory
    diagnosis: HostDiagnosis
    reached: Mapping[str, HostFacts]
    """The reachable etcd hosts."""
    all_reached: Mapping[str, AnyFacts]
    """The reachable etcd hosts and client-only hosts."""
    orders: Sequence[CertificateOrder]
    """The certificates that have to be issued."""
    without_member: Collection[str] = ()
    """The hosts that respond over SSH, but on which no member could be identified. They are emptied or declared lost."""
    emptied_joiners: Collection[str] = ()
    """Those of them that are to join once a trial start has shown their settings."""

    def hosts(self, role: str) -> tuple[str, ...]:
        """Return the hosts that have a role, in inventory order. Raises ValueError for an unknown role."""
        chosen = role.select(self) if isinstance(role, LocalRole) else self._by_role.get(role)
        if chosen is None:
            raise ValueError(f"expected a role ({', '.join(Role)}), found {role!r}")
        return tuple(name for name in (CONTROL_NODE, *self.inventory.step_host_names) if name in chosen)

    @property
    def rollback_plan(self) -> HostRollbackPlan:
        return self.diagnosis.plan(HostRollbackPlan)

    @cached_property
    def _by_role(self) -> dict[str, set[str]]:
        diagnosis = self.diagnosis
        reached = self.reached
        survivor = {diagnosis.survivor}
        affected = self._affected()
        final = {diagnosis.survivor, *diagnosis.members, *diagnosis.to_start, *diagnosis.joiners}
        final -= set(diagnosis.retiring)
        pods = {name for name, facts in reached.items() if facts.advisor.is_run_by_kubelet} & affected
        kubeadm = {name for name, facts in reached.items() if facts.advisor.restarts_on_edit}
        unedited = kubeadm | {name for name, facts in reached.items() if not facts.advisor.edits_settings}
        ordered = {order.host for order in self.orders}
        restored = set(diagnosis.members) if diagnosis.verdict is Verdict.RESTORE else set()
        pod = self._pod_without_quorum()
        marked = set(self.rollback_plan.hosts)
        bump = diagnosis.plan(BumpPlan).record
        bumped = {name for name in survivor if is_bump_pending(reached.get(name), bump)}
        moved = {
            name for name, facts in reached.items() if facts.move and (facts.move.settings or facts.move.certificates)
        }
        return {
            **{group: set(names) for group, names in self.inventory.groups.items()},
            Role.CONTROL_NODE: {CONTROL_NODE},
            Role.ANSIBLE: {CONTROL_NODE} if self.inventory.ansible_inventory else set(),
            Role.ANY_UNREACHABLE: {CONTROL_NODE} if set(self.inventory.host_names) - set(reached) else set(),
            Role.INVENTORY: set(self.inventory.all_names),
            Role.REACHED: set(reached),
            Role.CLIENT_HOSTS: set(self.all_reached) & set(self.inventory.client_host_names),
            Role.GROUP_HOSTS: set(self.inventory.group_host_names),
            Role.MEMBERS: set(diagnosis.members),
            Role.STALE_MEMBERS: set(diagnosis.stale_members),
            Role.SURVIVOR: survivor,
            Role.HEALTHY_SURVIVOR: survivor & {name for name, facts in reached.items() if facts.api.is_healthy},
            Role.V2_SURVIVOR: survivor & self._with_v2(),
            Role.UNVERIFIED_SURVIVOR: self._unverified_survivor(),
            Role.BUMPED: bumped,
            Role.FORCED_ON_COPY: {
                name for name in bumped if self._is_quorum_lost and _can_force_on_copy(reached[name], bump)
            },
            Role.RESTARTED_LAST: self._restarted_last(final) - bumped,
            Role.AFFECTED: affected,
            Role.OTHERS: set(diagnosis.others),
            Role.JOINERS: set(diagnosis.joiners),
            Role.NEW_MEMBERS: set(diagnosis.joiners) & set(diagnosis.others),
            Role.FINAL_MEMBERS: final,
            Role.RESTORED: restored,
            Role.INCOMING: restored | set(diagnosis.joiners),
            Role.PREPARED_LATE: self._prepared_late() - ordered,
            Role.MOVED: final & moved,
            Role.NEEDS_CERTIFICATES: {order.host for order in self.orders if not order.is_renewal},
            Role.HAS_CERTIFICATE_REQUESTS: ordered | {name for name, facts in reached.items() if facts.issuing.there},
            Role.CA_HOSTS: {name for name, facts in reached.items() if facts.ca.has_key} - affected,
            Role.PODS: pods,
            Role.FINAL_PODS: (pods & final) - kubeadm,
            Role.KUBEADM_SURVIVOR: survivor & kubeadm,
            Role.EDITABLE_SURVIVOR: survivor - unedited,
            Role.KUBEADM_MEMBERS: final & kubeadm,
            Role.EDITABLE_MEMBERS: final - unedited,
            Role.FAILING_SURVIVOR: survivor if pod and pod.advisor.is_killed_without_quorum(pod) else set(),
            Role.PROBED_MEMBERS: self._probed_members(),
            Role.PROBED_SURVIVOR: survivor if pod and pod.unit.probed and pod.unit.runtime.runs_at_boot else set(),
            Role.EMPTIED: self._emptied() | set(diagnosis.other_cluster),
            Role.EARLY_MASTERS: self._with_client(Role.MASTERS) if self._is_large and not bumped else set(),
            Role.MASTERS: self._with_client(Role.MASTERS),
            Role.FLANNEL: self._with_client(Role.FLANNEL),
            Role.KUBERNETES: self._with_client(Role.KUBERNETES),
            Role.CONTROL_PLANE: {CONTROL_NODE} if self._with_client(Role.KUBERNETES) else set(),
            Role.MARKED: marked,
        }

    @property
    def _is_quorum_lost(self) -> bool:
        return self.diagnosis.verdict is Verdict.LOST

    @property
    def _is_large(self) -> bool:
        """Whether comparing the survivor's database takes long enough to delay clients that could write."""
        survivor = self.reached.get(self.diagnosis.survivor)
        return survivor is not None and has_large_database(survivor) and not is_out_of_space(survivor)

    def _with_client(self, role: Role) -> set[str]:
        return {name for name, facts in self.all_reached.items() if role.value in client_roles(facts)}

    def _affected(self) -> set[str]:
        diagnosis = self.diagnosis
        changed = {diagnosis.survivor, *diagnosis.others, *diagnosis.to_start, *diagnosis.joiners}
        if diagnosis.verdict is Verdict.RESTORE:
            changed.update(diagnosis.members)
        changed.update(name for work in diagnosis.repairs for name in work.hosts)
        return changed | self._probed_members() | self._leftovers()

    def _prepared_late(self) -> set[str]:
        """Return the hosts whose configuration need not be backed up yet, because no abort would have to restore it."""
        if not self._is_quorum_lost or self.inventory.steps:  # A site's step may rely on the early backup.
            return set()
        repaired = {name for work in self.diagnosis.repairs for name in work.hosts}
        hosts = set()
        for name, facts in self.reached.items():
            # A pod's fence moves its manifest, and the kubelet then deletes its log.
            is_edited = name in repaired or facts.move or facts.advisor.is_run_by_kubelet
            if is_dataless(self.diagnosis, facts) and not (is_edited or facts.ca.has_key):
                hosts.add(name)
        return hosts

    def _probed_members(self) -> set[str]:
        """Return the members of a quorum whose liveness probe would kill them while another member joins.

        Members whose probe is already removed are included. If a run was killed right after that edit, the pod may still
        be restarting, and it has to be healthy before the next pod is edited.
        """
        if not self.diagnosis.joiners or not self.diagnosis.acts or self._is_quorum_lost:
            return set()
        hosts = set()
        for name, facts in self.reached.items():
            if name not in (*self.diagnosis.members, *self.diagnosis.to_start):
                continue
            if probe_needs_all_members(facts) or (facts.unit.probe_removed and facts.unit.runtime.runs_at_boot):
                hosts.add(name)
        return hosts

    def _emptied(self) -> set[str]:
        """Return the hosts that would bootstrap a new cluster while the survivor's pod is down.

        This does not depend on the probe: an interrupted run may have removed it and left the pod stopped.
        """
        others = self.diagnosis.others if self._pod_without_quorum() else ()
        return {name for name in others if lacks_usable_data(self.reached[name])}

    def _pod_without_quorum(self) -> HostFacts | None:
        survivor = self.reached.get(self.diagnosis.survivor) if self._is_quorum_lost else None
        return survivor if survivor and survivor.advisor.is_run_by_kubelet else None

    def _unverified_survivor(self) -> set[str]:
        survivor = self.diagnosis.survivor
        is_pending = survivor in self.reached and self.reached[survivor].needs_verification
        return {survivor} if is_pending or self._is_quorum_lost else set()

    def _restarted_last(self, final: set[str]) -> set[str]:
        if (survivor := self.reached.get(self.diagnosis.survivor)) is None:
            return set()
        is_manual = survivor.forced and bool(survivor.manually_forced or survivor.was_found_forced)
        if not self._is_quorum_lost and (has_led_a_join(survivor) or not is_manual):
            return {survivor.name} if has_led_a_join(survivor) else set()
        members = [facts for name, facts in self.reached.items() if name in final]
        return {survivor.name} if can_restart_last(survivor, members, list(self.all_reached.values())) else set()

    def _with_v2(self) -> set[str]:
        """Return the hosts with the v2 API enabled whose keys can be read: from etcd, or without quorum from disk."""
        if self.diagnosis.down and self.diagnosis.to_start:  # The copy that precedes the start has the v2 store.
            return set()
        return {
            name
            for name, facts in self.reached.items()
            if facts.enables_v2 and (self._is_quorum_lost or facts.v2.served)
        }

    def _leftovers(self) -> set[str]:
        """Return the hosts with traces of a recovery, Requorum's or a manual one. The run must clear them or stop."""
        ends_complete = not self.diagnosis.missing
        hosts = set()
        for name, facts in self.reached.items():
            is_unfinished = facts.marker or facts.unit.fenced or manual_force_flags(facts)
            # These traces stay for as long as a member is missing.
            awaits_members = facts.unit.probe_removed or facts.forced_by
            if is_unfinished or (ends_complete and awaits_members):
                hosts.add(name)
        return hosts


def _can_force_on_copy(facts: HostFacts, bump: DatabaseBump | Restore | None) -> bool:
    """Return whether the forced start can be made on the copy that is bumped.

    An alarm is repaired on the running member first: CORRUPT blocks the sandbox's reads, and NOSPACE needs a compaction,
    which etcd would consider done after a bump.
    """
    return isinstance(bump, DatabaseBump) and not has_alarm(facts, "CORRUPT") and not is_out_of_space(facts)


_QUORUM_WITHOUT_ONE = 3
"""The smallest cluster that accepts writes while one member restarts."""


def can_restart_last(survivor: HostFacts, members: Sequence[HostFacts], hosts: Sequence[AnyFacts]) -> bool:
    """Return whether a forced survivor can keep running until the other `members` carry the quorum.

    etcd reads the flag only at a start, and it leaves every start path as soon as the process serves. So that process may
    lead the joins, provided that nothing can start it again with its own arguments and that its timers suit a cluster.
    That excludes:

    - Fewer than three members. The restart would stop writes in any case.
    - Members without learners. Each join stops writes then, and a failed one needs another forced start.
    - A container or a pod, whose own arguments keep the flag, and an etcd that a wrapper could start again.
    - Clients on `hosts` that the recovery points at the survivor alone. They would lose it a second time.
    """
    return (
        len(members) >= _QUORUM_WITHOUT_ONE
        and has_learners(survivor, members)
        and survivor.advisor.can_lead_joins_while_forced(survivor)
        and not any(client_roles(facts) for facts in hosts)
    )


def has_led_a_join(survivor: HostFacts) -> bool:
    """Return whether an earlier run has left the forced process running with other voters.

    They may need it for the quorum, so its restart waits until this run has completed the joins.
    """
    listed = survivor.api.members
    return (
        survivor.forced
        and listed is not None
        and len(listed.voters) > 1
        and survivor.advisor.can_lead_joins_while_forced(survivor)
    )
