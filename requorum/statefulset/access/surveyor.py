"""Survey a StatefulSet: read its objects, ask its members, and compare their data."""

import time
from collections.abc import Collection
from dataclasses import dataclass, replace
from functools import cached_property, partial

from requorum.common.threads import map_concurrently, read_each
from requorum.inventory import EtcdAuth
from requorum.offline.logs.contact import join_logs, parse_contact
from requorum.remote import RemoteError
from requorum.statefulset.access import programs
from requorum.statefulset.access.etcdctl import Etcdctl, EtcdctlError
from requorum.statefulset.access.kubectl import LOG_LINES, Kubectl, last_error, run_in_member
from requorum.statefulset.access.names import LOOKUP_FAILURE
from requorum.statefulset.access.observer import Observer
from requorum.statefulset.access.pods import TemporaryPods
from requorum.statefulset.access.retries import is_node_failure
from requorum.statefulset.facts.log import parse_container_log
from requorum.statefulset.facts.marker import parse_marker
from requorum.statefulset.facts.objects import Pod, Workload
from requorum.statefulset.facts.obstacles import Obstacle, is_shell_missing
from requorum.statefulset.facts.survey import RESTORE_LIST, Fingerprint, Replica, Survey, names_of

MAX_MEMBERS = 15
_CONTACT_LINES = 3000
"""How far back a log is searched for the last leader. A member without one logs a few lines per second."""
_COMPARISONS = 3
"""A compaction or a write can make equal members differ for a moment."""


