"""Write plan.json at the end of `--plan`, if the plan is one that can be approved."""

from __future__ import annotations

import hashlib
import shlex
from contextlib import suppress

import pytest

from requorum import __version__, invocation
from requorum.audit import plan_file
from requorum.audit.journal.file import JournalError
from requorum.audit.journal.records import PlanRecorded
from requorum.audit.plan_file import Plan
from requorum.engine.run import Run
from requorum.plugin import options
from requorum.plugin.output.confirm import plan_summary
from requorum.plugin.output.layout import labelled
from requorum.plugin.output.screen import is_brief
from requorum.plugin.plans.approval import plan_in_force
from requorum.plugin.plans.basis import basis_of, placeholders_of, simulated_changes
from requorum.plugin.site.collection import SiteCollection


class PlanWriter:
    """Create it before the steps, which change the simulated hosts. That raises RemoteError if a host cannot be read."""

    def __init__(self, config: pytest.Config, run: Run, sites: SiteCollection | None) -> None:
        self._config, self._run = config, run
        self._basis, self._summary = basis_of(run, sites), plan_summary(run).splitlines()
        self._in_force = plan_in_force(run)

    def write(self, *, has_passed: bool) -> list[str]:
        """Write the file and journal its hash. Return the lines for the last block: how to run it, or why there is none."""
        if obstacle := self._obstacle(has_passed=has_passed):
            return [labelled("plan", f"No {plan_file.NAME} was written: {obstacle}")]
        run, path = self._run, self._run.folder / plan_file.NAME
        try:
            changes = simulated_changes((entry.record for entry in run.journal.entries()), placeholders_of(run))
            plan = Plan(run.inventory.cluster, run.name, run.operator, __version__, self._summary, self._basis, changes)
            content = plan.as_bytes()
            digest = hashlib.sha256(content).hexdigest()
            path.write_bytes(content)
            run.journal.add(PlanRecorded("written", digest, run.name, run.operator))
        except (OSError, JournalError) as error:
            with suppress(OSError):
                path.unlink()
            return [labelled("plan", f"No {plan_file.NAME} was written: {error}")]
        command = f"{invocation.command('recovery')} --plan-file {shlex.quote(str(path))}"
        if is_brief(self._config):
            return [labelled("plan", f"SHA-256 {digest}. Once it is approved, run:", f"  {command}")]
        return [labelled("plan", f"  {path}", f"SHA-256 {digest}", "Once it is approved, run:", f"  {command}")]

    def _obstacle(self, *, has_passed: bool) -> str:
        if not has_passed:
            return "only a plan that ran to its end can be approved."
        if part := options.selection_of(self._config):
            return f"{part} selects only part of the runbook."
        if self._in_force:
            return f"recovery {self._run.recovery} runs under the plan {self._in_force[:12]}. Resume it with that file."
        return ""
