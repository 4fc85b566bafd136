"""The fixtures `host` and `statefulset` of a StatefulSet's steps."""

import time
from collections.abc import Iterable, Sequence
from functools import partial

from requorum.common import progress
from requorum.common.problems import Problem, RefusalError
from requorum.common.threads import map_concurrently
from requorum.common.wording import Lasting
from requorum.etcd.api.client import PROBE
from requorum.etcd.api.responses import Status
from requorum.etcd.watchers import list_tasks_after_bump
from requorum.offline.salvage.inspection.space import advise_on_writers
from requorum.plugin.steps.assertions import require
from requorum.remote import RemoteError
from requorum.remote.testinfra import TestinfraHost
from requorum.run.patroni.elections import wait_for_cycle
from requorum.run.patroni.rules import list_tasks
from requorum.statefulset.access.etcdctl import Etcdctl, EtcdctlError
from requorum.statefulset.access.permissions import check_permissions
from requorum.statefulset.access.pod_files import has_deleted_database
from requorum.statefulset.access.pods import START_SECONDS
from requorum.statefulset.access.programs import TOOLS_ADVICE, describe_missing
from requorum.statefulset.access.session import MemberShell
from requorum.statefulset.data.nearby import check_serving_members
from requorum.statefulset.data.patroni import ask_from
from requorum.statefulset.facts.marker import Marker, parse_marker
from requorum.statefulset.facts.obstacles import Obstacle
from requorum.statefulset.facts.survey import Survey
from requorum.statefulset.operations import Operations
from requorum.statefulset.rules.abort import plan_rollback
from requorum.statefulset.rules.causes import explain_failure
from requorum.statefulset.rules.diagnose import find_faults
from requorum.statefulset.rules.fence import advise_on_fence
from requorum.statefulset.rules.login import explain_obstacle
from requorum.statefulset.rules.members import check_served_data
from requorum.statefulset.rules.names import check_names_at_start
from requorum.statefulset.rules.pod_files import explain_deleted_database
from requorum.statefulset.rules.probes import advise_on_probe
from requorum.statefulset.rules.quota import find_quota
from requorum.statefulset.rules.rollout import check_staged_image
from requorum.statefulset.rules.traps import (
    check_owner,
    check_scaling,
    check_settings,
    check_start_without_quorum,
    check_storage,
    check_version,
    describe_removal_hook,
)
from requorum.statefulset.run import StatefulSetRun
from requorum.statefulset.trial import check_programs, check_scheduling

_REFUSAL_SECONDS = 30
"""How long a wait puts up with a refused login. A start script may still be creating the users."""


class PodHost(TestinfraHost):
    """A testinfra host for the pod that has a member's name. During a rebuild, that is its maintenance pod.

    Example:
        assert host.file("/data/member").is_directory
    """

    def __init__(self, run: StatefulSetRun, name: str) -> None:
        super().__init__(MemberShell(run.session, name))
        self.name = name

    def __repr__(self) -> str:
        return self.name


