"""`--run-step`: try site steps on a healthy cluster.

Invariant: a trial runs no shipped step, so it writes no marker, and no later run takes it for part of a recovery.
"""

from collections.abc import Collection, Iterator

from requorum.audit.report.terms import TRIAL, display_name
from requorum.common import invocation
from requorum.common.wording import Routine, command, lines
from requorum.inventory.problem import quoted
from requorum.plugin.options import usage_error
from requorum.plugin.outcome import UNCHANGED
from requorum.plugin.output.confirm import NotConfirmedError
from requorum.plugin.site.collection import SiteCollection
from requorum.plugin.site.names import StepName
from requorum.plugin.steps.definition import Step
from requorum.run.base_run import BaseRun
from requorum.run.description import Description, Item
from requorum.run.verdict import Verdict


class TriedSteps(dict[str, Step]):
    """The steps of a trial by name, in the order in which they run, in `Run.local_state`."""


def find_tried(names: Collection[str], sites: SiteCollection | None) -> TriedSteps:
    """Return the steps that `--run-step` names. Raises UsageError unless each name is that of one site step."""
    known: dict[StepName, Step] = {}
    for site in sites.sites if sites else ():
        known.update(zip(site.step_names, site.steps.values(), strict=True))
    tried = {}
    for given in names:
        named = [name for name in known if name.is_called(given)]
        if len(named) != 1:
            fault = "is ambiguous" if named else "is not a site step. Requorum's own steps cannot be run alone"
            choices = [f"  {name.shorten(known)} (in {name.file})" for name in named or known]
            listing = lines("Give one of these:", *choices) if choices else "This run has no site steps."
            faults = [fault for site in (sites.sites if sites else ()) for fault in site.faults.values()]
            raise usage_error(f"--run-step names {quoted(given)}, which {fault}. {UNCHANGED}", listing, *faults)
        tried[named[0].shorten(known)] = known[named[0]]
    return TriedSteps(sorted(tried.items(), key=lambda item: item[1].number))


class Trial(Description[BaseRun]):
    terms = TRIAL
    survivor = ""
    refusal = None  # What stands in the way of a recovery is for `plan` to explain.
    must_end_serving = False

    @property
    def _steps(self) -> TriedSteps:
        return self.run.local_state.get(TriedSteps) or TriedSteps()

    def require_possible(self) -> None:
        """Raise NotConfirmedError unless the surveyed cluster is healthy, and each step has a host."""
        if not self.run.acts:
            verdict = self.run.current_diagnosis.reported_verdict
            reason = "the survey has found a fault" if verdict is Verdict.HEALTHY else f"the verdict is {verdict.value}"
            advice = lines("To see the state of the cluster, run:", command(invocation.plain("plan")))
            raise NotConfirmedError(f"--run-step needs a healthy cluster, but {reason}.", advice)
        for name, step in self._steps.items():
            if step.on and not self.run.hosts(step.on):
                raise NotConfirmedError(
                    f'The site step {name} has on="{step.on}", which selects no host of this healthy cluster.',
                    "For the trial, give the step a role or a group that has hosts, such as Role.MEMBERS.",
                )

    def heading(self) -> str:
        return f"This run will try site steps on cluster {self.run.inventory.cluster}. It is not a recovery."

    def outline(self) -> Iterator[str]:
        for name, step in self._steps.items():
            hosts = ", ".join(map(display_name, self.run.hosts(step.on))) if step.on else ""
            yield f"Try the site step {name} ({step.title}){f' on {hosts}' if hosts else ''}."

    def consequences(self) -> Iterator[Item]:
        return (("Site step", Routine(line)) for line in self.outline())

    def closing(self, *, has_site_steps: bool) -> Iterator[Item]:
        yield "", "A trial really runs the steps' actions, and does not undo them. It runs no step of a recovery."

    def selects(self, when: Collection[Verdict]) -> bool:
        return False

    def explain_refusal(self) -> str:
        return "The trial has failed."

    def ending(self) -> tuple[str, list[str]] | None:
        if not self.run.changes:
            return None
        return "tried", [f"No step failed in the trial of {', '.join(self._steps)}. This was not a recovery."]
