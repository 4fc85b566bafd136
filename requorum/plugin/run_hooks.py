"""The points at which a kind of cluster may add work or text to a run. Only hosts do so."""

from collections.abc import Sequence
from pkgutil import resolve_name

import pytest

from requorum.plugin.deployments import RUN_HOOKS
from requorum.plugin.output.screen import Write
from requorum.plugin.steps.definition import Step
from requorum.plugin.steps.failure import Failure
from requorum.run.base_run import BaseRun
from requorum.run.description import Item
from requorum.run.diagnosis import Diagnosis


class RunHooks:
    """The default hooks, which add nothing."""

    def register_plugins(self, config: pytest.Config) -> None:
        """Register any further plugins, in each process of the run."""

    def count_fetched_bytes(self) -> int:
        """Return the room that the run's copies will need on the control node."""
        return 0

    def run_early_steps(self, config: pytest.Config) -> bool:
        """Run any steps that precede the confirmation, and return whether they have passed."""
        return True

    def begin_outage(self, config: pytest.Config) -> None:
        """Stop the cluster if a drill has been confirmed, and survey it again."""

    def should_abort_drill(self, final: Diagnosis | None) -> bool:
        """Return whether a run that has not succeeded leaves a drill unfinished, which an abort can end."""
        return False

    def has_member_data(self, final: Diagnosis | None) -> bool:
        """Return whether a recovery could continue with the data of a member that was reached at the end of the run."""
        return True

    def begin_steps(self) -> None:
        """Start any work that the controller does beside the steps."""

    def prepare_step(self, step: Step, host: str) -> str:
        """Bring the run up to date before a step. Return why the step does not apply to its host, if that is so."""
        return ""

    def postpone(self, step: Step, host: str, failure: Failure) -> str:
        """Leave the work of a failed step for a later run, and return the reason. Return nothing if the failure stands."""
        return ""

    def prepare_site_test(self, host: str) -> str:
        """Bring the run up to date before a site's test. Return why it cannot run on its host, if that is so."""
        return ""

    def end_steps(self, write: Write) -> None:
        """Finish that work."""

    def export_caches(self) -> bytes:
        """Return what the controller has read and a worker need not read again."""
        return b""

    def inherit_caches(self, exported: bytes) -> None:
        """Take over the result of `export_caches`, in a worker."""

    def begin_worker(self) -> None:
        """Prepare a worker of a run that changes the cluster."""

    def record_end(self, *, has_succeeded: bool) -> None:
        """Journal what later runs should know."""

    def is_finishing(self, plan: str) -> bool:
        """Return whether the recovery under this plan has removed its marker, but has not ended."""
        return False

    def reword_writable(self, text: str) -> str:
        """Return what to note in place of the end of an outage, if the cluster has had quorum all along."""
        return ""

    def describe_wait(self, began: float, now: float) -> list[str]:
        """Return what a survey is waiting for. The times are monotonic."""
        return [f"for the survey to finish ({now - began:.0f} s so far)"]

    def describe_commands(self) -> Sequence[Item]:
        """Return the commands with which the run may stop and start etcd, if it does not use etcd's definition."""
        return ()

    def describe_client_changes(self) -> Sequence[Item]:
        """Return what the run changes for clients of etcd."""
        return ()

    def describe_unevaluated(self) -> str:
        """Return a line that names the hosts whose preconditions could not be evaluated."""
        return ""

    def describe_dangers(self, final: Diagnosis) -> list[str]:
        """Return what makes the run a failure even though its steps have passed."""
        return []


def hooks_of(run: BaseRun) -> RunHooks:
    """Return the hooks of a run."""
    implementation = RUN_HOOKS.get(run.inventory.kind)
    if implementation is None:
        return RunHooks()
    hooks: RunHooks = resolve_name(implementation)(run)
    return hooks