@dataclass(frozen=True)
class Surveyor:
    """The methods raise RemoteError if the API server fails, but not if a member does."""

    kubectl: Kubectl
    auth: EtcdAuth | None
    temporary: TemporaryPods | None = None
    """None if no pod may be created."""

    @cached_property
    def observer(self) -> Observer:
        return Observer(self.kubectl, self.temporary)

    def survey(self, skipped: Collection[str] = ()) -> Survey:
        """Read the StatefulSet and ask its members, except for those in `skipped`."""
        pods = self.kubectl.pods()
        claims = self.kubectl.claims()
        workload = replace(self.kubectl.workload(), has_login_certificate=bool(self.auth and self.auth.cert))
        marker = parse_marker(workload)
        possible = workload.pod_names(MAX_MEMBERS)
        self.observer.observe(workload, [pods[name] for name in possible if name in pods and name not in skipped])
        if not skipped:
            self.observer.observe_template(workload)
        workload = self.observer.attach(workload, possible)

        def read(name: str) -> Replica:
            own_claims = {claim: claims.get(claim) for claim in workload.claim_names(name)}
            replica = Replica(name, workload.settings(name), claims=own_claims)
            pod = pods.get(name) or self.kubectl.pod(name)  # It may be outside the range, and still be ending.
            if pod is None or pod.is_ours:
                return replace(replica, holder=pod)
            replica = replace(replica, pod=pod)
            return replica if name in skipped else self._ask(workload, replica, pod)

        record = marker or workload.fence
        count = record.size if record else _count_members(workload, claims)
        replicas = read_each(workload.pod_names(count), read)
        if record is None and workload.replicas and any(replica.is_serving for replica in replicas.values()):
            replicas = {name: replicas[name] for name in workload.pod_names(workload.replicas)}
        survey = self._compare(self._use_member_lists(Survey(workload, replicas, marker)))
        return replace(
            survey, dns_error=self._try_dns(survey, skipped), has_restore_list=self._has_restore_list(survey)
        )

    def _use_member_lists(self, survey: Survey) -> Survey:
        for replica in survey.serving:
            if replica.status and replica.members:
                self.observer.observe_members(replica.name, replica.status.member_id, replica.members.members)
        workload = self.observer.attach(survey.workload, survey.replicas)
        replicas = {
            name: replace(replica, settings=workload.settings(name)) for name, replica in survey.replicas.items()
        }
        return replace(survey, workload=workload, replicas=replicas, settings_obstacle=self.observer.obstacle)

    def etcdctl(self, workload: Workload, pod: Pod) -> Etcdctl:
        settings = workload.settings(pod.name, pod)
        lacks_certificate = settings.client_url().startswith("https:") and not settings.is_known("cert-file")
        if lacks_certificate or not settings.is_known("listen-client-urls"):  # A new pod may have logged them by now.
            self.observer.observe(workload, [pod])
            workload = self.observer.attach(workload, [pod.name])
        relay = partial(self.temporary.client, workload, pod) if self.temporary else None
        return Etcdctl(self.kubectl, pod, workload.settings(pod.name, pod), self.auth, relay)

    def find_missing_programs(self, survey: Survey) -> list[str]:
        """Return the programs that a running member is known to lack, unless a tools image supplies them."""
        running = [replica for replica in (*survey.serving, *survey.failed) if replica.is_running]
        pod = running[0].pod if running else None
        if pod is None or survey.target.tools_image:
            return []
        script = ["sh", "-c", programs.LIST_MISSING, "requorum", *programs.TO_WORK_ON_VOLUMES]
        result = run_in_member(self.kubectl, pod, *script, purpose="look for programs")
        if is_shell_missing(result.stderr + result.stdout):
            return ["sh"]
        return result.stdout.split() if result.exit == 0 else []

    def _ask(self, workload: Workload, replica: Replica, pod: Pod) -> Replica:
        if pod.is_running and not pod.is_parked and not pod.is_terminating:
            replica = _query_member(self.etcdctl(workload, pod), replica)
        elif not (pod.last_exit or pod.is_parked or pod.is_terminating):
            replica = replace(replica, warning=self.kubectl.read_warning(pod))
        if replica.is_serving or not pod.node:
            return replica
        logs = [self.kubectl.read_log(pod, lines=_CONTACT_LINES)]
        has_answered = replica.status is not None or (replica.error and replica.obstacle is not Obstacle.EXEC)
        if not logs[0].is_success and is_node_failure(logs[0]) and not has_answered:
            return replace(replica, obstacle=None, node_error=last_error(logs[0].message))
        if replica.obstacle and replica.obstacle.may_pass:
            replica = _query_member(self.etcdctl(workload, pod), replace(replica, error="", obstacle=None))
            if replica.is_serving:
                return replica
        if pod.is_running and pod.restarts and replica.status is None:
            logs.insert(0, self.kubectl.read_log(pod, previous=True, lines=_CONTACT_LINES))
        texts = [log.text for log in logs if log.is_success]
        recent = "".join(line for text in texts for line in text.splitlines(keepends=True)[-LOG_LINES:])
        log = parse_container_log(recent, pod.literal_variables)
        return replace(replica, log=log, contact=join_logs(map(parse_contact, texts)))

    def _compare(self, survey: Survey) -> Survey:
        """Add the fingerprints of the serving members."""
        for _ in range(_COMPARISONS):
            if len(survey.serving) < 2:
                break
            newest = max(replica.revision for replica in survey.serving)
            compared = map_concurrently(partial(self._fingerprint, survey.workload, newest), survey.serving)
            survey = replace(survey, replicas={**survey.replicas, **{replica.name: replica for replica in compared}})
            if len(survey.histories) == 1:
                break
        return survey

    def _fingerprint(self, workload: Workload, newest: int, replica: Replica) -> Replica:
        """A linearizable read returns at least the revision that any other member of its history has served."""
        status = replica.status
        if replica.pod is None or status is None:
            return replica
        etcdctl = self.etcdctl(workload, replica.pod)
        try:
            if replica.revision < newest or replica.fingerprint:
                replica = replace(replica, revision=etcdctl.revision())
            if replica.fingerprint and replica.key_count is None:
                replica = replace(replica, key_count=etcdctl.count_keys())
            revision = min(newest, replica.revision)
            value = etcdctl.hash(revision, status.db_bytes).value
        except EtcdctlError as error:
            if error.obstacle is Obstacle.NO_SHELL:
                fingerprint = Fingerprint(status.cluster_id, min(newest, replica.revision), hash=None)
                return replace(replica, fingerprint=fingerprint)
            return replace(replica, members=None, error=error.found, obstacle=error.obstacle)
        return replace(replica, fingerprint=Fingerprint(status.cluster_id, revision, value))

    def _has_restore_list(self, survey: Survey) -> bool:
        for replica in survey.serving:
            if replica.pod and replica.settings.restores_snapshot:
                return run_in_member(self.kubectl, replica.pod, "sh", "-c", f"test ! -e {RESTORE_LIST}").exit != 0
        return False

    def _try_dns(self, survey: Survey, skipped: Collection[str]) -> str:
        """If a member has failed, have one running pod look up another. A pod finds its own name without DNS."""
        if set(names_of(survey.failed)) <= set(skipped):
            return ""
        running = [
            replica for replica in (*survey.failed, *survey.serving) if replica.is_running and not replica.node_error
        ]
        if len(running) < 2:
            return ""
        # Whether a pod that is not Ready needs its name depends on the work. `plan_names` decides that.
        target = next((replica for replica in running if replica.is_ready), running[0])
        asker = [replica.pod for replica in running if replica.pod and replica is not target][-1]
        try:
            asking = self.etcdctl(survey.workload, asker)
            asking.run("endpoint", "status", seconds=2, host=target.settings.peer_host)
        except EtcdctlError as error:
            if failure := LOOKUP_FAILURE.search(error.found):
                return failure[0]
        return ""


def _query_member(etcdctl: Etcdctl, replica: Replica) -> Replica:
    try:
        began = time.monotonic()
        status = etcdctl.status()
        replica = replace(replica, status=status, status_seconds=time.monotonic() - began)
        if status.leader and not status.is_learner:
            return replace(replica, revision=etcdctl.revision(), members=etcdctl.members())
    except EtcdctlError as error:
        obstacle = etcdctl.review(error)
        if replica.status and obstacle is Obstacle.UNKNOWN_URL:  # It has just answered at that URL.
            obstacle = None
        return replace(replica, error=error.found, obstacle=obstacle)
    return replica


def _count_members(workload: Workload, claims: Collection[str]) -> int:
    """Return how many members there are. Operators often scale a broken StatefulSet down before they ask for help."""
    count = max(workload.replicas, workload.initial_size, 1)
    if not workload.replicas and not workload.initial_size:
        possible = {workload.data_storage(name).claim for name in workload.pod_names(MAX_MEMBERS)}
        count = max(1, len(possible.intersection(claims)))
    if count > MAX_MEMBERS:
        raise RemoteError(
            str(workload.target),
            expected=f"an etcd cluster of at most {MAX_MEMBERS} members",
            found=f"{count} replicas",
            advice="Check that the inventory names the StatefulSet of etcd.",
        )
    return count
