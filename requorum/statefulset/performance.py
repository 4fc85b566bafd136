"""Present a StatefulSet's running members to the rules about speed and size."""

import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace

from requorum.common.problems import Problem, RefusalError
from requorum.etcd.api.metrics import Metrics
from requorum.etcd.api.responses import denial_in
from requorum.etcd.api.timeouts import has_timed_out
from requorum.remote import RemoteError
from requorum.run.diagnosis import Diagnosis
from requorum.run.performance.assessment import add_performance, measure_performance
from requorum.run.performance.clients import LATE_SECONDS
from requorum.run.performance.facts import COMMIT_SECONDS, QUICK_SECONDS, Member, count_commit, parse_election_timeout
from requorum.run.verdict import Verdict
from requorum.statefulset.access.etcdctl import Etcdctl
from requorum.statefulset.access.metrics import MetricsReader
from requorum.statefulset.facts.survey import Replica
from requorum.statefulset.rules.probes import find_tolerated_pause
from requorum.statefulset.rules.quota import find_quota
from requorum.statefulset.rules.rollout import advise_on_quota
from requorum.statefulset.rules.traps import check_volume_room
from requorum.statefulset.rules.work import Work
from requorum.statefulset.run import StatefulSetRun

_MAINTENANCE_SECONDS = 600


@dataclass(frozen=True)
class PodMember(Member):
    run: StatefulSetRun
    replica: Replica
    etcdctl: Etcdctl
    reader: MetricsReader

    def read_metrics(self) -> Metrics | None:
        with suppress(RemoteError):
            return self.reader.read()
        return None

    def time_commits(self) -> list[float]:
        commits: list[float] = []
        # The survey's request for the status has shown what it costs to run etcdctl in this pod.
        # A slow disk can delay that request too, so it must not be enough to excuse a late commit.
        overhead = min(self.replica.status_seconds, LATE_SECONDS - 2 * QUICK_SECONDS)
        for _ in range(2):
            seconds, error = _time(self.etcdctl.run_without_login, "alarm", "list")
            if denial_in(error):
                seconds, error = _time(self.etcdctl.run, "alarm", "list")
            if seconds - overhead > QUICK_SECONDS:  # The control node, the pod or a name server may be slower now.
                # etcd rejects an empty key without using its disk or its peers.
                overhead, connect_error = _time(self.etcdctl.run_without_login, "get", "")
                if error and has_timed_out(connect_error):
                    break  # The failed request may never have reached the member.
            commits += count_commit(seconds - overhead, error)
            if error or commits[-1] > QUICK_SECONDS:
                break
        return commits

    def measure_live_bytes(self) -> int | None:
        if self.run.mode == "checks":  # Saving a snapshot takes a pod.
            return None
        with suppress(RefusalError, RemoteError):
            return self.run.inspector.served(self.replica).live_size
        return None

    def read_shortest_lease(self) -> float | None:
        with suppress(RemoteError):
            return self.run.session.client(self.run.survey.workload, self.name).read_shortest_lease()
        return None

    @property
    def probe_seconds(self) -> float:
        return find_tolerated_pause(self.etcdctl.pod.container)

    def compact_command(self, revision: int) -> str:
        return self.etcdctl.advise("compact", "--physical", str(revision), seconds=_MAINTENANCE_SECONDS)

    def check_room(self, needed: int) -> list[Problem]:
        if self.run.mode == "checks":  # Reading a volume takes a pod.
            return []
        try:
            room = self.run.inspector.rooms([self.replica]).get(self.name)
        except RefusalError as refusal:
            return list(refusal.problems)
        return check_volume_room(self.replica, room, needed, "the defragmented database") if room else []

    def advise_on_quota(self, quota: int) -> str:
        return advise_on_quota(self.run.survey, quota)


def _time(run_etcdctl: Callable[..., str], *words: str) -> tuple[float, str]:
    """Return how many seconds a command has taken, and its error."""
    began = time.monotonic()
    try:
        run_etcdctl(*words, seconds=COMMIT_SECONDS)
    except RemoteError as error:
        return time.monotonic() - began, error.found
    return time.monotonic() - began, ""


def with_performance(run: StatefulSetRun) -> Diagnosis:
    """Return the run's diagnosis with the findings about its members."""
    survey = run.survey
    running = []
    for name, replica in survey.replicas.items():
        pod = replica.pod
        if pod is None or not replica.is_running or name in survey.fenced:
            continue
        if replica.obstacle or replica.node_error:
            continue  # It cannot be asked.
        if replica.status and replica.status.is_learner:
            continue  # It refuses the test request, and no commit waits for it.
        settings = survey.workload.settings(name, pod)
        # A setting that no source shows may still be set, so it counts only if it was seen.
        election = settings.get("election-timeout") or "unknown"
        member = PodMember(
            name=name,
            status=replica.status,
            is_serving=replica.is_serving,
            election_seconds=parse_election_timeout(election),
            quota=find_quota(settings),
            run=run,
            replica=replica,
            etcdctl=run.session.surveyor.etcdctl(survey.workload, pod),
            reader=MetricsReader(run.session.kubectl, pod, settings),
        )
        running.append(member)
    given_up = () if survey.marker else run.inventory.decisions.replace
    # An interrupted repair may not have made room yet.
    only_finishes = run.acts and run.work == Work(kept=tuple(survey.replicas)) and not run.request.defragment
    performance = measure_performance(run, running, stops_running=bool(given_up), only_finishes=only_finishes)
    diagnosis = run.current_diagnosis
    if performance.relief and performance.relief.compacts:
        work = replace(run.work, frees_space=True, is_nearly_full=True)
        diagnosis = diagnosis.with_plan(work)
        if diagnosis.verdict is Verdict.HEALTHY:
            diagnosis = replace(
                diagnosis, verdict=Verdict.DEGRADED, meaning="The cluster has quorum, but needs a repair."
            )
    return add_performance(run, diagnosis, performance, given_up)
