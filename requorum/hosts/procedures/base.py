"""The extension point for what a run does to a cluster.

A procedure is a view of a run and has no state of its own. What it finds goes into its plan in the diagnosis, which the
workers receive. `decision.py` shows in which order the hooks may change that diagnosis.
"""

from abc import abstractmethod
from collections.abc import Callable, Collection, Iterable
from copy import copy

from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures import outline
from requorum.hosts.recovery.run import Run
from requorum.run.description import Description


class Procedure(Description[Run]):
    """A procedure on hosts, with its part in the diagnosis. Its steps are in runbook/."""

    def with_diagnosis(self, diagnosis: HostDiagnosis) -> Procedure:
        """Return this procedure for a view of the run that has this diagnosis."""
        other = copy(self)
        other.run = self.run.with_diagnosis(diagnosis)
        return other

    # Asked of every procedure, in this order. One that is not concerned adds nothing.

    def prepare(self) -> None:
        """Start any work that can overlap with the survey."""

    def advise_unconfigured(self, hosts: Collection[str]) -> str:
        """Return how hosts get back the configuration that they have lost, if this procedure knows a way."""
        return ""

    def give_own_verdict(self, ordinary: Callable[[], HostDiagnosis]) -> HostDiagnosis | None:
        """Return a diagnosis to use instead of the ordinary one, which `ordinary` computes. The first answer counts."""
        return None

    def diagnose(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Return the diagnosis with this procedure's findings. It is called for each survey until the cluster settles.

        This is the last hook that may choose the verdict, the survivor or the roles of a run that acts.
        """
        return diagnosis

    def survey_copies(self) -> bool:
        """Add to the run's survey what etcd shows on a copy of the data. Return whether to give the verdict again.

        Only `requorum recover` calls this, even if it would refuse.
        """
        return False

    def replay_wal(self) -> bool:
        """Replay a WAL in a sandbox, if the confirmation needs the result. Return whether to give the verdict again.

        Only `requorum recover` calls this, and only if the verdict lets it act.
        """
        return False

    def conclude(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Return the diagnosis with this procedure's plan and obstacles. The marker is made from the result.

        Keep the verdict and the survivor, because the earlier procedures have planned with them.
        """
        return diagnosis

    def refuse_if_unstable(self) -> HostDiagnosis | None:
        """Watch the hosts after the decision. If the surveyed state does not last, return a refusal to replace it."""
        return None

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
