"""The extension point for what a run does to a cluster.

A procedure is a view of a run and has no state of its own. It never changes the run. What it finds goes into its plan in
the diagnosis, which the workers receive.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Collection, Iterable
from copy import copy

from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures import outline
from requorum.hosts.recovery.run import Run
from requorum.run.description import Description


class Procedure(Description[Run]):
    """A procedure on hosts, with its part in the diagnosis. Its steps are in runbook/."""

    def knowing(self, diagnosis: HostDiagnosis) -> Procedure:
        """Return this procedure for a view of the run that has this diagnosis."""
        other = copy(self)
        other.run = self.run.with_diagnosis(diagnosis)
        return other

    # Asked of every procedure. One that is not concerned adds nothing.

    def prepare(self) -> None:
        """Start any work that can overlap with the survey."""

    def advise_unconfigured(self, hosts: Collection[str]) -> str:
        """Return how hosts get back the configuration that they have lost, if this procedure knows a way."""
        return ""

    def judge(self, ordinary: Callable[[], HostDiagnosis]) -> HostDiagnosis | None:
        """Return this procedure's own verdict, if it has one. `ordinary` computes that of a recovery."""
        return None

    def diagnose(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Return the diagnosis with this procedure's findings. It is called for each survey until the cluster settles."""
        return diagnosis

    def watch(self) -> HostDiagnosis | None:
        """Observe the hosts after the decision, and return a refusal if the surveyed state does not last."""
        return None

    def try_copies(self) -> bool:
        """Add to the survey what only etcd can tell, on a copy. Unlike `try_out`, this precedes a refusal too."""
        return False

    def try_out(self) -> bool:
        """Do the costly work on copies that a recovery needs before its confirmation. Return whether to diagnose again."""
        return False

    def conclude(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Return the final diagnosis with this procedure's decisions, from which the marker is made."""
        return diagnosis

    @abstractmethod
    def applies(self) -> bool:
        """Return whether the run is about this procedure. There is no diagnosis if the survey has failed."""

    # Asked of the procedure after which the run is named

    def outline(self) -> Iterable[str]:
        return outline.list_actions(self.run)

    def describe_progress(self) -> str:
        return outline.describe_progress(self.run)

    def describe_for_abort(self) -> tuple[str, str]:
        """Return a sentence that identifies the unfinished work, and the state to which an abort returns."""
        return f"Its survivor is {self.run.rollback_plan.survivor}.", "same failed state"
