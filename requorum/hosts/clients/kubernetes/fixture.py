"""The object behind the `control_plane` fixture: which hosts are stopped and started when, and the changes for that.

An API server's watch cache is never newer than its process. So every API server that may have seen lost writes is stopped
before etcd is, and is started only once its endpoints serve the recovered data.
"""

from collections.abc import Callable, Collection, Iterable
from itertools import chain
from typing import ClassVar

from requorum.audit.journal.records import StepEnded
from requorum.common import invocation
from requorum.common.parsing.urls import THIS_MACHINE
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.common.threads import map_concurrently, read_each
from requorum.hosts.clients.base import ClientFixture
from requorum.hosts.clients.kubernetes import endpoint, old_address, operations
from requorum.hosts.clients.kubernetes.changes import StartComponents
from requorum.hosts.clients.kubernetes.facts import API, COMPONENTS, ControlPlaneHost, control_plane_of, manifest_path
from requorum.hosts.clients.kubernetes.verify import Verifier
from requorum.hosts.diagnosis.control_plane import advise_renewal
from requorum.hosts.diagnosis.endpoints import (
    check_endpoints_known,
    disagreements,
    follows_members,
    host_of_url,
    uses_own_member,
)
from requorum.hosts.diagnosis.preflight.certificates import REPAIR
from requorum.hosts.diagnosis.preflight.clocks import check_clock
from requorum.hosts.diagnosis.preflight.start_failures import lacks_usable_data
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.pki.kubeadm_pki import API_SERVER
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.recovery.fixtures.client_host import ClientHost
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.comparisons.hashes import page_bounds
from requorum.run.change import Change

EXPIRED = "kubernetes-certificate-expired"


