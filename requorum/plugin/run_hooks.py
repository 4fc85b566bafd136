"""The points at which a kind of cluster may add work or text to a run. Only hosts do so."""

from __future__ import annotations

from collections.abc import Sequence
from pkgutil import resolve_name

import pytest

from requorum.hosts.diagnosis.verdict.diagnose import Diagnosis
from requorum.plugin.output.screen import Write
from requorum.plugin.steps.definition import Step
from requorum.run.base_run import BaseRun
from requorum.run.description import Item

IMPLEMENTATIONS = {"hosts": "requorum.hosts.plugin.run_hooks:HostRunHooks"}
"""By the kind of the inventory. Any other kind gets the defaults."""


class RunHooks:
    """The default hooks, which add nothing."""

    def run_early_steps(self, config: pytest.Config) -> bool:
        """Run any steps that precede the confirmation, and return whether they have passed."""
        return True

    def begin_steps(self) -> None:
        """Start any work that the controller does beside the steps."""

    def prepare_step(self, step: Step, host: str) -> str:
        """Bring the run up to date before a step. Return why the step does not apply to its host, if that is so."""
        return ""

    def end_steps(self, write: Write) -> None:
        """Finish that work."""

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
    implementation = IMPLEMENTATIONS.get(run.inventory.kind)
    if implementation is None:
        return RunHooks()
    hooks: RunHooks = resolve_name(implementation)(run)
    return hooks
