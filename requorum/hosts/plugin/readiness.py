"""`--preconditions` on a healthy cluster: run each step once for every assumed outage in which its host takes part.

Any member may be the survivor or a joiner one day, so there is one assumed outage per member. Only the diagnosis is
assumed: the facts are those of the real hosts.
"""

from collections.abc import Collection
from contextlib import suppress

import pytest

from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures.preview import assume_outage
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.inventory import Inventory
from requorum.plugin.steps.definition import ATTRIBUTE, Step, parameter_names
from requorum.plugin.steps.step import StepSkippedError, current_step, note
from requorum.run.deferred import NO_PRECONDITIONS, DeferredError
from requorum.run.verdict import Verdict

_SITUATIONS: dict[str, str] = {
    Role.STALE_MEMBERS: "needs a removed member",
    Role.ANY_UNREACHABLE: "needs an unreachable host",
    Role.NEEDS_CERTIFICATES: "needs a host without certificates",
    Role.HAS_CERTIFICATE_REQUESTS: "needs a host without certificates",
}
"""The roles that only some outages give to a host, and why their steps are deferred."""
_SMALLEST_WITH_SPARE = 3
"""The fewest members that keep their quorum when one fails."""


def hosts(run: Run, step: Step) -> list[str]:
    """Return the hosts on which a step could run in a recovery."""
    if _needs_no_outage(step):
        return list(run.hosts(step.on))
    names = list(dict.fromkeys(name for _, names in _outages(run, step) for name in names))
    if names or step.on not in _SITUATIONS or not step.when:
        return names
    return list(run.hosts(Role.CONTROL_NODE if step.on == Role.ANY_UNREACHABLE else Role.MEMBERS))


def _needs_no_outage(step: Step) -> bool:
    return Verdict.HEALTHY in step.when and step.on == Role.CONTROL_NODE


def _assumed_outages(inventory: Inventory, healthy: HostDiagnosis, reached: Collection[str]) -> list[HostDiagnosis]:
    """Return a loss of quorum with each member as the survivor, followed by the failure of each single member."""
    members = healthy.members

    def outage(verdict: Verdict, remaining: tuple[str, ...]) -> HostDiagnosis:
        return assume_outage(inventory, healthy, reached, verdict, remaining)

    outages = [outage(Verdict.LOST, (name,)) for name in members]
    if len(members) >= _SMALLEST_WITH_SPARE:
        outages += [outage(Verdict.DEGRADED, members[i + 1 :] + members[:i]) for i in range(len(members))]
    return outages


class _Outages:
    """The outages that a run assumes. Every step needs them."""

    def __init__(self, run: Run) -> None:
        self.all = _assumed_outages(run.inventory, run.current_diagnosis, run.reached)


def _describe_outage(outage: HostDiagnosis) -> str:
    if outage.verdict is Verdict.LOST:
        return f"Assuming that quorum is lost and {outage.survivor} is the survivor."
    return f"Assuming that {', '.join(outage.others)} has failed and the cluster has quorum."


def _outages(run: Run, step: Step) -> list[tuple[HostDiagnosis, tuple[str, ...]]]:
    """Return the outages in which a step runs, each with its hosts. Lost quorum asks the most, so it is preferred."""
    outages = []
    for outage in run.resource(_Outages, _Outages).all:
        verdicts = {Verdict.LOST} if outage.verdict is Verdict.LOST else set(Verdict) - {Verdict.LOST, Verdict.RESTORE}
        with run.assuming(outage):
            if step.when & verdicts and (names := run.hosts(step.on)):
                outages.append((outage, names))
    return [(outage, names) for outage, names in outages if outage.verdict is outages[0][0].verdict]


class ReadinessRunner:
    """The plugin that calls the steps in place of pytest."""

    def __init__(self, run: Run) -> None:
        self._run = run

    def pytest_pyfunc_call(self, pyfuncitem: pytest.Function) -> bool | None:
        """Evaluate a step's preconditions in each outage. A step that evaluated none ends as deferred, not as passed."""
        step: Step = getattr(pyfuncitem.obj, ATTRIBUTE)
        if not (self._run.checks_readiness or self._run.assumed):
            return None
        context, parameters = current_step(), parameter_names(pyfuncitem.obj)
        arguments = {name: value for name, value in pyfuncitem.funcargs.items() if name in parameters}

        def evaluate() -> None:
            try:
                with suppress(StepSkippedError):
                    pyfuncitem.obj(**arguments)
            except DeferredError as error:  # raised between the phases, so the rest of the step is unknown
                context.deferred = str(error)

        if _needs_no_outage(step) or self._run.assumed:  # The plan of a preview or a drill has its one outage.
            evaluate()
        elif outages := [outage for outage, names in _outages(self._run, step) if context.host in names]:
            for outage in outages:
                note(_describe_outage(outage), topic="assumption")
                with self._run.assuming(outage):
                    evaluate()
        else:
            context.deferred = _SITUATIONS[step.on]
        if not context.text and not context.deferred:
            context.deferred = NO_PRECONDITIONS
        return True
