"""Describe a run in the terms of a plan file: its site steps, its placeholders and its simulated changes."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence

from requorum.audit.journal.records import ChangeEnded, Planned, PlannedStep, Record
from requorum.audit.plan_file import RECOVERY, REPORTS, PlannedChange, stable_text
from requorum.plugin.cluster import cluster_of
from requorum.plugin.site.collection import SiteCollection
from requorum.run.base_run import BaseRun


def hash_site_files(sites: SiteCollection | None) -> dict[str, str]:
    """Return the hash of each Python file in the sites' runbook/, and of their conftest.py."""
    return {
        f"{site.label}/{file.relative_to(site.root)}": hashlib.sha256(file.read_bytes()).hexdigest()
        for site in (sites.sites if sites else ())
        for file in sorted([*site.root.glob("conftest.py"), *site.root.glob("runbook/**/*.py")])
        if file.is_file() and not any(part.startswith(".") for part in file.relative_to(site.root).parts)
    }


def placeholders_of(run: BaseRun) -> tuple[tuple[str, str], ...]:
    """Return the names and paths that depend on the run or its control node, each with what a plan has in its place."""
    inventory = run.inventory
    paths = {f"{run.folder}/": "", str(run.folder.parent): REPORTS}
    paths |= {f"{root}/": f"<site steps>/{root.name}/" for root in inventory.steps}
    if inventory.ansible_inventory:
        file = inventory.ansible_inventory
        paths |= dict.fromkeys((str(file), str(file.resolve())), "<Ansible inventory>")
    own = cluster_of(run).procedures.leading.placeholders()
    return (*sorted(paths.items(), key=lambda pair: -len(pair[0])), *own, (run.recovery, RECOVERY))


def simulated_changes(records: Iterable[Record], placeholders: Sequence[tuple[str, str]]) -> list[PlannedChange]:
    steps: dict[str, PlannedStep] = {}
    changes = []
    for record in records:
        if isinstance(record, Planned):
            steps = {step.step: step for step in record.steps}
        elif isinstance(record, ChangeEnded):
            step, lines = steps[record.step], stable_text(record.shown, placeholders).split("\n")
            changes.append(PlannedChange(str(step.number), step.title, record.step, record.host, lines))
    return changes
