"""The repair that starts stopped members, after it has corrected the owner and mode of their data."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import replace

from requorum.common.consent import LossKind
from requorum.common.problems import Problem
from requorum.common.wording import Routine, lines
from requorum.hosts.diagnosis.ending import causes_of, describe_ending, hints_of
from requorum.hosts.diagnosis.preflight.requirements import check_user_access
from requorum.hosts.diagnosis.preflight.start_failures import check_ownership
from requorum.hosts.diagnosis.preflight.stopped import (
    EXITS,
    PERMISSIONS,
    START,
    has_wrong_owner,
    is_exiting,
    is_failing_now,
    is_stopped,
    may_fail_again,
)
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.consequences import about, describe_companions
from requorum.hosts.procedures.repair import Repair
from requorum.hosts.procedures.start.trial import start_copies
from requorum.hosts.procedures.start.watch import refuse_if_stopped_again, seconds_to_watch
from requorum.hosts.recovery import locks
from requorum.run.description import Item
from requorum.run.diagnosis import RepairWork

_WITHOUT_LOGIN = (
    "etcd authentication is enabled, and the inventory has no etcd.auth. The run will verify the quorum. "
    "It cannot test a write, compare the members' data or save a snapshot."
)


def with_wrong_owner(diagnosis: HostDiagnosis, reached: Mapping[str, HostFacts]) -> list[str]:
    """Return the hosts on which etcd is to continue with data that its user cannot open."""
    keeping = {*diagnosis.members, *diagnosis.to_start, *diagnosis.joiners} - set(diagnosis.others)
    return [
        name
        for name, facts in reached.items()
        if name in keeping and facts.has_data and not facts.api.is_healthy and has_wrong_owner(facts)
    ]


class StartRepair(Repair):
    """Only the diagnosis knows which members keep their data, so this repair takes its hosts from there."""

    name = START
    title = "Start stopped members"
    corrects = (PERMISSIONS,)

    def diagnose(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Add the hosts of this run to those of earlier runs, except for members that are now to be replaced."""
        work = self._pending() or RepairWork(self.name, ())
        hosts = set(work.hosts)
        if self.may_begin:
            stopped = (name for name in diagnosis.to_start if is_stopped(self.run.reached[name]))
            hosts = {*hosts, *stopped, *with_wrong_owner(diagnosis, self.run.reached)} - set(diagnosis.others)
            may_force = self.run.inventory.consent.allows(LossKind.INTACT_MAJORITY)
            skips_start = may_force or any(problem.code == EXITS for problem in diagnosis.problems)
            if skips_start and any(map(is_failing_now, self.run.reached.values())):
                diagnosis = replace(diagnosis, settling=True)  # The cause may have gone a moment ago.
        work = replace(work, hosts=tuple(name for name in self.run.inventory.host_names if name in hosts))
        diagnosis = replace(diagnosis, proof=(*diagnosis.proof, *self._describe_stops(diagnosis)))
        return replace(diagnosis, repairs=(*diagnosis.repairs, work)) if work.hosts else diagnosis

    def _describe_stops(self, diagnosis: HostDiagnosis) -> Iterator[str]:
        """Yield the evidence on each member to start, unless a refusal or the plan says why it is down."""
        for name in diagnosis.to_start:
            facts = self.run.reached[name]
            is_explained = facts.fenced or facts.hung_process or has_wrong_owner(facts) or hints_of(facts)
            if is_explained or diagnosis.problems or not facts.starter_report or not is_stopped(facts):
                continue
            has_cause = facts.ending and (facts.ending.errors or facts.ending.result == "control" or causes_of(facts))
            yield f"{name}: {describe_ending(facts) if has_cause else facts.starter_report}"

    def survey_copies(self) -> bool:
        """Start a copy of each failed member that keeps its data, to learn if that is the cause. Return whether there was one."""
        run, diagnosis = self.run, self.run.current_diagnosis
        kept = {
            *diagnosis.members,
            *diagnosis.to_start,
            *(problem.host for problem in diagnosis.problems if problem.code == EXITS),
        }
        failed = [facts for name, facts in run.reached.items() if name in kept and is_exiting(facts)]
        if not failed or not self.may_begin:
            return False
        locks.lock_all_hosts(run)
        run.survey = {**run.survey, **start_copies(run.surveyor, failed)}
        return True

    def refuse_if_unstable(self) -> HostDiagnosis | None:
        return refuse_if_stopped_again(self.run)

    def conclude(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Say what an abort leaves. Stopping a member again could cost the cluster its quorum."""
        diagnosis = super().conclude(diagnosis)
        if diagnosis.rollback is None or not self.applies():
            return diagnosis
        left = f"{', '.join(self.work.hosts)}: A corrected owner or mode stays, and a started etcd is not stopped."
        return diagnosis.with_plan(replace(diagnosis.rollback, left=(*diagnosis.rollback.left, left)))

    def obstacles(self, diagnosis: HostDiagnosis) -> Iterator[Problem]:
        """Yield the permissions that are not corrected, because the directory has other uses."""
        for name in self.work.hosts:
            yield from check_user_access(self.run.reached[name], creates_wal=False)

    def findings(self) -> Iterator[Problem]:
        for name in self._wrong_owners:
            denied = Problem(PERMISSIONS, name, "etcd's user cannot open its data.")
            yield from check_ownership(self.run.reached[name]) or [denied]
        for name in self._stopped:
            if name in self._hung:
                yield Problem("member-hung", name, "etcd does not respond and makes no progress. It needs a restart.")
            elif may_fail_again(facts := self.run.reached[name]):
                summary = (
                    "etcd is stopped. Its data is intact, but its last start has failed, and the next one may too."
                )
                yield Problem("member-stopped", name, lines(summary, describe_ending(facts)))
            else:
                yield Problem(
                    "member-stopped", name, "etcd is stopped. Its data is intact, so a recovery would start it."
                )

    def describe(self) -> str:
        order = ", in this order" if len(self._stopped) > 1 else ""
        return f"etcd will be started with the data that is there{order}. If it exits again, the run stops."

    def consequences(self) -> Iterator[Item]:
        yield from about(self._wrong_owners, "Owner", "The data will be given to etcd's user, to read and write.")
        yield from about(self._hung, "Hung", "etcd does not respond and makes no progress. It will be killed.")
        yield from about(self._stopped, "Start", Routine(self.describe()))
        yield from self._describe_logged_causes()
        yield from describe_companions(self.run, self._stopped)
        if self.run.current_diagnosis.lacks_login:
            yield "No login", _WITHOUT_LOGIN

    def _describe_logged_causes(self) -> Iterator[Item]:
        """Yield why members may end again. They are started anyway, because only that shows whether the cause has gone."""
        hosts_by_text = defaultdict(list)
        for name in self._stopped:
            facts = self.run.reached[name]
            if hints := hints_of(facts):
                remedies = " ".join(hint.remedy for hint in hints)
                if seconds_to_watch(facts, self.run.current_diagnosis):
                    remedies += " The run will watch etcd for a while, and stop if it ends again."
                hosts_by_text[lines(describe_ending(facts), f"That may happen again. {remedies}")].append(name)
        for text, names in hosts_by_text.items():
            yield from about(names, "Last exit", text)

    def closing(self, *, has_site_steps: bool) -> Iterator[Item]:
        yield "", "An abort leaves started members and corrected owners as they are."

    @property
    def _stopped(self) -> list[str]:
        return [name for name in self.run.current_diagnosis.to_start if name in self.work.hosts]

    @property
    def _hung(self) -> list[str]:
        return [name for name in self._stopped if self.run.reached[name].hung_process]

    @property
    def _wrong_owners(self) -> list[str]:
        return with_wrong_owner(self.run.current_diagnosis, self.run.reached)
