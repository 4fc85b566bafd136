"""The inventories of a fleet, and what became of each."""

import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from requorum.audit.integrity.seal import REPORT
from requorum.audit.journal.file import JournalError
from requorum.common.text import visible
from requorum.inventory import Inventory, InventoryError, load
from requorum.plugin.cluster import cluster_of
from requorum.plugin.outcome import INTERRUPTED, tally
from requorum.plugin.output.layout import flatten, wrap
from requorum.remote.credentials import CredentialsError, current
from requorum.remote.etcd_login import collect_passwords
from requorum.run.base_run import BaseRun
from requorum.run.cluster_status import ClusterStatus
from requorum.run.performance.findings import Performance

SUFFIXES = (".yaml", ".yml")


@dataclass(frozen=True, slots=True)
class Findings:
    """What the process of one cluster hands back."""

    status: ClusterStatus = field(default_factory=ClusterStatus)
    report: str = ""
    """The path of the report or, if there is none, of the run's directory."""
    failed: int = 0
    skipped: int = 0
    directory: Path | None = None
    """The run's directory; None if the run has no journal."""
    document: dict[str, Any] = field(default_factory=dict)
    """What a backup or a restore test of this cluster alone would add to its JSON document."""


def findings_of(run: BaseRun) -> Findings:
    if not run.journal.path.exists():
        return Findings()
    status = ClusterStatus()
    if run.diagnosis:
        status = cluster_of(run).status().with_performance(run.diagnosis.plan(Performance))
    report = str(run.folder / REPORT if (run.folder / REPORT).exists() else run.folder)
    try:
        total = tally(run.journal)
    except JournalError:
        return Findings(status, report, directory=run.folder)
    return Findings(status, report, len(total.failed), len(total.skipped), run.folder)


@dataclass(slots=True)
class Entry:
    path: str
    """As the operator would type it."""
    inventory: Inventory | None = None
    """None if it cannot be used. `output` then says why."""
    exit: int | None = None
    """The exit code of its job; negative if that was killed, and None if it has not ended."""
    output: str = ""
    findings: Findings = field(default_factory=Findings)

    @property
    def name(self) -> str:
        """The name of the cluster, or the path of an unusable inventory."""
        return self.inventory.cluster if self.inventory else flatten(self.path) or "''"

    @property
    def exit_code(self) -> int:
        """The exit code to report. A job that was killed or never started counts as interrupted."""
        return INTERRUPTED if self.exit is None or self.exit < 0 else self.exit

    def reject(self, reason: str) -> None:
        """Record that no job can run for this inventory."""
        self.exit = pytest.ExitCode.USAGE_ERROR
        self.output = wrap(visible(reason), "ERROR: ")


ENTRIES = pytest.StashKey[list[Entry]]()
"""The entries, in the process that leads the checks."""


def read_entries(given: list[str], start: Path) -> list[Entry]:
    """Load the files, and those in the directories, with their etcd passwords. Relative paths begin at `start`."""
    entries: list[Entry] = []
    for path in given:
        if not (path and os.path.isdir(start / path)):
            entries.append(_read(path, start, entries))
            continue
        try:
            names = sorted(
                file.name for file in (start / path).iterdir() if file.suffix in SUFFIXES and file.name[0] != "."
            )
        except OSError as error:
            entries.append(_unusable(path, f"{path} cannot be listed: {error.strerror}."))
            continue
        if not names:
            entries.append(_unusable(path, f"{path} contains no inventory: no name ends in .yaml or .yml."))
        for name in names:
            entries.append(_read(str(Path(path, name)), start, entries))
    return entries


def _unusable(path: str, reason: str) -> Entry:
    entry = Entry(path)
    entry.reject(reason)
    return entry


def _read(path: str, start: Path, earlier: list[Entry]) -> Entry:
    try:
        inventory = load(start / path)
        if first := next((entry for entry in earlier if entry.inventory and entry.name == inventory.cluster), None):
            twice = f"More than one inventory describes cluster {first.name}. Only {first.path} was used."
            return _unusable(path, f"{twice}\nGive each cluster once, and under a name of its own.")
        if (auth := inventory.etcd.auth) and auth.password_source not in current().etcd_passwords:
            collect_passwords([auth])  # a variable can be read only once
    except (InventoryError, CredentialsError) as error:
        return _unusable(path, str(error))
    return Entry(path, inventory)
