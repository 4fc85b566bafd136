"""Run `backup` or the restore test for one cluster or for several, and deliver the metrics however it ends."""

import argparse
import os
import signal
import sys
import tempfile
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import cast

lazy import pytest

from requorum.cli import results
from requorum.cli.cluster import FAILED, count_of, load_cluster, remember_request, require_inventory, warn
from requorum.cli.json_output import Document
from requorum.cli.parser import USAGE_ERROR, Parser, metrics_file, path_argument
lazy from requorum.audit.integrity.seal import REPORT
lazy from requorum.cli import metrics
lazy from requorum.inventory import Inventory, InventoryError, find_misplaced
lazy from requorum.plugin import signals
lazy from requorum.plugin.fleet.entries import Entry, Findings, read_entries
lazy from requorum.plugin.fleet.leader import Leader, hand_back, worst_of
lazy from requorum.plugin.fleet.output import result_of
lazy from requorum.plugin.output.layout import table
lazy from requorum.remote import credentials
lazy from requorum.remote.credentials import CredentialsError
lazy from requorum.remote.prepare import prepare_logins
lazy from requorum.run.copies import encrypt_leftovers

FORKS = 4
"""Fewer than for checks, because each job holds a whole snapshot on this machine."""
_NOT_APPLICABLE = 5
"""The exit code for a kind of cluster to which the task does not apply. It does not fail the others."""


type _Work = Callable[[argparse.Namespace, Inventory], int]
"""An alias, because a dataclass evaluates its annotations, which would import the lazy `Inventory`."""


@dataclass(frozen=True)
class Task:
    """What a command does for each cluster, and how it shows the result."""

    noun: str
    run: _Work
    """Does the work, fills in `args.document`, and returns the exit code."""
    success: str
    """The class of a result with exit code 0."""
    unchanged: str
    kinds: Collection[str]
    instead: str
    """What to do about a cluster of another kind."""
    columns: tuple[str, ...]
    figures: Callable[[Document], tuple[str, ...]]
    """Returns the columns' values; none if the work has not got that far."""


def add_arguments(parser: Parser) -> None:
    text = f"work on up to N clusters at once (default: {FORKS})"
    parser.add_argument("--forks", metavar="N", type=count_of("clusters"), help=text)
    parser.add_argument("--prometheus", metavar="FILE", type=metrics_file, help="write metrics for node_exporter")


def is_fleet(args: argparse.Namespace) -> bool:
    """Return whether several inventories were given, or a directory of them."""
    given = args.inventory or ()
    return len(given) > 1 or any(os.path.isdir(path) for path in given)


def run(args: argparse.Namespace, task: Task) -> int:
    """Run a task for every inventory, and return the exit code."""
    require_inventory(args)
    entries: list[Entry] = []
    if args.prometheus:
        signal.signal(signal.SIGTERM, signal.default_int_handler)  # an early timeout must leave a result too
    code = FAILED
    try:
        code = _run_several(args, task, entries) if is_fleet(args) else _run_one(args, task, entries)
    finally:
        if args.prometheus:
            sampler = metrics.SAMPLERS[task.noun]
            if not metrics.publish(args.prometheus, entries, args.inventory, sampler):
                code = code or FAILED
    return code


def _run_one(args: argparse.Namespace, task: Task, entries: list[Entry]) -> int:
    inventory = load_cluster(args, task.noun, task.unchanged, task.kinds, task.instead)
    if inventory is None:
        return USAGE_ERROR
    if not args.prometheus:
        return _run_task(args, task, inventory)  # An entry would need pytest, which is slow to import.
    entry = Entry(str(args.inventory[0]), inventory, findings=Findings(document=args.document))
    entries.append(entry)
    entry.exit = _run_task(args, task, inventory)
    return entry.exit


def _run_task(args: argparse.Namespace, task: Task, inventory: Inventory) -> int:
    """Encrypt what a killed run has left, as every command for a cluster does, and run the task."""
    if inventory.backup.encrypt_to:
        reports = path_argument(getattr(args, "reports", None) or "reports")  # `backup` has no such option.
        if leftovers := encrypt_leftovers(reports / inventory.cluster, inventory):
            warn("copies", leftovers)
    return task.run(args, inventory)


def _run_several(args: argparse.Namespace, task: Task, entries: list[Entry]) -> int:
    args.document["clusters"] = []
    try:
        _prepare(args, task, entries)
        with tempfile.TemporaryDirectory(prefix="requorum-") as directory:
            leader = Leader(entries, Path(directory))
            leader.run("starting", partial(_run_in_child, args, task), args.forks or FORKS)
    except (CredentialsError, pytest.UsageError) as error:
        sys.stderr.write(f"ERROR: {error}\n{task.unchanged}\n")
        return USAGE_ERROR
    leader.show_outputs()
    header = ("cluster", "result", *task.columns, "")
    leader.show_summary(table([header, *(_row(task, entry) for entry in entries)]))
    if args.json:
        results.add_clusters(args.document, [results.describe_entry(entry) for entry in entries])
    code = worst_of([entry.exit_code for entry in entries if entry.exit != _NOT_APPLICABLE] or [_NOT_APPLICABLE])
    if code in (0, _NOT_APPLICABLE):
        args.document["class"] = "skipped" if code else task.success
    return int(code)


def _prepare(args: argparse.Namespace, task: Task, entries: list[Entry]) -> None:
    """Read the inventories into `entries`, and ask once for what their logins need. Raises CredentialsError."""
    credentials.collect()  # before any child process can inherit a password
    entries += read_entries([str(path) for path in args.inventory], Path())
    hosts = []
    for entry in entries:
        if entry.inventory is None:
            continue
        if entry.inventory.kind not in task.kinds:
            entry.exit = _NOT_APPLICABLE
            entry.findings = Findings(document={"class": "skipped", "message": task.instead})
        elif problems := find_misplaced(entry.inventory):
            entry.reject(str(InventoryError(problems)))
        else:
            hosts += [host for host in entry.inventory.etcd.hosts if not host.lost]
            for warning in entry.inventory.warnings:
                warn("warning", warning)
    credentials.collect(ask_pass=args.ask_pass, ask_become_pass=args.ask_become_pass)
    prepare_logins(hosts)


def _run_in_child(args: argparse.Namespace, task: Task, entry: Entry, folder: Path) -> int:
    """Go on as a command that was given only this inventory."""
    args.inventory = [Path(entry.path)]
    args.document = {}
    remember_request(args)
    try:
        return _run_task(args, task, cast("Inventory", entry.inventory))  # An entry without one has no job.
    finally:
        signals.ignore()
        with suppress(OSError):
            report = Path(args.document.get("directory") or folder, REPORT)
            hand_back(Findings(report=str(report) if report.exists() else "", document=args.document), folder)


def _row(task: Task, entry: Entry) -> Sequence[str]:
    """Return a cluster's row. Its last cell, which has no heading, says why it has failed or was skipped."""
    document = entry.findings.document
    figures = task.figures(document) or ("-",) * len(task.columns)
    remark = document["message"] if entry.exit == _NOT_APPLICABLE else ", ".join(document.get("codes", ()))
    return entry.name, result_of(entry), *figures, remark
