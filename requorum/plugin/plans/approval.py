"""Write plan.json at the end of `--plan`, and enforce it with `--plan-file`.

A recovery starts only if it is the approved one, and resumes only under the plan that it began with.
"""

import hashlib
import os
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Literal, NoReturn

import pytest

from requorum import __version__
from requorum.audit import plan_file
from requorum.audit.journal.file import SITE_PREFIX, Journal, JournalError
from requorum.audit.journal.records import ChangeEnded, Planned, PlannedStep, PlanRecorded, Record
from requorum.audit.plan_comparison import compare
from requorum.audit.plan_file import RECOVERY, REPORTS, Plan, PlanFileError, PlannedChange, as_planned
from requorum.common import invocation
from requorum.common.fetched import FETCHED
from requorum.common.shell import sh
from requorum.common.text import plural
from requorum.inventory import Inventory
from requorum.plugin import options
from requorum.plugin.cluster import cluster_of
from requorum.plugin.output.confirm import NotConfirmedError, plan_summary
from requorum.plugin.output.layout import labelled
from requorum.plugin.output.screen import Write
from requorum.plugin.plans import differences as plan_differences
from requorum.plugin.plans.simulation import SimulationError, simulate
from requorum.plugin.run_hooks import hooks_of
from requorum.plugin.site.collection import SiteCollection
from requorum.plugin.site.names import StepName, is_file_named, offer_skip
from requorum.run.base_run import BaseRun

_WITHOUT = "To go on without an approved plan, omit --plan-file."


@dataclass(frozen=True)
class Approved:
    """The file given with `--plan-file`. It is read once, so that what is checked, kept and hashed is the same."""

    plan: Plan
    content: bytes

    @property
    def sha256(self) -> str:
        return hashlib.sha256(self.content).hexdigest()


APPROVED = pytest.StashKey[Approved]()


def load(config: pytest.Config, given: str | None, inventory: Inventory) -> None:
    """Read the file given with `--plan-file`, if there is one. Raises UsageError."""
    if given is None:
        return
    path = config.invocation_params.dir / os.path.expanduser(given)
    try:
        with (path / plan_file.NAME if given and path.is_dir() else path).open("rb") as file:
            content = file.read(plan_file.MAX_BYTES + 1)
        plan = plan_file.parse(content)
        if plan.cluster != inventory.cluster:
            raise PlanFileError(f"is for cluster {plan.cluster}, but the inventory describes {inventory.cluster}")
    except (OSError, PlanFileError) as error:
        fault = f"cannot be read: {error.strerror}" if isinstance(error, OSError) else error
        raise options.usage_error(
            f"The plan file `{given}` {fault}. Nothing was changed.",
            f"Give the {plan_file.NAME} of a plan for this cluster. To make one, run:",
            f"  {invocation.command('plan')}",
        ) from None
    config.stash[APPROVED] = Approved(plan, content)


