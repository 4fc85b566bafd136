"""Start stopped members one after another, and explain why a start has failed.

A start can fail in three ways, and each is returned as problems:

- etcd exits during a wait. `_wait_for` returns the reason, and `_explain_exits` finds out whether the data is at fault.
- etcd does not serve in time. `_explain_timeout` looks for the cause.
- etcd serves, and is then stopped again. `_check_stay_up` watches for that, and treats it as an exit.

Any other failure, such as a lost connection, is raised as ChangeStoppedError.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.hosts import operations
from requorum.hosts.changes.restart import MemberExitedError
from requorum.hosts.diagnosis.preflight.hosts import check_not_forced
from requorum.hosts.diagnosis.preflight.running import check_process, unknown_cause_problem
from requorum.hosts.diagnosis.preflight.start_failures import down_reasons
from requorum.hosts.diagnosis.preflight.stopped import check_running, describe_failure, exit_problem, is_stopped
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state.ending import NotStarted
from requorum.hosts.procedures.start.operations import await_member, record_exit
from requorum.hosts.procedures.start.trial import start_copies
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
        self._cluster = cluster
        diagnosis = cluster.diagnosis
        protected = [diagnosis.survivor] if diagnosis.is_survivor_exposed else []  # This run has stopped it.
        names = dict.fromkeys((*protected, *diagnosis.to_start))
        self.members = [cluster.member(name) for name in names if name not in without]
        """The members to start, in order."""
        self._started_at: dict[str, int] = {}
        """The members whose turn has come, each with its host's time before the start."""

    def clears_force(self, etcd: EtcdMember) -> bool:
        """Return whether a hung process or Requorum's own flag is removed first. The check for a force then follows that."""
        return bool(etcd.surveyed.hung_process) or etcd.surveyed.unit.forced

    def start_in_order(self, executor: Executor) -> list[Problem]:
        """Start each member once the previous one is running. Return the problems of those that do not run."""
        exits: dict[str, str] = {}
        for etcd in self.members:
            facts = self._prepare_start(executor, etcd)
            if self.clears_force(etcd):  # The step's precondition has checked the other members.
                still_forced = check_not_forced(etcd.read_facts("unit", "process"))
                if still_forced:
                    return [*self._explain_exits(executor, exits), *still_forced]
            executor.attempt(operations.etcd.start_without_quorum(facts))  # If this fails, the wait finds out why.
            exits |= self._wait_for(executor, [etcd], serves=False)
            # After an exit, the others can still form a quorum. They are left stopped if a host is missing: it may have
            # been emptied, and would then vote for a member that is behind.
            if exits and self._cluster.diagnosis.missing:
                break
        return self._explain_exits(executor, exits)

    def _prepare_start(self, executor: Executor, etcd: EtcdMember) -> HostFacts:
        """Remove a hung process, Requorum's own force flag and the fence. Return the facts to start the member with."""
        if etcd.surveyed.hung_process:
            executor.apply(operations.etcd.stop(etcd.surveyed))
        facts = etcd.read_facts("unit")
        self._started_at[etcd.name] = int(etcd.clock.timestamp())
        if is_stopped(etcd.surveyed):
            executor.apply(operations.etcd.restore_wal_for_rejoin(facts))
        executor.apply(operations.etcd.clear_force_and_fence(facts))
        return facts

    def await_quorum(self, executor: Executor) -> list[Problem]:
        """Wait until the started members serve, and return why they do not. If quorum was lost, wait for every member."""
        diagnosis = self._cluster.diagnosis
        names = list(self._started_at)
        if diagnosis.down:
            names += diagnosis.members
        for name in dict.fromkeys(names):
            if name in self._without:
                continue
            if problems := self._await_serving(executor, self._cluster.member(name)):
                return problems
        return self._check_stay_up(executor)

    def _await_serving(self, executor: Executor, etcd: EtcdMember) -> list[Problem]:
        """Wait until a member serves, and return why it does not. If no cause is found, the failure is raised."""
        try:
            exits = self._wait_for(executor, [etcd], serves=True)
            return self._explain_exits(executor, exits)
        except ChangeStoppedError:
            # It may lack a quorum because another member has exited since its start.
            exits = self._wait_for(executor, self.members, serves=False)
            if exits:
                return self._explain_exits(executor, exits)
            if problems := self._explain_timeout(executor):
                return problems
            raise

    def _wait_for(self, executor: Executor, members: Iterable[EtcdMember], *, serves: bool) -> dict[str, str]:
        """Wait until each member keeps running or, with `serves`, has quorum. Return the reasons of any exits, by host.

        A timeout raises ChangeStoppedError, and so does the exit of a member that was not started here.
        """
        exits = {}
        for etcd in members:
            since = self._started_at.get(etcd.name, int(etcd.surveyed.machine.clock))
            try:
                executor.apply(await_member(etcd.surveyed, since, serves=serves))
            except ChangeStoppedError as stopped:
                failure = stopped.__cause__
                if not isinstance(failure, MemberExitedError) or etcd.name not in self._started_at:
                    raise
                exits[etcd.name] = failure.reason
        return exits

    def _check_stay_up(self, executor: Executor) -> list[Problem]:
        """Return the members that are stopped again. Later steps would time out, or succeed between two stops."""
        run = self._cluster.run
        if run.model is not None:
            return []  # A plan has started nothing.
        started = [etcd.surveyed for etcd in self.members]
        ended = find_ended(run.surveyor, started, self._cluster.diagnosis)
        return self._explain_exits(executor, {facts.name: ENDED_AGAIN for facts in ended})

    def _explain_exits(self, executor: Executor, exits: Mapping[str, str]) -> list[Problem]:
        """Return a problem for each exit. Record its reason, and find out whether the member's data is the cause."""
        if not exits:
            return []
        surveyor = self._cluster.run.surveyor
        surveyor.trials.clear()  # An image's etcd may not have been available to an earlier trial.
        hosts = []
        for name, reason in exits.items():
            facts = self._cluster.member(name).read_facts("mark", "conf", "unit", "process", "api", "machine")
            executor.apply(record_exit(facts, reason))
            facts = surveyor.with_data(facts)
            if isinstance(reason, NotStarted) and facts.ending and facts.ending.at < self._started_at[name]:
                facts = replace(facts, ending=None)  # An earlier end does not explain why etcd was not started now.
            hosts.append(facts)
        return [exit_problem(facts, exits[name]) for name, facts in start_copies(surveyor, hosts).items()]

    def _explain_timeout(self, executor: Executor) -> list[Problem]:
        """Return why members do not serve. That is empty if no cause is found, and none of them was started here."""
        hosts = self._probe_members()
        failed = [facts for facts in hosts if not facts.api.is_healthy]
        if self._cluster.diagnosis.lacks_login:  # A member that denies access may be serving other clients.
            without_quorum = self.find_members_without_quorum()
            failed = [facts for facts in failed if facts.name in without_quorum]

        causes = check_running(failed, hosts)
        for facts in failed:
            causes += down_reasons(facts) or check_process(facts, may_restart=False)
        if causes:
            return causes

        started = [facts for facts in failed if facts.name in self._started_at]
        if not started:
            return []
        exited = [facts for facts in started if is_stopped(facts) and not facts.hung_process]
        if exited:
            return self._explain_exits(executor, {facts.name: describe_failure(facts) for facts in exited})

        # The cause is unknown. Later runs have to know that starting these members has not helped.
        for facts in started:
            executor.apply(record_exit(facts, describe_failure(facts)))
        not_serving = [*started, *self._find_hung_learners()]
        return [unknown_cause_problem(not_serving, has_quorum=len(failed) < len(hosts), may_restart=False)]

    def _find_hung_learners(self) -> list[HostFacts]:
        """Return the joiners that keep their data and hang. They are not started here, but may hang for the same cause."""
        diagnosis = self._cluster.diagnosis
        learners = set(diagnosis.joiners) - {*diagnosis.others, *diagnosis.members, *diagnosis.to_start}
        return [facts for facts in self._probe_hosts(learners) if facts.hung_process]

    def _probe_members(self) -> list[HostFacts]:
        diagnosis = self._cluster.diagnosis
        return self._probe_hosts({*diagnosis.members, *diagnosis.to_start})

    def _probe_hosts(self, wanted: set[str]) -> list[HostFacts]:
        cluster = self._cluster
        hosts = []
        for surveyed in cluster.reached:
            if surveyed.name in wanted and surveyed.name not in self._without:
                etcd = cluster.member(surveyed.name)
                hosts.append(etcd.read_facts("process", "api", "mark", "conf", "certificates", "machine"))
        return list(probe_members(cluster.run.remotes, hosts).values())

    def check_network(self) -> list[Problem]:
        """Probe the members now, and return what outside etcd keeps them from serving."""
        hosts = self._probe_members()
        return check_running(hosts, hosts)

    def check_member_list(self) -> list[Problem]:
        """Return a problem if the new quorum has committed a membership change that the diagnosis did not count on."""
        survivor = self._cluster.survivor
        diagnosis = self._cluster.diagnosis
        on_disk = [facts.data for facts in self._cluster.reached if facts.name in diagnosis.members and facts.data]
        if any(data.busy for data in on_disk):  # No list could be read, so the plan changes no membership.
            return []
        newest = max(on_disk, key=lambda data: data.last or (0, 0))
        expected = {(member.id, member.is_learner) for member in newest.members}
        listed = {(member.id, member.is_learner) for member in survivor.members.members}
        if listed == expected:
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
