"""Go on after a failed step that the first write does not need, and leave its work for a later run.

Invariant: the first write needs the choice of the data, its backup and the fences. A failure in any of those blocks the
run. What it does not need is the work on a host that has no data, the certificates of a member without
which a majority can start, and the work for clients of etcd.

The steps are chosen before any of them runs, so the later steps of postponed work are skipped in their turn. Every
process of the run learns of that work from the journal.
"""

import threading

from requorum.audit.journal.file import Tail
from requorum.audit.journal.records import Noted
from requorum.common.wording import lines
from requorum.hosts import operations
from requorum.hosts.diagnosis.preflight.capacity import is_out_of_space
from requorum.hosts.diagnosis.verdict.dataless import can_stay_unfenced, is_dataless
from requorum.hosts.diagnosis.verdict.postponed import (
    FENCE,
    JOIN,
    Postponed,
    PostponedWork,
    can_start_without,
    left_out_hosts,
    with_postponed,
)
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from requorum.hosts.recovery.joins.emptied import LEARNING_STEP
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.plugin.output.layout import sentence, unique
from requorum.plugin.scheduling.ordering import is_after
from requorum.plugin.steps.definition import Step
from requorum.plugin.steps.failure import Failure
from requorum.plugin.steps.step import FIX_AND_RERUN, INSPECT_HOST
from requorum.remote import RemoteError

LEFT_OUT = "The host is left out."
LEFT_UNDONE = "This is left for a later run."

_GUARDING_STEP = "test_can_be_changed"
"""It refuses what would hide a host's data or defeat its fence. The diagnosis has taken its other findings away."""
_FENCING_STEPS = ("test_fence_emptied", "test_fence")
_LAUNCHER_TRIAL = "test_try_fence"
"""It shows whether the launcher deletes data. The members with data usually have the same launcher."""
_MEMBER_CERTIFYING_STEP = "test_replace_certificates"
_CERTIFYING_STEP = "test_issue_joiner_certificates"
"""Only a join needs it. Its host is fenced by then, and any data there has been backed up."""
_FINISHING_STEP = "test_remove_marker"
"""It removes the markers, after which no run would return to the work for a client."""

_CLIENT_SUBJECTS: dict[str, str] = {
    Role.ANSIBLE: Role.ANSIBLE.value,
    Role.FLANNEL: Role.FLANNEL.value,
    Role.MASTERS: Role.MASTERS.value,
    Role.EARLY_MASTERS: Role.MASTERS.value,
}
"""The subject of each role whose work can wait. A Kubernetes control plane has to stop before etcd's data changes."""
_KEEPS_SURVIVOR_DOWN = "flannel-docker-deadlock"
_DECIDING = threading.Lock()
"""Makes the hosts of a parallel step count each other's missing fences. Across workers, `Cluster.unfenced` does that."""
_SHOWN_LINES = 6
"""The end of a run quotes an error of up to this many lines."""


def find_subject(run: Run, step: Step, host: str, failure: Failure) -> str:
    """Return the work that can be postponed because of a failed step; empty if the run has to stop."""
    diagnosis = run.current_diagnosis
    if not step.blocks or not run.acts or diagnosis.restore or diagnosis.rollback:
        return ""
    is_delaying_writes = _is_outage(run) and not is_after(step, LEARNING_STEP)
    if step.on in _CLIENT_SUBJECTS:
        is_needed = _KEEPS_SURVIVOR_DOWN in failure.codes
        return _CLIENT_SUBJECTS[step.on] if is_delaying_writes and not is_needed else ""
    if step.on == Role.CA_HOSTS:  # The CA's backup is needed only before it signs.
        return Role.CA_HOSTS.value if is_delaying_writes and not run.orders() else ""
    if step.name == _CERTIFYING_STEP:
        return JOIN
    if step.name == _MEMBER_CERTIFYING_STEP and can_start_without(diagnosis, run.reached, host):
        return JOIN
    # Any other step can be postponed only on a host that has no data.
    if host not in run.reached or not is_dataless(diagnosis, run.reached[host]):
        return ""
    if step.name in (_GUARDING_STEP, _LAUNCHER_TRIAL) or step.on == Role.KUBERNETES:
        return ""
    if not is_delaying_writes and host not in left_out_hosts(diagnosis):
        return ""
    return FENCE if step.name in _FENCING_STEPS else JOIN