class Approval:
    """Holds one recovery to its plan. Create it before the survey, which keeps the plan's survivor where it can."""

    def __init__(self, config: pytest.Config, run: BaseRun, write: Write) -> None:
        self._config = config
        self._run = run
        self._write = write
        self._approved = config.stash.get(APPROVED, None)
        self._checked_survey: float | None = None
        self._obstacles: tuple[str, ...] = ()
        """The site steps without which the recovery would be the approved one."""
        if self._approved:
            run.approved_plan = self._approved.sha256
            run.approved_survivor = self._approved.plan.basis.survivor
            run.approved_changes = tuple(change.values for change in self._approved.plan.changes)

    def require(self, sites: SiteCollection | None) -> None:
        """Compare the latest survey with the plan, unless that was done. Raises NotConfirmedError if it is not covered."""
        run = self._run
        approved = self._approved
        is_first = self._checked_survey is None
        if not cluster_of(run).procedures.leading.must_end_serving or self._checked_survey == run.surveyed_at:
            return
        self._checked_survey = run.surveyed_at
        in_force = cluster_of(run).plan_in_force()
        if approved is None:
            if in_force and is_first:
                began = f"Recovery {run.recovery} began under the approved plan {in_force[:12]}."
                self._write(labelled("warning", began, "Without --plan-file, this run is not held to it."), "bold")
            return
        self._keep(approved)
        if in_force not in ("", approved.sha256):
            began = f"Recovery {run.recovery} began under another plan, {in_force[:12]}."
            self._refuse(
                approved,
                [f"{began} This one is {approved.sha256[:12]}."],
                f"Resume with that plan. It is the {plan_file.NAME} in the directory of each run under it.\n{_WITHOUT}",
            )
        is_resumed = bool(in_force) or run.has_only_pending_steps or hooks_of(run).is_finishing(approved.sha256)
        differences = self._differences(approved, sites, is_resumed=is_resumed)
        if differences and is_resumed:
            self._refuse(approved, differences, f"Undo the difference, then run the same command again.\n{_WITHOUT}")
        if differences:
            advice = f"Make a new plan and have it approved:\n  {invocation.command('plan')}"
            self._refuse(
                approved, differences, f"{advice}\n{offer_skip(self._obstacles)}" if self._obstacles else advice
            )
        self._record(approved, "resumed" if is_resumed else "matches")
        if is_first:
            plan = approved.plan
            same = f"The cluster and the {plural(len(plan.changes), 'change')} are as planned."
            result = f"Recovery {run.recovery} resumes under it." if is_resumed else same
            self._write(
                labelled("plan", f"{approved.sha256[:12]}, made by {plan.operator} in run {plan.run}.", result), ""
            )

    def summary(self) -> list[str]:
        """Return planned against done, for the last block."""
        if self._approved and not self._run.acts:
            return [labelled("plan", f"{self._approved.sha256[:12]} was not used.")]
        with suppress(JournalError):  # the outcome matters more
            if self._approved and (comparison := compare(entry.record for entry in self._run.journal.entries())):
                return [labelled("plan", f"{self._approved.sha256[:12]}: {comparison.counts}")]
        return []

    def _differences(self, approved: Approved, sites: SiteCollection | None, *, is_resumed: bool) -> list[str]:
        run = self._run
        skipped = run.inventory.decisions.skip_step
        plan = _without_skipped(approved.plan, skipped)
        now = cluster_of(run).plan_basis(hash_site_files(sites, skipped))
        if is_resumed:
            return plan_differences.on_resume(plan.basis, now, run.current_diagnosis.possible_loss)
        differences = plan_differences.at_start(plan.basis, now)
        if (plan.basis.roles, plan.basis.verdict) != (now.roles, now.verdict):
            return differences  # most changes differ as a result, and would bury the cause
        try:
            changes = simulated_changes(simulate(self._config, run), placeholders_of(run), with_values=plan.has_values)
        except SimulationError as error:
            if sites and not differences:
                self._obstacles = sites.name_steps(error.failed)
            return [*differences, "The simulation of the recovery fails now.", *str(error).splitlines()]
        # The simulation leaves out the hosts of groups. Their roles and the site's files bind what runs there.
        planned = [change for change in plan.changes if change.host not in run.inventory.group_host_names]
        if sites:
            # A step that does not block, and would fail now, has no changes. It must not hold up the recovery.
            present = {change.step for change in changes}
            planned = [change for change in planned if change.step in present or sites.is_blocking(change.step)]
        if sites and not differences:
            differing = {change.key for change in planned} ^ {change.key for change in changes}
            steps = [change.step for change in (*planned, *changes) if change.key in differing]
            self._obstacles = sites.name_steps(steps)
        changed = plan_differences.in_changes(planned, changes)
        if changed and plan.requorum != __version__:
            changed.append(f"The plan was made by Requorum {plan.requorum}. This is {__version__}.")
        return [*differences, *changed]

    def _keep(self, approved: Approved) -> None:
        copy = self._run.folder / plan_file.NAME
        try:
            copy.write_bytes(approved.content)
        except OSError as error:
            raise JournalError(f"The plan cannot be saved as {copy}: {error.strerror or error}.") from None

    def _refuse(self, approved: Approved, differences: list[str], advice: str) -> NoReturn:
        plan = approved.plan
        self._run.journal.add(
            PlanRecorded("differs", approved.sha256, plan.run, plan.operator, differences=tuple(differences))
        )
        raise NotConfirmedError("\n".join(["The approved plan does not cover this recovery.", *differences]), advice)

    def _record(self, approved: Approved, result: Literal["matches", "resumed"]) -> None:
        plan = approved.plan
        earlier = self._applied_earlier(approved) if result == "resumed" else ()
        changes = tuple((change.step, change.host, change.text) for change in plan.changes)
        compared = tuple(change.values for change in plan.changes) if plan.has_values else ()
        placeholders = placeholders_of(self._run)
        self._run.journal.add(
            PlanRecorded(
                result, approved.sha256, plan.run, plan.operator, changes, placeholders, earlier, compared=compared
            )
        )

    def _applied_earlier(self, approved: Approved) -> tuple[int, ...]:
        """Return the planned changes that this control node's journals of the same recovery show as applied."""
        run = self._run
        applied = set[int]()
        for copy in run.folder.parent.glob(f"*/{plan_file.NAME}"):
            with suppress(OSError, JournalError):  # a damaged journal shows nothing
                if copy.parent == run.folder or copy.read_bytes() != approved.content:
                    continue
                earlier = compare(entry.record for entry in Journal(copy.with_name(run.journal.path.name)).entries())
                if earlier and run.recovery in dict(earlier.plan.placeholders):
                    applied |= {index for index, row in enumerate(earlier.rows) if row.is_applied}
        return tuple(sorted(applied))


