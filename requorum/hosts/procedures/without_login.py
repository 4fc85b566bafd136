"""Let a run start stopped members although it cannot log in to etcd.

Invariant: such a run does nothing else. It forces, fences, removes and adds no member, because it could not verify that.
"""

from collections.abc import Sequence
from dataclasses import replace

from requorum.common.problems import Problem
from requorum.common.wording import lines
from requorum.hosts.diagnosis.preflight.authentication import denial
from requorum.hosts.diagnosis.preflight.stopped import START
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures.registry import capabilities_of
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.without_login import without_denials
from requorum.run.verdict import Verdict

_LEAVE_OUT = "If you do not have these credentials, remove etcd.auth. Stopped members can be started without a login."


def diagnose_start(run: Run) -> HostDiagnosis | None:
    """Return the diagnosis if running members deny access, and all that is needed is a start. Otherwise return None."""
    if run.inventory.etcd.auth or not _find_denials(run):
        return None
    diagnosis = diagnose(
        run.inventory, without_denials(run.survey), capabilities=replace(capabilities_of(run), compare=None)
    )
    return replace(diagnosis, lacks_login=True) if _is_only_a_start(run, diagnosis) else None


def complete_denials(run: Run, diagnosis: HostDiagnosis, denials: list[Problem]) -> list[Problem]:
    """Return why the run has no login. `denials` come from the login check, which does not see those of the survey."""
    if diagnosis.lacks_login:
        return _find_denials(run)
    if run.inventory.etcd.auth and _is_only_a_start(run, diagnosis):
        return [replace(problem, remedy=lines(problem.remedy, _LEAVE_OUT)) for problem in denials]
    return denials


def can_do_without(run: Run, diagnosis: HostDiagnosis, denials: Sequence[Problem]) -> bool:
    """Return whether the run continues despite these denials. Wrong credentials are more likely a mistake, and stop it."""
    return bool(denials) and run.inventory.etcd.auth is None and _is_only_a_start(run, diagnosis)


def _find_denials(run: Run) -> list[Problem]:
    return [denial(facts, None, facts.api.error) for facts in run.reached.values() if facts.api.denied]


def _is_only_a_start(run: Run, diagnosis: HostDiagnosis) -> bool:
    """Return whether the run starts members or finishes such a start, and has no other work."""
    if run.mode in ("checks", "abort") or run.is_restoring or run.request.undelete is not None:
        return False
    if diagnosis.verdict not in (Verdict.RESTARTABLE, Verdict.DEGRADED, Verdict.UNFINISHED):
        return False
    if diagnosis.others or diagnosis.joiners or diagnosis.removals or diagnosis.stale_members:
        return False
    repairs = {work.name for work in diagnosis.repairs}
    for facts in run.reached.values():
        if facts.move or facts.unit.forced or facts.unit.probe_removed:
            return False
        if facts.marker:
            if facts.marker.forces or not facts.marker.repairs:
                return False
            repairs.update(work.name for work in facts.marker.repairs)
    if diagnosis.to_start:
        repairs.add(START)
    return repairs == {START}