class ControlPlane(ClientFixture[ControlPlaneHost]):
    """The Kubernetes control plane on the reachable hosts.

    Example:
        executor.apply_concurrently(control_plane.start(control_plane.serving_at_end))
    """

    fact: ClassVar[str] = ControlPlaneHost.name
    _state = staticmethod(control_plane_of)

    def __init__(self, run: Run) -> None:
        super().__init__(run)
        self.hosts = run.hosts(Role.KUBERNETES)
        """The hosts with an API server that uses this etcd."""

    def __repr__(self) -> str:
        return f"the control plane of {self._cluster}"

    # Which hosts

    def is_stacked(self, name: str) -> bool:
        """Return whether a host's API server uses only that host's member."""
        return uses_own_member(name, self.surveyed(name), self.addresses)

    def follows_members(self, name: str) -> bool:
        """Return whether a host's API server has to list the members."""
        return follows_members(name, self.surveyed(name), self.addresses)

    @property
    def to_stop(self) -> list[str]:
        """The hosts whose components may have cached lost objects, or are about to lose their member."""
        diagnosis = self._cluster.diagnosis
        reached = self._cluster.reached
        is_forced = any(facts.forced for facts in reached if facts.name == diagnosis.survivor)
        if self._cluster.is_replaced or is_forced or diagnosis.discarded:
            return list(self.hosts)
        was_replaced = bool(diagnosis.stale_members) or any(facts.forced_by or facts.restored_by for facts in reached)
        hosts = []
        for name in self.hosts:
            member_changes = name in (*diagnosis.others, *diagnosis.joiners)
            was_unreachable = ClientHost(self._run, name).was_unreachable
            if was_unreachable or (member_changes and (was_replaced or self.is_stacked(name))):
                hosts.append(name)
        return hosts

    @property
    def to_stop_after_fence(self) -> list[str]:
        """Those of `to_stop` on which etcd is a pod without data.

        A stop restarts the kubelet. That would end this pod's back-off, and it might bootstrap a cluster or rejoin.
        """
        pods = [facts for facts in self._cluster.reached if facts.advisor.is_run_by_kubelet]
        emptied = {facts.name for facts in pods if not facts.api.is_healthy and lacks_usable_data(facts)}
        return [name for name in self.to_stop if name in emptied and name in self._cluster.diagnosis.others]

    @property
    def to_stop_first(self) -> list[str]:
        """The rest of `to_stop`. These are stopped before etcd is."""
        later = self.to_stop_after_fence
        return [name for name in self.to_stop if name not in later]

    @property
    def serving_before_joins(self) -> list[str]:
        """The hosts whose API servers have a working member before any host has joined."""
        diagnosis = self._cluster.diagnosis
        return self._served_by({diagnosis.survivor, *diagnosis.members} - {*diagnosis.others, *diagnosis.joiners})

    @property
    def serving_at_end(self) -> list[str]:
        """The hosts whose API servers have a working member when this run has finished."""
        return self._served_by(self._run.hosts(Role.FINAL_MEMBERS))

    def _served_by(self, members: Collection[str]) -> list[str]:
        return [name for name in self.hosts if name in members or not self.is_stacked(name)]

    @property
    def ended_by_retirement(self) -> list[str]:
        """The hosts with a running API server whose only member is about to be retired."""
        retiring = [name for name in self.hosts if name in self._cluster.diagnosis.retiring]
        return [name for name in retiring if self.is_stacked(name) and API in self.surveyed(name).running]

    @property
    def to_resume_on_abort(self) -> list[str]:
        """The hosts whose components an abort starts again: all but those whose only member stays fenced."""
        stopped = [name for name in self.hosts if self.surveyed(name).pending_restarts]
        fenced = [n for n in stopped if self.is_stacked(n) and self._cluster.member(n).read_facts("unit").unit.fenced]
        return [name for name in stopped if name not in fenced]

    # Before the recovery

    def problems(self, name: str) -> list[Problem]:
        """Return what prevents the components on a host from being stopped, edited and started safely."""
        state = self.surveyed(name)
        problems = [*ClientHost(self._run, name).problems]
        if name in self.ended_by_retirement and not self.serving_at_end:
            summary = (
                "Its API server uses only the member that is to be retired, and no other API server would be left."
            )
            remedy = f"List the members that stay under --etcd-servers in {state.path}, or retire fewer hosts."
            problems.append(Problem("retire-last-api-server", name, summary, remedy))
        # Once its member has been removed, a refusal would only keep the host from being fenced.
        diagnosis = self._cluster.diagnosis
        if name in diagnosis.retiring and name in diagnosis.members and self.is_stacked(name):
            problems += self.check_endpoint([name])
        if name in self.to_stop or self.follows_members(name) or self._run.mode == "checks":
            problems += [
                Problem(
                    "kubernetes-manifest-copy",
                    name,
                    f"{path} also defines a control plane pod. The kubelet runs it, so the pod could not be stopped.",
                    sh(
                        t"Move the copy away. That can restart the pod, so do it on one host at a time:\n"
                        t"  mv {path} {KUBEADM.aside_directory:raw}/"
                    ),
                )
                for path in state.copies
            ]
        if self.follows_members(name):
            problems += check_endpoints_known(name, state, self.addresses)
            if reason := state.config.uneditable:
                remedy = f"List all endpoints in one flag in {state.path}, separated by commas."
                problems.append(Problem("kubernetes-manifest-not-editable", name, reason, remedy))
            if self._restarts_while_serving(name):  # the next host must wait until this one is known to be back
                harmless = ("kubernetes-manifest-missing", old_address.CODE)
                problems += [problem for problem in self.obstacles(name) if problem.code not in harmless]
        return problems

    def check_endpoint(self, leaving: Iterable[str]) -> list[Problem]:
        """Return a problem for each of these hosts to which the cluster's endpoint leads. Raises RemoteError."""

        def read(name: str) -> list[endpoint.Endpoint]:
            script = endpoint.read_command(self.surveyed(name))
            advice = "Check that host's kubeconfigs in /etc/kubernetes, then rerun."
            return self._query(name, script, endpoint.parse, "the control plane's endpoint", advice, seconds=90)

        staying = self.serving_at_end
        endpoints = list(chain.from_iterable(map_concurrently(read, staying)))
        # An address that a host which stays has too, such as that of a bridge, does not lead away from it.
        shared = set(THIS_MACHINE).union(*map(self._list_names, staying))
        problems = []
        for name in leaving:
            problems += endpoint.check_leads_elsewhere(name, self._list_names(name) - shared, endpoints)
        return problems

    def _list_names(self, host: str) -> set[str]:
        """Return the names and addresses of a host, including any floating address that it has now."""
        names = {address for address, owner in self.all_addresses.items() if owner == host}
        if facts := self._run.all_reached.get(host):
            names.update(facts.machine.addresses)
        return names

    @property
    def has_rolling_restart(self) -> bool:
        """An API server that may be working is restarted, so each must be ready before the next one stops."""
        return any(map(self._restarts_while_serving, self.hosts))

    def _restarts_while_serving(self, name: str) -> bool:
        """Return whether a host's API server may be working, and has to be restarted for other endpoints."""
        state = self.surveyed(name)
        final = frozenset(self._run.hosts(Role.FINAL_MEMBERS))
        is_serving = API in state.running and name not in self.to_stop and self._run.mode != "checks"
        return is_serving and bool(disagreements(name, state, final, self.addresses))

    def _left_expired(self, name: str) -> list[str]:
        """Describe a host's expired certificates that this run does not replace."""
        expired = self.surveyed(name).expired
        orders = self._run.orders() if expired else []
        issued = tuple(f"{path} " for order in orders if order.host == name for path, _, _ in order.files)
        return [description for description in expired if not description.startswith(issued)]

    def _can_be_queried(self, name: str) -> bool:
        """Return whether a host has what a query of its API server needs. If not, that is listed as a manual task.

        Kubernetes' own certificates expire on the same day as etcd's, and a repair replaces only etcd's.
        """
        is_repair = any(work.name == REPAIR for work in self._cluster.diagnosis.repairs)
        return not self.surveyed(name).missing and not (is_repair and self._left_expired(name))

    def known_fault(self, name: str) -> str:
        """Return why a host's control plane cannot work whatever etcd does; empty if no such reason is known."""
        if address := old_address.find_old_address(self._run.all_reached[name]):
            return f"Its files still have the old address {address.old}."
        return "Its own certificates are not valid now." if self._left_expired(name) else ""

    def _check_certificates(self, name: str) -> list[Problem]:
        expired = self._left_expired(name)
        facts = self._run.reached.get(name)
        if not expired:
            return []
        if facts and (wrong_clock := check_clock(facts)):  # kubeadm would issue useless certificates.
            return wrong_clock
        needs_all = any(API_SERVER in description for description in expired)
        remedy = advise_renewal(facts.ca.kubeadm if facts and not needs_all else None)
        return [Problem(EXPIRED, name, f"The API server cannot be used: {', and '.join(expired)}.", remedy)]

    def obstacles(self, name: str) -> list[Problem]:
        """Return why a host's control plane may not come back or cannot be verified. That does not block a forced start."""
        state = self.surveyed(name)
        problems = self._check_certificates(name)
        problems += [
            Problem(
                "kubernetes-cannot-verify",
                name,
                f"The host lacks {what}, so its API server cannot be verified.",
                "Install curl on that host." if what == "curl" else "Create it:\n  kubeadm init phase kubeconfig admin",
            )
            for what in state.missing
        ]
        problems += old_address.check_address(self._run.all_reached[name])
        return problems + [
            Problem(
                "kubernetes-manifest-missing",
                name,
                f"{manifest_path(component)} is missing, so {component} does not run on this host.",
                "If the manifest was moved away, move it back once etcd is recovered.",
            )
            for component in COMPONENTS
            if component not in state.components
        ]

    def manual_tasks(self, name: str) -> list[str]:
        """Return what is left to do on a host. A step that has renewed etcd's certificates there has named the others."""
        facts = self._run.reached.get(name)
        is_repair = any(work.name == REPAIR and name in work.hosts for work in self._cluster.diagnosis.repairs)
        is_named = is_repair and facts is not None and facts.ca.kubeadm is not None
        return [str(problem) for problem in self.obstacles(name) if not (is_named and problem.code == EXPIRED)]

    def notes(self, name: str) -> list[str]:
        """Return what the operator should know about a host, although it does not block the recovery."""
        state = self.surveyed(name)
        known = self.addresses
        # The commands for these restart the kubelet. That would disturb the recovery, so they are printed only at its end.
        obstacles = [problem for problem in self.obstacles(name) if problem.code not in (old_address.CODE, EXPIRED)]
        notes = [f"{problem.summary}\n{problem.remedy}" for problem in (*obstacles, *self.unserved(name))]
        if not self.follows_members(name) and not self.is_stacked(name):
            notes.append(
                f"The API server uses {state.config.urls[0]}, which is no host of the inventory. Requorum takes it for a "
                "proxy or load balancer, and does not edit it. Its backends must be the members."
            )
        return notes + [
            f"--etcd-servers-overrides has {entry}. Requorum does not edit it. Remove former members from it by hand."
            for entry in state.config.overrides
            if any(host_of_url(url, name, known) not in ("", name) for url in entry.partition("#")[2].split(";"))
        ]

    # Changes

    def _on_each(self, names: Iterable[str], operation: Callable[[AnyFacts], list[Change]]) -> list[Change]:
        """Read these hosts again, all at once, and return the changes of an operation for each."""
        clients = [ClientHost(self._run, name) for name in names]
        return [change for facts in map_concurrently(self.facts, clients) for change in operation(facts)]

    def _set_endpoints(self, facts: AnyFacts, hosts: Collection[str], *, restart: bool) -> list[Change]:
        return operations.start(facts, operations.set_endpoints(facts, hosts, self.urls, self.addresses))

    def stop(self, names: Iterable[str]) -> list[Change]:
        """Return the changes that stop the components on these hosts."""
        return [change for name in names for change in operations.stop(self._run.all_reached[name])]

    def stop_for_member_restart(self, name: str) -> list[Change]:
        """Return the changes that stop an API server whose only member is a pod that is about to restart.

        It could not serve meanwhile, and the kubelet would wait for its answer before starting the pod.
        """
        is_in_the_way = (
            name in self.hosts and self.is_stacked(name) and self._run.reached[name].advisor.is_run_by_kubelet
        )
        return self._on_each([name], operations.stop_api_server) if is_in_the_way else []

    def start(self, names: Iterable[str]) -> list[Change]:
        """Return the changes that start whatever is not running on these hosts.

        An API server that is stopped anyway gets the final members as its endpoints, which saves it a second restart. Those
        that have yet to join are fenced, so they cannot serve it old data.
        """
        final = self._run.hosts(Role.FINAL_MEMBERS)

        def operation(facts: AnyFacts) -> list[Change]:
            is_stopped = API not in control_plane_of(facts).active
            return self._set_endpoints(facts, final, restart=False) if is_stopped else operations.start(facts, [])

        return self._on_each(names, operation)

    def follow_members(self, client: ClientHost) -> list[Change]:
        """Return the changes that restart an API server with the current members, if it lists others."""
        changes = self.set_all_endpoints(client) if self.follows_members(client.name) else []
        if self.has_rolling_restart:
            return changes
        # An API server that does not start must not keep the recovery from ending. A later step reports it.
        return [change for change in changes if not isinstance(change, StartComponents)]

    def release_leases(self, names: Iterable[str]) -> list[Change]:
        """Return the changes that release the leases of the processes that were stopped on these hosts."""
        reached = [self._run.all_reached[name] for name in names if self._can_be_queried(name)]
        return [change for facts in reached for change in operations.release_leases(facts)]

    def remove_originals(self) -> list[Change]:
        """Return the changes that remove the saved manifests, provided that the cluster is at full membership."""
        listing = [ClientHost(self._run, name) for name in self.hosts if self.follows_members(name)]
        return [
            change
            for client in listing
            for change in self.remove_original(client, complete=self._cluster.ends_complete)
        ]

    def roll_back(self, names: Iterable[str]) -> list[Change]:
        """Return the changes that put the parked manifests back on these hosts."""
        return self._on_each(names, operations.roll_back)

    # Verifying

    @property
    def advice_after_failure(self) -> str:
        """What to add when the verification fails. The run then goes on, so a rerun does not repeat it."""
        check = invocation.plain("checks")
        return (
            f"etcd is recovered, and accepts writes. Once you have corrected the control plane, verify it:\n  {check}"
        )

    def has_failed(self, step: Callable[..., None]) -> bool:
        """Return whether a step has failed in this run."""
        ends = (entry.record for entry in self._run.journal.entries() if isinstance(entry.record, StepEnded))
        return any(end.outcome == "failed" and end.step.partition("[")[0] == step.__name__ for end in ends)

    def still_parked(self, names: Iterable[str]) -> list[str]:
        """Return those of these hosts on which a manifest is parked now."""
        return [name for name, state in self._read_states(names).items() if state.pending_restarts]

    def not_stopped(self, names: Iterable[str]) -> list[str]:
        """Describe the components on these hosts that have a process, or a manifest from which the kubelet starts one."""
        findings = []
        for name, state in self._read_states(names).items():
            for component in self.surveyed(name).components:
                if component in state.active:
                    findings.append(f"{name} has {manifest_path(component)}")
                if component in state.running:
                    findings.append(f"{component} is running on {name}")
        return findings

    def _read_states(self, names: Iterable[str]) -> dict[str, ControlPlaneHost]:
        """Read the control plane on these hosts again, all at once."""
        return read_each(names, lambda name: self.now(ClientHost(self._run, name)))

    def edited_endpoints(self) -> tuple[str, ...]:
        """Return the endpoints of the first API server that lists others than it did originally; empty if none does."""
        states = (self.now(ClientHost(self._run, name)) for name in self.hosts if self.follows_members(name))
        return next(
            (state.config.urls for state in states if state.original and state.original.urls != state.config.urls), ()
        )

    def verifier(self, names: Iterable[str]) -> Verifier:
        """Return the checks of the API servers on those of these hosts that can be queried, and can work."""
        expected = [name for name in names if not self.known_fault(name)]
        usable = {name: self.surveyed(name) for name in expected if self._can_be_queried(name)}
        run = self._run
        member = self._cluster.diagnosis.survivor
        return Verifier(run, usable, member, lambda: page_bounds(run.remotes[member], run.reached[member]))
