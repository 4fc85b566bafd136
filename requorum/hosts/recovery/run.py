"""A run on hosts: its connections, and the survey and roles that it acts on."""

import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import KW_ONLY, dataclass, field, replace
from functools import partial
from typing import Any, TypeVar, cast

from requorum.common.decisions import Decisions
from requorum.common.problems import Problem
from requorum.common.request import Request
from requorum.common.wording import Lasting
from requorum.etcd.api.timeouts import SLOW_REQUEST_SECONDS, has_timed_out
from requorum.etcd.config.agreement import MemberSettings
from requorum.hosts.changes.model import HostModel
from requorum.hosts.diagnosis.bump import describe_second_cluster
from requorum.hosts.diagnosis.endpoints import host_addresses, names_used_by_clients
from requorum.hosts.diagnosis.marker import make_marker
from requorum.hosts.diagnosis.preflight.certificates import CertificateOrder, Renewal, certificate_orders
from requorum.hosts.diagnosis.preflight.hosts import is_added
from requorum.hosts.diagnosis.remembered import record_decisions
from requorum.hosts.diagnosis.restores import RestorePlan
from requorum.hosts.diagnosis.rollback import HostRollbackPlan, is_marker_lost
from requorum.hosts.diagnosis.shared_settings import read_member_settings
from requorum.hosts.diagnosis.unfinished_repairs import PostponedRepairs
from requorum.hosts.diagnosis.verdict.members import find_emptied_joiners, may_join
from requorum.hosts.diagnosis.verdict.postponed import Postponed
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts import cluster_addresses
from requorum.hosts.facts.client_host import AnyFacts, ClientHostFacts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.facts.without_member import emptied_hosts, hosts_without_member
from requorum.hosts.platform import Platform
from requorum.hosts.recovery.roles import Role, Roles, uninspected_hosts
from requorum.hosts.survey.clients import ClientHostSurveyor
from requorum.hosts.survey.comparisons.members import compare_members
from requorum.hosts.survey.discovery.discover import Hints
from requorum.hosts.survey.readers import PendingRead
from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory.decisions import with_decisions
from requorum.remote import LocalRunner, Remote, UnexpectedOutputError
from requorum.remote.dialler import Dialler, Silence
from requorum.remote.etcd_login import EtcdLogin
from requorum.run.base_run import BaseRun, ByType
from requorum.run.change import Shell
from requorum.run.executor import Executor
from requorum.run.patroni.plan import PatroniPlan
from requorum.run.roles import CONTROL_NODE
from requorum.run.unknown import UnreachableHost, as_unreachable
from requorum.run.verdict import Verdict

T = TypeVar("T")

GROUP_CONNECT_SECONDS = 5.0
"""The wait for a host that is only in a group. It is short, because etcd may be down meanwhile."""


@dataclass(frozen=True)
class Login:
    """What the login check has found. It is one of a diagnosis's plans."""

    auth_enabled: bool = False