class StatefulSet:
    """The run's StatefulSet. `survey` and `work` are from the start of the run, and the methods read the present state."""

    def __init__(self, run: StatefulSetRun) -> None:
        self.run = run
        self.survey = run.survey
        self.work = run.work
        self.operations = Operations(run)
        self._session = run.session
        self._refused_since: dict[str, float] = {}
        self._workload = run.survey.workload

    @property
    def start_seconds(self) -> float:
        """How long a member may take to start and to load its data."""
        return progress.seconds_for(self.run.database_size, base=START_SECONDS)

    def faults(self, member: str = "") -> list[Problem]:
        """Return what the survey has found wrong with a member or, without one, with the cluster as a whole."""
        problems = [problem for problem in find_faults(self.survey) if problem.host == member]
        return problems if member else [*problems, *check_serving_members(self._session.kubectl, self.survey)]

    def check_recoverable(self) -> list[Problem]:
        """Return what would refuse a rebuild. A check creates no pod, so it cannot try everything."""
        survey = self.survey
        problems = check_permissions(survey.target, self.run.missing_permissions)
        problems += list(check_settings(survey)) or check_storage(survey, survey.replicas.values())
        problems += [*check_owner(self._workload), *check_start_without_quorum(survey), *check_scaling(self._workload)]
        problems += check_staged_image(survey, survey.replicas)
        pods = [replica.pod for replica in survey.serving if replica.pod]
        deletions = map_concurrently(partial(has_deleted_database, self._session.kubectl), pods)
        for pod, is_deleted in zip(pods, deletions, strict=True):
            if is_deleted:
                problems.append(explain_deleted_database(pod.name))
        for replica in survey.serving[:1]:
            problems += check_version(replica.name, replica.status.version if replica.status else "")
        if missing := self._session.surveyor.find_missing_programs(survey):
            problems.append(Problem("programs-missing", "", describe_missing(missing), TOOLS_ADVICE))
        if problems or self.run.mode == "checks":
            return problems
        self.run.inspector.use(survey)
        try:
            problems = check_programs(self._session, survey) or check_names_at_start(survey, self.run.inspector)
            self._session.temporary.dismiss()
            return problems or check_scheduling(self._session, survey, survey.replicas)
        except RefusalError as refusal:
            return list(refusal.problems)
        finally:
            self._session.temporary.close()

    def advice(self) -> list[str]:
        """Return what the operator should do once the cluster is recovered."""
        patroni = list_tasks(self.work.patroni, self.run.inventory.decisions) if self.work.patroni else []
        return [
            advise_on_fence(self.survey, self.work),
            *self.advise_on_clients(),
            *self._advise_on_watchers(),
            *patroni,
            *self.advise_on_causes(),
            describe_removal_hook(self._workload),
        ]

    def advise_on_clients(self) -> list[str]:
        """Return the task for lack of a bump. A run that resumes the installation no longer knows what was lost."""
        return [self.run.bump.task] if self.run.bump else []

    def _advise_on_watchers(self) -> list[str]:
        """Return the task that a bump leaves. The recovered cluster is asked whose keys it has."""
        if not self.run.bump or not self.run.bump.amount:
            return []

        def get(words: list[str]) -> str | None:
            try:
                return self._etcdctl(self.work.final_members[0]).run(*words, seconds=30)
            except RemoteError:
                return None

        return list_tasks_after_bump(get, self.work.patroni)

    def advise_on_causes(self) -> list[str]:
        """Return the tasks that keep the fault from coming back. A resumed run may no longer see that fault."""
        return [Lasting(advise_on_writers(self.work.usage)), Lasting(advise_on_probe(self.work.fatal_alarm))]

    def wait_for_patroni(self) -> None:
        """Wait until no node of Patroni can still be acting on a key from the stopped members."""
        wait_for_cycle(self.work.patroni, time.monotonic())

    def check_elections(self) -> list[Problem]:
        """Return why Patroni's elections may fail or lose transactions, unless that is accepted."""
        shell = self._session.maintenance_shell(self._workload, self.work.kept[0])
        return ask_from(shell, self.run.inventory.decisions).check(self.work.patroni).problems

    def marker(self) -> Marker | None:
        return parse_marker(self._session.kubectl.workload())

    def stage(self) -> str:
        """Return how far the marker says that a rebuild has come."""
        rebuild = self._session.marker().rebuild
        return rebuild.stage if rebuild else ""

    def unfenced(self, members: Iterable[str]) -> list[str]:
        """Return those of some members that Requorum does not keep from running."""
        pods = self._session.pods()
        fenced = {name for name, pod in pods.items() if (pod.is_ours or pod.is_parked) and not pod.is_terminating}
        return [name for name in members if name not in fenced]

    def exposed(self) -> list[str]:
        """Return the pods that should be fenced, but that the StatefulSet could start or a Service could select."""
        if not self.work.fenced:
            return []
        in_range = self._session.kubectl.workload().pods_in_range
        selectable = [name for name, pod in self._session.pods().items() if pod.labels and not pod.is_ours]
        return [name for name in self.work.fenced if name in in_range or name in selectable]

    def endangered_claims(self) -> list[str]:
        """Return the members' claims that would be deleted together with their pods."""
        own = {name for replica in self.survey.replicas.values() for name in replica.claims}
        claims = self._session.kubectl.claims()
        return [
            name for name, claim in claims.items() if name in own and (claim.is_owned_by_pod or claim.is_terminating)
        ]

    def check_serving(self, members: Sequence[str]) -> list[Problem]:
        """Return a problem for each of these members that does not serve a linearizable read."""
        pods = self._session.pods()

        def check(name: str) -> Problem | None:
            pod = pods.get(name)
            reason = self._session.crashes.explain(pod)
            if pod and pod.is_running:
                try:
                    self._session.surveyor.etcdctl(self._workload, pod).revision()
                    return None
                except EtcdctlError as error:
                    if error.obstacle:
                        return self._explain_obstacle(name, error.obstacle, error.found)
                    reason = error.found
            self._refused_since.pop(name, None)
            return Problem(
                "member-not-serving", name, reason, "Run the same command again. Its survey looks for the cause."
            )

        return list(filter(None, map_concurrently(check, members)))

    def check_agreement(self, members: Sequence[str]) -> list[Problem]:
        """Return what keeps these members from serving the same data."""
        survey = self._session.surveyor.survey(skipped=set(self.survey.replicas) - set(members))
        for replica in survey.failed:
            if replica.name in members:
                self._session.crashes.explain(replica.pod)  # This ends the wait for a container that keeps failing.
        failed = [explain_failure(survey, replica) for replica in survey.failed if replica.name in members]
        return [*failed, *check_served_data(survey)]

    def unremoved(self) -> list[str]:
        """Return the IDs of the members that should have left the member list, and have not."""
        replaced = [self.survey.replicas[name] for name in self.work.replaced]
        remaining = []
        for member in self._etcdctl(self.work.kept[0]).members().members:
            if member.id in self.work.removals or any(replica.is_listed_as(member) for replica in replaced):
                remaining.append(member.hex_id)
        return remaining

    def over_quota(self) -> list[str]:
        """Return the kept members whose database is known to raise the NOSPACE alarm again."""
        full = []
        for name in self.work.kept:
            etcdctl = self._etcdctl(name)
            quota = find_quota(etcdctl.settings)
            if quota is not None and etcdctl.status().db_bytes >= quota:
                full.append(name)
        return full

    def status(self, member: str) -> Status:
        return self._etcdctl(member).status()

    def read_statuses(self) -> dict[str, Status]:
        """Return the status of each kept member. A plan gets those of the survey, and none of a stopped member."""
        statuses = {}
        for name in self.work.kept:
            status = self.status(name) if self.run.changes else self.survey.replicas[name].status
            if status:
                statuses[name] = status
        return statuses

    def alarms(self) -> list[str]:
        return list(self._etcdctl(self.work.kept[0]).status().errors)

    def accepts_write(self) -> bool:
        """Write a test key, and delete it again."""
        member = self.work.kept[0]
        etcdctl = self._etcdctl(member)
        with self.run.writing_test_key(member, PROBE):
            etcdctl.run("put", PROBE, self.run.name)
            return etcdctl.run("del", PROBE).strip() == "1"

    @property
    def was_writable(self) -> bool:
        """Clients could write before this run, and it has not stopped them."""
        return bool(self.survey.serving) and not self.work.stops_all and not self.work.disarms

    def check_rollback(self) -> Sequence[Problem]:
        return plan_rollback(self._read_objects()).problems

    def check_template(self) -> list[Problem]:
        """Return a problem if the template, as it is now, would make a starting pod replace its data."""
        return list(check_start_without_quorum(self._read_objects()))

    def _explain_obstacle(self, name: str, obstacle: Obstacle, error: str) -> Problem:
        """Return why a member cannot be asked. If waiting will not help, fail the step."""
        problem = explain_obstacle(self.survey.target, name, obstacle, error)
        if obstacle is Obstacle.TLS or not obstacle.may_pass:
            since = self._refused_since.setdefault(name, time.monotonic())
            if time.monotonic() - since > _REFUSAL_SECONDS:
                require([problem])
        return problem

    def _read_objects(self) -> Survey:
        return self._session.surveyor.survey(skipped=self.survey.replicas)

    def _etcdctl(self, member: str) -> Etcdctl:
        return self._session.etcdctl(self._workload, member)
