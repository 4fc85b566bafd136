"""The site steps that an earlier run has left pending, and the run that does nothing else."""

from collections.abc import Callable, Collection, Iterable

from requorum.audit.journal.records import PlannedStep
from requorum.audit.report.terms import RECOVERY, Terms, display_name
from requorum.plugin.output.layout import grouped
from requorum.plugin.screens.names import HostNames
from requorum.plugin.site.names import StepName
from requorum.run.base_run import BaseRun
from requorum.run.description import Description, Item
from requorum.run.roles import CONTROL_NODE
from requorum.run.site_history import list_pending
from requorum.run.verdict import Verdict


def find_pending(run: BaseRun, exists: Callable[[StepName], bool]) -> tuple[PlannedStep, ...]:
    """Return the pending steps of a surveyed run whose function and host still exist."""
    hosts = (CONTROL_NODE, *run.inventory.step_host_names)
    return tuple(step for step in list_pending(run) if exists(StepName.parse(step.step)) and step.host in hosts)


def find_pending_hosts(run: BaseRun, name: StepName) -> list[str]:
    return [step.host for step in run.pending_steps if StepName.parse(step.step) == name]


def describe_pending(run: BaseRun, steps: Collection[PlannedStep]) -> list[str]:
    """Return a line for each step, with its hosts and the name that `--skip-step` takes."""
    names = [StepName.parse(step.step) for step in steps]
    titles = []
    for step, name in zip(steps, names, strict=True):
        titles.append((f"{step.number} {step.title} ({name.shorten(names)})", display_name(step.host)))
    shorten = HostNames(run.inventory.all_names).shorten
    return [f"{title}, on {shorten(', '.join(hosts))}" for title, hosts in grouped(titles).items()]


class PendingSteps(Description[BaseRun]):
    """Finishes a recovery or an abort whose shipped steps have nothing left to do."""

    survivor = ""

    @property
    def terms(self) -> Terms:
        return RECOVERY.rolled_back() if self.run.mode == "abort" else RECOVERY

    def heading(self) -> str:
        return f"This run will finish the {self.terms.confirmed} of cluster {self.run.inventory.cluster}."

    def outline(self) -> Iterable[str]:
        return ["Run or skip the pending site steps. Requorum's own steps have nothing left to change."]

    def describe_progress(self) -> str:
        return "Only site steps are pending."

    def explain_refusal(self) -> str:
        return "A site step is still pending."

    def consequences(self) -> Iterable[Item]:
        return ()

    def closing(self, *, has_site_steps: bool) -> Iterable[Item]:
        return ()

    def selects(self, when: Collection[Verdict]) -> bool:
        return False

    def ending(self) -> tuple[str, list[str]] | None:
        return ("aborted", ["No site step is pending any more."]) if self.run.mode == "abort" else None