class PlanWriter:
    """Create it before the steps, which change the simulated hosts. That raises RemoteError if a host cannot be read."""

    def __init__(self, config: pytest.Config, run: BaseRun, sites: SiteCollection | None) -> None:
        self._config = config
        self._run = run
        self._basis = cluster_of(run).plan_basis(hash_site_files(sites, run.inventory.decisions.skip_step))
        self._summary = plan_summary(run).splitlines()
        self._in_force = cluster_of(run).plan_in_force()

    def write(self, *, has_passed: bool) -> list[str]:
        """Write the file and journal its hash. Return the lines for the last block: how to run it, or why there is none."""
        if obstacle := self._obstacle(has_passed=has_passed):
            return [labelled("plan", f"No {plan_file.NAME} was written: {obstacle}")]
        run = self._run
        path = self._run.folder / plan_file.NAME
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
        command = sh(t"{invocation.command('recovery'):raw} --plan-file {path}")
        return [labelled("plan", f"  {path}", f"SHA-256 {digest}", "Once it is approved, run:", f"  {command}")]

    def _obstacle(self, *, has_passed: bool) -> str:
        if self._run.request.run_step:
            return "a trial needs no approval."
        if self._run.assumed:
            return "the outage is only assumed."
        if not has_passed:
            return "only a plan that ran to its end can be approved."
        if part := options.selection_of(self._config):
            return f"{part} selects only part of the runbook."
        if self._in_force:
            return f"recovery {self._run.recovery} runs under the plan {self._in_force[:12]}. Resume it with that file."
        return ""


def _without_skipped(plan: Plan, skipped: Collection[str]) -> Plan:
    """Return a plan without the site steps and files that `--skip-step` names."""
    changes = []
    for change in plan.changes:
        name = StepName.parse(change.step)
        if not (change.step.startswith(SITE_PREFIX) and (name.find_skip(skipped) or is_file_named(name.file, skipped))):
            changes.append(change)
    files = {file: digest for file, digest in plan.basis.site_files.items() if not is_file_named(file, skipped)}
    return replace(plan, changes=changes, basis=replace(plan.basis, site_files=files))


def hash_site_files(sites: SiteCollection | None, skipped: Collection[str]) -> dict[str, str]:
    """Return the hash of each Python file in the sites' runbook/, and of their conftest.py, unless it is skipped."""
    return {
        f"{site.label}/{file.relative_to(site.root)}": hashlib.sha256(file.read_bytes()).hexdigest()
        for site in (sites.sites if sites else ())
        for file in sorted([*site.root.glob("conftest.py"), *site.root.glob("runbook/**/*.py")])
        if not is_file_named(site.name_of(file), skipped)
        if file.is_file() and not any(part.startswith(".") for part in file.relative_to(site.root).parts)
    }


def placeholders_of(run: BaseRun) -> tuple[tuple[str, str], ...]:
    """Return the names and paths that depend on the run or its control node, each with what a plan has in its place."""
    inventory = run.inventory
    paths = {f"{run.folder}/": "", f"{run.backup_folder}/": f"{FETCHED}/", str(run.folder.parent): REPORTS}
    paths |= {f"{root}/": f"<site steps>/{root.name}/" for root in inventory.steps}
    if inventory.ansible_inventory:
        file = inventory.ansible_inventory
        paths |= dict.fromkeys((str(file), str(file.resolve())), "<Ansible inventory>")
    own = cluster_of(run).procedures.leading.placeholders()
    return (*sorted(paths.items(), key=lambda pair: -len(pair[0])), *own, (run.recovery, RECOVERY))


def simulated_changes(
    records: Iterable[Record], placeholders: Sequence[tuple[str, str]], *, with_values: bool = True
) -> list[PlannedChange]:
    """Return the changes in a simulation's journal. Without values, they can be compared with a plan that has only text."""
    steps: dict[str, PlannedStep] = {}
    changes = []
    for record in records:
        if isinstance(record, Planned):
            steps = {step.step: step for step in record.steps}
        elif isinstance(record, ChangeEnded):
            step = steps[record.step]
            text, compared = as_planned(record.shown, record.compared if with_values else None, placeholders)
            lines = text.split("\n")
            changes.append(PlannedChange(str(step.number), step.title, record.step, record.host, lines, compared))
    return changes