@dataclass
class Run(BaseRun):
    """A run on hosts."""

    survey: Mapping[str, HostFacts | UnreachableHost] = field(default_factory=dict)
    """The survey of the etcd hosts, in inventory order."""
    _: KW_ONLY
    diagnosis: HostDiagnosis | None = None
    assumed: HostDiagnosis | None = None
    client_hosts: Mapping[str, ClientHostFacts | UnreachableHost] = field(default_factory=dict)
    """The survey of the client-only hosts."""
    platforms: Sequence[Platform[Run]] = ()

    def __post_init__(self) -> None:
        self.request = replace(self.request, decisions=self.inventory.decisions)
        self._open(dict.fromkeys(self.inventory.all_names))

    def _open(self, unreached: Mapping[str, Silence | None]) -> None:
        """Create what each process has for itself. `unreached` are the hosts that have not responded yet."""
        super().__post_init__()
        self._roles: dict[tuple[Verdict, str], Roles] = {}
        self._findings: dict[tuple[str, ...], list[str]] = {}
        hosts = (*self.inventory.etcd.hosts, *self.inventory.client_hosts)
        self.diallers = {h.name: Dialler(h, unreached[h.name]) for h in hosts if h.name in unreached}
        self._awaited: dict[str, PendingRead] = {}
        self.remotes = {
            h.name: Remote(h, on_command=self._record_command, owner=self.token, dialler=self.diallers.get(h.name))
            for h in hosts
        }
        for host in self.inventory.group_hosts:
            self.remotes[host.name] = Remote(
                host, connect_seconds=GROUP_CONNECT_SECONDS, on_command=self._record_command, locks_changes=False
            )
        for name, facts in self.reached.items():
            self.remotes[name].variables = facts.variables
        members = {name: self.remotes[name] for name in self.inventory.host_names}
        for remote in members.values():
            remote.etcd_login = EtcdLogin(self.inventory.etcd.auth)
            remote.cluster_variables = partial(self._list_cluster_variables, remote.name)
        lost = frozenset(host.name for host in self.inventory.etcd.hosts if host.lost)
        backup = str(self.inventory.backup.directory)
        hints = {host.name: Hints.of(host) for host in self.inventory.etcd.hosts}
        self.surveyor = Surveyor(
            members,
            backup,
            self.platforms,
            lost,
            hints=hints,
            list_backups=lambda: self.newest_backups.result().backups,
        )
        client_hosts = {name: self.remotes[name] for name in self.inventory.client_host_names}
        self.client_host_surveyor = ClientHostSurveyor(client_hosts, self.platforms)
        self.model: HostModel | None = None
        self.has_all_locks = False
        self.resources = ByType()
        self._origin = self

    def _list_cluster_variables(self, name: str) -> dict[str, str]:
        return cluster_addresses.variables(self.survey, self.inventory.host(name))

    def allow_more_time(self, name: str, error: str) -> bool:
        """Lengthen etcdctl's timeout on a host if this error says that it was too short. Return whether to ask again.

        On a slow disk, even the member list waits for a commit of the database. A recovery must not fail for that.
        """
        was_too_short = "deadline exceeded" in error and has_timed_out(error)
        if not self.changes or self.remotes[name].etcd_seconds or not was_too_short:
            return False
        self.remotes[name].etcd_seconds = SLOW_REQUEST_SECONDS
        return True

    def __getstate__(self) -> dict[str, Any]:
        """Also pass on what the diallers know of the hosts that have not responded."""
        handovers = {name: handover for name, dialler in self.diallers.items() if (handover := dialler.handover)}
        return super().__getstate__() | {"diallers": handovers}

    def __setstate__(self, state: dict[str, Any]) -> None:
        self.__dict__.update(state)
        self._open(state["diallers"])
        if self.mode == "plan":
            self.make_model()

    @property
    def current_diagnosis(self) -> HostDiagnosis:
        return cast(HostDiagnosis, super().current_diagnosis)

    def decide(self, decisions: Decisions) -> None:
        """Put these flags in place of the present ones."""
        self.inventory = with_decisions(self.inventory, decisions)
        self.surveyor = replace(self.surveyor, lost=frozenset(h.name for h in self.inventory.etcd.hosts if h.lost))

    def adopt(self, diagnosis: HostDiagnosis | None) -> None:
        """Store a diagnosis. That of a restore comes with its own survey, and may begin another recovery."""
        self.diagnosis = diagnosis
        self.survey = (diagnosis and diagnosis.plan(RestorePlan).survey) or self.survey
        self.adopt_recovery()

    def with_diagnosis(self, diagnosis: HostDiagnosis | None) -> Run:
        """Return a view of this run that has adopted a diagnosis."""
        view = self._view()
        view.adopt(diagnosis)
        view.assumed = self.assumed and diagnosis  # Otherwise the assumed outage would hide it.
        return view

    def with_request(self, request: Request) -> Run:
        """Return a view of this run as if the operator had asked for something else."""
        view = self._view()
        view.request = request
        view.decide(request.decisions)
        return view

    def without_joiners(self, names: Collection[str]) -> Run:
        """Return a view of this run as if `rejoin` in the inventory also excluded these hosts."""
        view, inventory = self._view(), self.inventory
        rejoin = tuple(name for name in inventory.host_names if name not in names and may_join(inventory, name))
        view.inventory = replace(inventory, etcd=replace(inventory.etcd, rejoin=rejoin))
        return view

    def _view(self) -> Run:
        """Return a copy that shares the connections, the journal and the resources. It is only for reading."""
        view = object.__new__(type(self))  # `copy` would open new connections, as for a worker
        view.__dict__.update(self.__dict__)
        return view

    def resource(self, kind: type[T], make: Callable[[Run], T]) -> T:
        """Return this process's only object of a kind, such as a cache. `make` gets the run itself, never a view."""
        existing = self.resources.get(kind)
        return self.resources.put(make(self._origin)) if existing is None else existing

    def make_model(self) -> None:
        """Make the executors simulate their changes, starting from the survey."""
        beside = {name: facts for name, facts in self.client_hosts.items() if isinstance(facts, ClientHostFacts)}
        written = {name: replace(f, conf=f.move.written) if f.move else f for name, f in self.reached.items()}
        self.model = HostModel(written, client_hosts=beside)

    @property
    def reached(self) -> dict[str, HostFacts]:
        """The facts of the etcd hosts that the survey reached, in inventory order."""
        return {name: facts for name, facts in self.survey.items() if isinstance(facts, HostFacts)}

    @property
    def all_hosts(self) -> dict[str, AnyFacts | UnreachableHost]:
        """The survey of all hosts, with the client-only hosts last."""
        return {**self.survey, **self.client_hosts}

    @property
    def all_reached(self) -> dict[str, AnyFacts]:
        """The facts of all hosts that the survey reached, including client-only hosts."""
        return {name: facts for name, facts in self.all_hosts.items() if not isinstance(facts, UnreachableHost)}

    @property
    def unreachable_client_hosts(self) -> tuple[str, ...]:
        return tuple(name for name, facts in self.client_hosts.items() if isinstance(facts, UnreachableHost))

    @property
    def _unreachable_since_force(self) -> tuple[str, ...]:
        """The hosts whose clients a later run has to restart: they are unreachable, or their work is postponed."""
        before = (name for facts in self.reached.values() for name in facts.unreachable_at_force)
        still = (name for name in before if name not in self.all_reached)
        postponed = self.current_diagnosis.plan(Postponed).hosts(Role.MASTERS, Role.FLANNEL)
        return tuple(dict.fromkeys((*self.unreachable_client_hosts, *still, *postponed)))

    @property
    def checks_readiness(self) -> bool:
        """This is `--preconditions` on a healthy cluster, so the steps are evaluated for assumed outages."""
        diagnosis = self.diagnosis
        is_healthy = diagnosis is not None and diagnosis.verdict is Verdict.HEALTHY and diagnosis.may_continue
        return self.mode == "preconditions" and is_healthy

    @contextmanager
    def assuming(self, outage: HostDiagnosis) -> Iterator[None]:
        """Within the block, roles and fixtures follow this diagnosis. Raises RuntimeError unless `checks_readiness`."""
        if not self.checks_readiness:
            raise RuntimeError("an outage can be assumed only by --preconditions on a healthy cluster")
        self.assumed = outage
        try:
            yield
        finally:
            self.assumed = None

    def find_once(self, subject: tuple[str, ...], find: Callable[[], list[str]]) -> list[str]:
        """Return the result of a test. If `checks_readiness`, that of an earlier check or assumed outage still counts."""
        if not (self.checks_readiness and subject in self._findings):
            self._findings[subject] = find()
        return list(self._findings[subject])

    @property
    def is_restoring(self) -> bool:
        """This run is to begin or continue a restore of any kind, even if it is refused."""
        is_resumed = any(marker.restore and marker.restore.replayed for marker in self.own_markers)
        is_salvage = self.diagnosis is not None and self.diagnosis.plan(RestorePlan).is_salvage
        return is_resumed or is_salvage or bool(self.request.restore or self.request.to_revision)

    @property
    def is_drill(self) -> bool:
        """This run begins or continues a drill. Without the flag, one that has stopped no majority is only undone."""
        markers = [marker for marker in self.own_markers if marker.drill]
        is_restart = self.diagnosis is not None and self.diagnosis.verdict is Verdict.RESTARTABLE
        if markers and is_restart and self.recovery != self.name and self.mode != "abort":
            return False  # A real failure has ended the drill, and this run only starts the members.
        is_serving = any(facts.api.is_healthy for facts in self.reached.values())
        is_forced = any(facts.forced_by and facts.forced_by.drill for facts in self.reached.values())
        return self.request.drill or (bool(markers) and (is_forced or not is_serving))

    @property
    def auth_enabled(self) -> bool:
        """The survivor was found to have v3 authentication enabled."""
        return self.diagnosis is not None and self.diagnosis.plan(Login).auth_enabled

    @property
    def rollback_plan(self) -> HostRollbackPlan:
        """The diagnosis's plan for an abort; an empty plan in any other run."""
        return self.diagnosis.plan(HostRollbackPlan) if self.diagnosis else HostRollbackPlan()

    @property
    def marker(self) -> Marker:
        """The marker for this recovery, with what the procedures have decided."""
        new = Marker(self.recovery, self.inventory.cluster, "", self.operator, self.name, plan=self.approved_plan)
        marker = make_marker(new, self.own_markers, self.current_diagnosis, self.reached)
        decided = record_decisions(self.inventory, self.survey, marker.survivor, self.own_markers)
        return replace(
            marker,
            unseen=self._unreachable_since_force,
            decided=decided,
            drill=self.is_drill,
            uninspected=self.hosts(uninspected_hosts),
            damage=max((earlier.damage for earlier in self.own_markers), default=""),
        )

    @property
    def backed_up(self) -> list[HostFacts]:
        """The hosts whose configuration is copied to the backup directory."""
        names = {*self.hosts(Role.AFFECTED), *self.hosts(Role.CA_HOSTS)}
        return [facts for name, facts in self.reached.items() if name in names]

    def list_clock_offsets(self) -> list[float]:
        return [facts.machine.clock_offset for facts in self.reached.values() if facts.machine.clock]

    def is_fenced(self, host: str) -> bool:
        return host in self.reached and self.reached[host].fenced

    def has_lost_marker(self, host: str) -> bool:
        """Return whether a host is the survivor of the resumed recovery and has lost its marker."""
        resumed = [marker for marker in self.own_markers if marker.survivor == host]
        return any(is_marker_lost(marker, self.survey) for marker in resumed)

    @property
    def own_markers(self) -> list[Marker]:
        """The markers that earlier runs of this recovery have written."""
        return [f.marker for f in self.reached.values() if f.marker and f.marker.recovery == self.recovery]

    def adopt_recovery(self) -> None:
        """Continue the newest recovery that has a marker in the survey, or else begin one."""
        unmarked = self.recovery if self.pending_steps else self.name  # Pending site steps outlast the markers.
        self.recovery = max((f.marker.recovery for f in self.reached.values() if f.marker), default=unmarked)

    def inspect_hosts(self) -> None:
        """Survey every host. A host that has not responded yet counts as unreachable, until `finish_dials`."""
        try:
            self._read_hosts()
        except UnexpectedOutputError:  # A slow host may have what was missing, such as the Compose project.
            if not self._await_dials([name for name, dialler in self.diallers.items() if dialler.silence]):
                raise
            self._read_hosts()

    @property
    def unanswered(self) -> list[str]:
        """The hosts that are unreachable in the survey, which has not waited out their timeout."""
        unreachable = (name for name, facts in self.all_hosts.items() if isinstance(facts, UnreachableHost))
        return [name for name in unreachable if name in self.diallers and self.diallers[name].is_provisional]

    def finish_dials(self) -> None:
        """Wait out the timeout of the `unanswered` hosts, and bring the survey up to date."""
        names = self.unanswered
        self.survey = {**self.survey, **self.surveyor.finish_probe(self.survey)}
        if self._await_dials(names):
            self._read_hosts()
            return
        failed = {
            name: as_unreachable(name, silence.error) for name in names if (silence := self.diallers[name].silence)
        }
        self.survey = {name: failed.get(name, facts) for name, facts in self.survey.items()}
        self.client_hosts = {name: failed.get(name, facts) for name, facts in self.client_hosts.items()}
        if self.changes and failed.keys() & self.survey.keys():
            self.survey |= self.surveyor.probe_ports_again(self.survey)

    def _await_dials(self, names: Sequence[str]) -> bool:
        """Wait for the first dial to each of these hosts, and return whether any has responded."""
        silences = {name: self.diallers[name].silence for name in names}
        self._awaited = {
            n: PendingRead("facts", time.monotonic() - silence.seconds) for n, silence in silences.items() if silence
        }
        for name in names:
            self.diallers[name].hand_over_to_survey()
        self._awaited = {}
        return any(self.diallers[name].silence is None for name in names)

    def _read_hosts(self) -> None:
        with ThreadPoolExecutor(max_workers=1) as pool:
            client_hosts = pool.submit(self.client_host_surveyor.all)
            self.survey = self.surveyor.all()
            self.survey = {**self.survey, **compare_members(self.remotes, self.reached)}
            self.client_hosts = client_hosts.result()
        for name in (host.name for host in (*self.inventory.etcd.hosts, *self.inventory.client_hosts) if host.is_local):
            if isinstance(member := self.survey.get(name), UnreachableHost):
                self.survey = {**self.survey, name: replace(member, is_local=True)}
            elif isinstance(client := self.client_hosts.get(name), UnreachableHost):
                self.client_hosts = {**self.client_hosts, name: replace(client, is_local=True)}

    def pending_hosts(self) -> dict[str, PendingRead]:
        """Return the reads that `inspect_hosts` is waiting for, by host. It is safe to call this from another thread."""
        return self.surveyor.pending() | self.client_host_surveyor.pending() | self._awaited

    def client_notes(self) -> list[str]:
        """Return what the operator should know about the platforms once the verdict is given."""
        return [note for platform in self.platforms for note in platform.notes(self)]

    def planned_client_changes(self) -> list[tuple[str, str]]:
        """Return what this run will change for the platforms, as pairs of label and text."""
        return [change for platform in self.platforms for change in platform.planned_changes(self)]

    def client_manual_tasks(self) -> list[str]:
        """Return what the operator has to do after the recovery, for the platforms and for postponed repairs."""
        tasks, bump = [task for platform in self.platforms for task in platform.manual_tasks(self)], self.bump
        if bump and bump.clients_to_restart and not self.inventory.masters:  # that platform lists the clients itself
            tasks.insert(0, bump.task)
        tasks[:0] = self.current_diagnosis.plan(PatroniPlan).tasks
        tasks += map(Lasting, self.current_diagnosis.plan(PostponedRepairs).tasks)
        return [warning, *tasks] if (warning := self.second_cluster_warning()) else tasks

    def second_cluster_warning(self) -> str:
        """Return the warning that unreached hosts can form the old quorum; empty if they cannot."""
        inspected = [*self.reached, *emptied_hosts(self.survey)]
        return describe_second_cluster(self.marker, self.inventory.host_names, inspected)

    def client_rollback_obstacles(self) -> list[Problem]:
        """Return what prevents the platforms' files on the control node from being restored."""
        return [problem for platform in self.platforms for problem in platform.rollback_obstacles(self)]

    def hosts(self, role: str) -> tuple[str, ...]:
        """Return the hosts that have a role, in inventory order. Raises ValueError for an unknown role."""
        # Every step asks, for each assumed outage in turn. So they are kept for as long as their basis is the same.
        outage = (self.current_diagnosis.verdict, self.current_diagnosis.survivor)
        roles = self._roles.get(outage)
        basis = (self.inventory, self.current_diagnosis, self.reached, self.all_reached)
        without_member = hosts_without_member(self.survey)
        is_current = roles is not None and roles.without_member == without_member
        if not (roles and is_current) or basis != (roles.inventory, roles.diagnosis, roles.reached, roles.all_reached):
            emptied = find_emptied_joiners(self.inventory, self.survey)
            roles = Roles(*basis, self.orders(), without_member, emptied)
            self._roles[outage] = roles
        return roles.hosts(role)

    def orders(self) -> list[CertificateOrder]:
        """Return the certificates that must be issued for joining hosts, for a survivor that has moved, and in a repair."""
        diagnosis = self.current_diagnosis
        if diagnosis.has_plan(Renewal):
            return list(diagnosis.plan(Renewal).orders)
        return certificate_orders(
            self.inventory, self.reached, diagnosis.survivor, self.certified_hosts, self.client_names
        )

    @property
    def certified_hosts(self) -> tuple[str, ...]:
        """The hosts that get the certificates that they lack, in the order in which those are described."""
        diagnosis = self.current_diagnosis
        return diagnosis.survivor, *diagnosis.joiners, *(diagnosis.members if diagnosis.restore else ())

    @property
    def client_names(self) -> Mapping[str, Collection[str]]:
        """The names by which clients connect to each host."""
        return names_used_by_clients(host_addresses(self.inventory, self.survey), self.all_reached.values())

    @property
    def added(self) -> set[str]:
        """The joining hosts that are already in the member list. They join first."""
        diagnosis, reached = self.current_diagnosis, self.reached
        joiners = [facts for name, facts in reached.items() if name in diagnosis.joiners]
        return {f.name for f in joiners if is_added(f, reached[diagnosis.survivor], diagnosis.removals)}

    def member_settings(self) -> list[MemberSettings]:
        others = self.current_diagnosis.others  # They are outside the cluster, even if they serve.
        members = [facts for facts in self.reached.values() if facts.has_data and facts.name not in others]
        return [read_member_settings(facts) for facts in members]

    def executor(self, step: str) -> Executor:
        local = LocalRunner(CONTROL_NODE, self._record_command)
        shells: dict[str, Shell] = {**self.remotes, CONTROL_NODE: local}
        return Executor(
            shells, self.journal, step, model=self.model, alive=self.has_controller, fetched=self.backup_folder
        )

    def close(self) -> None:
        """Close every connection and each resource that can be closed, and release the lock."""
        for resource in (*self.diallers.values(), *self.remotes.values(), self.resources, self.lock):
            if resource is not None and hasattr(resource, "close"):
                resource.close()


def on_hosts(run: BaseRun) -> Run:
    """Return a run for code that only a run on hosts can reach, such as their steps."""
    return cast(Run, run)
