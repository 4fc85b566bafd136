"""Start stopped members one after another, and diagnose those that exit again."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.hosts import operations
from requorum.hosts.changes.restart import EXITED
from requorum.hosts.diagnosis.preflight.hosts import check_not_forced
from requorum.hosts.diagnosis.preflight.running import check_process, unknown_cause_problem
from requorum.hosts.diagnosis.preflight.start_failures import down_reasons
from requorum.hosts.diagnosis.preflight.stopped import check_running, describe_failure, exit_problem, is_stopped
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.start.operations import await_member, record_exit
from requorum.hosts.procedures.start.trial import try_copies
from requorum.hosts.procedures.start.watch import ENDED_AGAIN, find_ended
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.hosts.recovery.roles import Role
from requorum.hosts.survey.leaderless import probe_members
from requorum.hosts.survey.without_login import probe_quorum
from requorum.run.executor import ChangeStoppedError, Executor


class Starter:
    """Starts the members in `HostDiagnosis.to_start`. Its methods raise as `Executor.apply` does."""

    def __init__(self, cluster: Cluster, without: Collection[str] = ()) -> None:
        """Neither start nor wait for the members in `without`."""
        self._without = without
        self._cluster, diagnosis = cluster, cluster.diagnosis
        protected = [diagnosis.survivor] if diagnosis.is_survivor_exposed else []  # This run has stopped it.
        self.members = [
            cluster.member(name) for name in dict.fromkeys((*protected, *diagnosis.to_start)) if name not in without
        ]
        """The members to start, in order."""
        self._started_at: dict[str, int] = {}

    def clears_force(self, etcd: EtcdMember) -> bool:
        """Return whether a hung process or Requorum's own flag is removed first. The check for a force then follows that."""
        return bool(etcd.surveyed.hung_process) or etcd.surveyed.unit.forced

    def start_in_order(self, executor: Executor) -> list[Problem]:
        """Start each member once the previous one is running, and return those that have exited.

        The others can still form a quorum. They are left stopped if a host is missing: it may have been emptied, and
        would then vote for a member that is behind.
        """
        exits: dict[str, str] = {}
        for etcd in self.members:
            if etcd.surveyed.hung_process:
                executor.apply(operations.etcd.stop(etcd.surveyed))
            facts = etcd.read_facts("unit")
            self._started_at[etcd.name] = int(etcd.clock.timestamp())
            if is_stopped(etcd.surveyed):
                executor.apply(operations.etcd.restore_wal_for_rejoin(facts))
            executor.apply(operations.etcd.clear_force_and_fence(facts))
            if self.clears_force(etcd) and (forced := check_not_forced(etcd.read_facts("unit", "process"))):
                return [*self._explain(executor, exits), *forced]
            executor.attempt(operations.etcd.start_without_quorum(facts))  # If this fails, the wait finds out why.
            exits |= self._wait(executor, etcd, serves=False)
            if exits and self._cluster.diagnosis.missing:
                break
        return self._explain(executor, exits)

    def await_quorum(self, executor: Executor) -> list[Problem]:
        """Wait until the started members and the survivor serve, and return why they do not."""
        diagnosis = self._cluster.diagnosis
        for name in dict.fromkeys((*self._started_at, *(diagnosis.members if diagnosis.down else ()))):
            if name in self._without:
                continue
            try:
                problems = self._explain(executor, self._wait(executor, self._cluster.member(name), serves=True))
            except ChangeStoppedError:  # It may lack a quorum because another member has exited since its start.
                exits = dict(
                    host_exit for etcd in self.members for host_exit in self._wait(executor, etcd, serves=False).items()
                )
                problems = self._explain(executor, exits) or self._explain_timeout(executor)
                if not problems:
                    raise
            if problems:
                return problems
        return self._check_stay_up(executor)

    def _check_stay_up(self, executor: Executor) -> list[Problem]:
        """Return the members that are stopped again. Later steps would time out, or succeed between two stops."""
        run = self._cluster.run
        if run.model is not None:
            return []
        started = [etcd.surveyed for etcd in self.members]
        ended = find_ended(run.surveyor, started, self._cluster.diagnosis)
        if not ended:
            return []
        return self._explain(executor, {facts.name: ENDED_AGAIN for facts in ended})

    def check_network(self) -> list[Problem]:
        """Probe the members now, and return what outside etcd keeps them from serving."""
        hosts = self._probe()
        return check_running(hosts, hosts)

    def _probe(self) -> list[HostFacts]:
        diagnosis = self._cluster.diagnosis
        return self._probe_hosts({*diagnosis.members, *diagnosis.to_start})

    def _find_hung_learners(self) -> list[HostFacts]:
        """Return the joiners that keep their data and hang. They are not started here, but may hang for the same cause."""
        diagnosis = self._cluster.diagnosis
        learners = set(diagnosis.joiners) - {*diagnosis.others, *diagnosis.members, *diagnosis.to_start}
        return [facts for facts in self._probe_hosts(learners) if facts.hung_process]

    def _probe_hosts(self, wanted: set[str]) -> list[HostFacts]:
        cluster = self._cluster
        names = [facts.name for facts in cluster.reached if facts.name in wanted and facts.name not in self._without]
        hosts = [
            cluster.member(name).read_facts("process", "api", "mark", "conf", "certificates", "machine")
            for name in names
        ]
        return list(probe_members(cluster.run.remotes, hosts).values())

    def _explain_timeout(self, executor: Executor) -> list[Problem]:
        """Return why running members do not serve. Without an outside cause, record that starting them has not helped."""
        hosts = self._probe()
        failed = [facts for facts in hosts if not facts.api.is_healthy]
        if self._cluster.diagnosis.lacks_login:
            without_quorum = self.find_members_without_quorum()
            failed = [facts for facts in failed if facts.name in without_quorum]
        causes = check_running(failed, hosts)
        for facts in failed:
            causes += down_reasons(facts) or check_process(facts, may_restart=False)
        if causes:
            return causes
        started = [facts for facts in failed if facts.name in self._started_at]
        if exited := [facts for facts in started if is_stopped(facts) and not facts.hung_process]:
            return self._explain(executor, {facts.name: describe_failure(facts) for facts in exited})
        if not started:
            return []
        for facts in started:
            executor.apply(record_exit(facts, describe_failure(facts)))
        not_serving = [*started, *self._find_hung_learners()]
        return [unknown_cause_problem(not_serving, has_quorum=len(failed) < len(hosts), may_restart=False)]

    def _explain(self, executor: Executor, reasons: Mapping[str, str]) -> list[Problem]:
        """Record why these hosts' members have exited, and find out whether their data is the cause."""
        surveyor = self._cluster.run.surveyor
        hosts = []
        for name, reason in reasons.items():
            surveyor.trials.clear()  # An image's etcd may not have been available to an earlier trial.
            facts = self._cluster.member(name).read_facts("mark", "conf", "unit", "process", "api", "machine")
            executor.apply(record_exit(facts, reason))
            hosts.append(surveyor.with_data(facts))
        return [exit_problem(facts, reasons[name]) for name, facts in try_copies(surveyor, hosts).items()]

    def _wait(self, executor: Executor, etcd: EtcdMember, *, serves: bool) -> dict[str, str]:
        """Wait for a member. If this run has started it and it has exited, return the reason under the host's name."""
        since = self._started_at.get(etcd.name, int(etcd.surveyed.machine.clock))
        try:
            executor.apply(await_member(etcd.surveyed, since, serves=serves))
        except ChangeStoppedError as stopped:
            reason, has_exited, _ = stopped.found.removeprefix("exit 1: ").partition(f"\n{EXITED}")
            if not has_exited or etcd.name not in self._started_at:
                raise
            return {etcd.name: reason}
        return {}

    def check_member_list(self) -> list[Problem]:
        """Return a problem if the new quorum has committed a membership change that the diagnosis did not count on."""
        survivor, diagnosis = self._cluster.survivor, self._cluster.diagnosis
        on_disk = [facts.data for facts in self._cluster.reached if facts.name in diagnosis.members and facts.data]
        if any(data.busy for data in on_disk):  # No list could be read, so the plan changes no membership.
            return []
        newest = max(on_disk, key=lambda data: data.last or (0, 0))
        if {(m.id, m.is_learner) for m in newest.members} == {(m.id, m.is_learner) for m in survivor.members.members}:
            return []
        summary = "The cluster has quorum again, but its member list is not the one that was read from disk."
        return [Problem("verdict-changed", "", summary, "Rerun to see the new plan and to confirm it.")]

    def find_members_without_quorum(self) -> list[str]:
        """Return the members that are not part of a quorum. This needs no login."""
        run = self._cluster.run
        names = run.hosts(Role.FINAL_MEMBERS)
        return [name for name in names if not probe_quorum(run.remotes[name], run.reached[name]).serves_others]

    def describe_unverified(self) -> str:
        """Return what a run without a login leaves to the operator."""
        return (
            "The members have quorum. Without a login, Requorum could not test a write, compare their data or save a "
            "snapshot. Check that your applications work. Once you have root's credentials, "
            f"add etcd.auth to the inventory and run:\n  {invocation.command('checks')}"
        )