def postpone(run: Run, step: Step, host: str, failure: Failure) -> str:
    """Record that the work of a failed step is left for a later run, and return the reason; empty if it cannot be."""
    with _DECIDING:
        catch_up(run)
        subject = find_subject(run, step, host, failure)
        if not subject or (subject == FENCE and not _stop_without_fence(run, host)):
            return ""
        reason = _describe(step, host, failure)
        run.journal.add(Noted(run.step, host, reason, "postponed", subject=subject))
        catch_up(run)
    result = LEFT_OUT if subject in (JOIN, FENCE) else LEFT_UNDONE
    return result if run.changes else lines(result, reason)  # A run that changes hosts gives the reason at its end.


def find_reason_to_skip(run: Run, step: Step, host: str) -> str:
    """Return why a step does not run on a host any more; empty if it does."""
    catch_up(run)
    postponed = run.current_diagnosis.plan(Postponed)
    if step.on in _CLIENT_SUBJECTS:
        return LEFT_UNDONE if host in postponed.hosts(_CLIENT_SUBJECTS[step.on]) else ""
    if step.name == _FINISHING_STEP and postponed.beside_etcd:
        return LEFT_UNDONE
    if host not in postponed.hosts(JOIN, FENCE):
        return ""
    if step.name == _LAUNCHER_TRIAL:  # Without a fence, the trial would really start etcd.
        return LEFT_OUT if host in postponed.hosts(FENCE) else ""
    # The host still needs its marker and its fence, and its control plane still uses the cluster.
    is_still_needed = step.name in _FENCING_STEPS or step.on in (Role.AFFECTED, Role.OTHERS, Role.KUBERNETES)
    return "" if is_still_needed else LEFT_OUT


def catch_up(run: Run) -> None:
    """Take the work that any process has postponed out of the run's diagnosis. Raises JournalError."""
    if run.diagnosis is not None and run.acts:
        run.resource(_Follower, _Follower).apply_new()


class _Follower:
    """Applies each record of postponed work once. The threads of a parallel step share it."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._tail = Tail(run.journal.path)
        self._lock = threading.Lock()

    def apply_new(self) -> None:
        run = self._run
        with self._lock:
            for entry in self._tail.new():
                record = entry.record
                if isinstance(record, Noted) and record.topic == "postponed":
                    work = PostponedWork(record.host, record.subject, record.text)
                    run.diagnosis = with_postponed(run.current_diagnosis, work, run.inventory)


def _is_outage(run: Run) -> bool:
    """Return whether the cluster accepted no writes when the run began."""
    diagnosis = run.current_diagnosis
    survivor = run.reached.get(diagnosis.survivor)
    return diagnosis.down or (survivor is not None and is_out_of_space(survivor))


def _stop_without_fence(run: Run, host: str) -> bool:
    """Stop etcd on a host that could not be fenced, if that is enough. Return whether it is, and etcd has stopped."""
    unfenced = {host, *run.current_diagnosis.plan(Postponed).hosts(FENCE)}
    if not can_stay_unfenced(unfenced, run.survey):
        return False
    if not run.changes:
        return False  # Nothing was tried, so it is a precondition that has failed.
    etcd = EtcdMember(run, host)
    run.executor(run.step).attempt(operations.etcd.stop(etcd.surveyed))
    try:
        return etcd.is_stopped()
    except RemoteError:
        return False


def _describe(step: Step, host: str, failure: Failure) -> str:
    if failure.problems:
        summaries = unique(
            problem.summary if problem.host == host else problem.headline for problem in failure.problems
        )
        return lines(*summaries, *unique(problem.remedy for problem in failure.problems))
    is_short = len(failure.found.splitlines()) <= _SHOWN_LINES
    cause = sentence(failure.found) if is_short else "The report has the details."
    advice = [text for text in failure.next_steps if text not in (FIX_AND_RERUN, INSPECT_HOST)]  # The result ends so.
    return lines(f'The step "{step.title}" failed.', cause, *advice)
