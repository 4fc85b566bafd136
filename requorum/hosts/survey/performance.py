"""Present the running members on hosts to the rules about speed and size."""

import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.common.problems import Problem
from requorum.common.shell import assign, call, sh, shell_script
from requorum.common.wording import command, lines
from requorum.etcd.api.metrics import WANTED_PATTERN, Metrics, parse_metrics
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.usage import Usage
from requorum.hosts.changes.etcd_client import HostClient
from requorum.hosts.diagnosis.advice import advise_edit
from requorum.hosts.diagnosis.preflight.capacity import QUOTA, running_quota
from requorum.hosts.diagnosis.preflight.space import Use, check_space
from requorum.hosts.diagnosis.wording import etcdctl
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.running import HTTP_GET, list_metrics_urls
from requorum.hosts.facts.shell import CTL
from requorum.hosts.launchers.facts.process import Process
from requorum.hosts.survey.answers import read_if_possible
from requorum.hosts.survey.leaderless import process_of
from requorum.remote import Remote, RemoteError, harmless
from requorum.run.performance.facts import (
    METRICS_SECONDS,
    Member,
    commits_command,
    parse_commits,
    parse_election_timeout,
)

MeasureUsage = Callable[[Remote, HostFacts], Usage]


@dataclass(frozen=True)
class HostMember(Member):
    remote: Remote
    facts: HostFacts
    process: Process
    user: str
    """The etcd user that the operator logs in as; empty if none is needed."""
    measure_usage: MeasureUsage

    def read_metrics(self) -> Metrics | None:
        functions = HTTP_GET + shell_script("remote/probes/process_load.sh") + _functions()
        request = call(
            "print_metrics", WANTED_PATTERN, METRICS_SECONDS, *list_metrics_urls(self.facts.conf, self.process)
        )
        return parse_metrics(self._run(f"#: read etcd's metrics\n{assign(pid=self.process.pid)}{functions}{request}"))

    def time_commits(self) -> list[float]:
        request = commits_command(wrapper="log_in_if_denied")
        return parse_commits(self._run(f"#: time a commit\n{CTL}{_functions()}{request}"))

    def _run(self, script: str) -> str:
        return read_if_possible(self.remote, harmless(script), 30)

    def measure_live_bytes(self) -> int | None:
        with suppress(DataError, OSError, RemoteError, ValueError):
            return self.measure_usage(self.remote, self.facts).size
        return None

    def check_room(self, needed: int) -> list[Problem]:
        return check_space(self.facts, [Use("data", needed, "the defragmented database")])

    def read_shortest_lease(self) -> float | None:
        with suppress(RemoteError):
            return HostClient(self.remote).read_shortest_lease()
        return None

    @property
    def probe_seconds(self) -> float:
        return self.facts.unit.liveness_seconds or math.inf

    def compact_command(self, revision: int) -> str:
        arguments = f"compact --physical {revision} --command-timeout=10m"
        if self.user:
            arguments += sh(t" --user={self.user}")
        return lines(f"On {self.name}, as root:", etcdctl(self.facts.conf, arguments, self._find_etcdctl()))

    def _find_etcdctl(self) -> str:
        """Return the etcdctl that Requorum itself uses, if etcd runs from an image. The host may have none."""
        if not self.facts.image:
            return ""
        # A path below /proc/PID/root is valid until etcd restarts. After that, the command only fails.
        return self._run(f"#: find etcdctl\n{CTL}tool etcdctl").strip()

    def advise_on_quota(self, quota: int) -> str:
        if not self.facts.advisor.edits_settings:
            return advise_edit(self.facts, {QUOTA: str(quota)})
        return lines(
            "This raises it, and restarts one member at a time:",
            command(invocation.plain("recovery", Decisions(quota=quota))),
        )


def _functions() -> str:
    return shell_script("hosts/survey/performance.sh")


def present_member(remote: Remote, facts: HostFacts, user: str, measure_usage: MeasureUsage) -> HostMember | None:
    """Return a host's member; None if no single process runs on its data."""
    process = process_of(facts)
    if process is None or not facts.has_data:
        return None
    status = facts.api.status
    if status and status.is_learner:
        return None  # It refuses the test request, and no commit waits for it.
    election = process.setting("election-timeout") or facts.conf.get("election-timeout")
    return HostMember(
        name=facts.name,
        status=status,
        is_serving=facts.api.is_healthy,
        election_seconds=parse_election_timeout(election),
        quota=running_quota(facts),
        remote=remote,
        facts=facts,
        process=process,
        user=user,
        measure_usage=measure_usage,
    )
