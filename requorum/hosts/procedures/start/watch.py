"""Watch members that something keeps stopping, because they look healthy between two stops.

Invariant: an old log only decides how long to watch. A member is reported only if it ends while it is watched.
"""

import time
from collections.abc import Iterable
from dataclasses import replace

from requorum.common.threads import read_each
from requorum.common.wording import lines
from requorum.hosts.diagnosis.ending import is_stopped_repeatedly
from requorum.hosts.diagnosis.preflight.stopped import START, WAITING_SECONDS, exit_problem
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.surveyor import Surveyor
from requorum.run.verdict import Verdict

ENDED_AGAIN = "etcd served for a short time, and has ended again."
_LONGEST_SECONDS = 300
_POLL_SECONDS = 1


def seconds_to_watch(facts: HostFacts, diagnosis: HostDiagnosis) -> int:
    """Return how long a process has to last to show that the stops are over; 0 if there is no reason to watch it."""
    ending = facts.ending
    if ending is None or not is_stopped_repeatedly(ending):
        return 0
    if facts.fenced or facts.unit.runtime.manifest in ending.changed:
        return 0  # The kubelet also stops etcd if its manifest is moved or edited.
    if not ending.has_served and ending.seconds >= WAITING_SECONDS:
        return 0  # A probe may have stopped it only because it had no quorum.
    if any(work.name != START for work in diagnosis.repairs):
        return 0  # That repair may remove the cause, such as an alarm that fails a probe.
    return min(round(1.5 * ending.seconds) + 15, _LONGEST_SECONDS)


def find_ended(surveyor: Surveyor, members: Iterable[HostFacts], diagnosis: HostDiagnosis) -> list[HostFacts]:
    """Watch the members that need it, and return those whose process has ended. Raises RemoteError."""
    watched = {facts.name: facts for facts in members if seconds_to_watch(facts, diagnosis)}

    def has_ended(name: str) -> bool:
        facts = surveyor.again(watched[name], "process", "machine")
        original = _identify_processes(facts)
        deadline = time.monotonic() + seconds_to_watch(watched[name], diagnosis) - _age_of(facts)
        while original & _identify_processes(facts):
            if time.monotonic() >= deadline:
                return False
            time.sleep(_POLL_SECONDS)
            facts = surveyor.again(facts, "process")
        return True

    outcomes = read_each(watched, has_ended)
    return [facts for name, facts in watched.items() if outcomes[name]]


def refuse_if_stopped_again(run: Run) -> HostDiagnosis | None:
    """Return a refusal if a pod was healthy only between two stops. Raises RemoteError."""
    diagnosis = run.current_diagnosis
    if run.mode not in ("plan", "recovery") or diagnosis.problems:
        return None
    if diagnosis.verdict not in (Verdict.HEALTHY, Verdict.UNFINISHED):
        return None
    if any(facts.forced for facts in run.reached.values()):
        return None  # Each restart would force a new cluster again, so nothing may delay the flag's removal.
    young_pods = []
    for facts in run.reached.values():
        if facts.api.is_healthy and facts.unit.runtime.manifest and 0 < _age_of(facts) < _LONGEST_SECONDS:
            young_pods.append(replace(facts, ending=run.surveyor.ending(facts)))
    problems = []
    for facts in find_ended(run.surveyor, young_pods, diagnosis):
        problem = exit_problem(facts)
        problems.append(replace(problem, summary=lines(ENDED_AGAIN, problem.summary)))
    if not problems:
        return None
    return HostDiagnosis(Verdict.DEGRADED, (), meaning="A member keeps being stopped.").refused(problems)


def _identify_processes(facts: HostFacts) -> set[tuple[int, int]]:
    return {(process.pid, process.started) for process in facts.processes}


def _age_of(facts: HostFacts) -> float:
    """Return for how many seconds etcd has been running; 0 if that is unknown."""
    ages = [process.age(facts.machine.uptime) for process in facts.processes]
    return max([0.0, *ages])
