"""Collect the results of a pytest run for `--json`, `--prometheus` and `--keep`."""

import argparse
import time
from collections.abc import Callable, Sequence

lazy import pytest

from requorum.cli.cluster import FAILED, warn
from requorum.cli.json_output import Document, common_fields
from requorum.cli.parser import INTERRUPTED
lazy from requorum.audit.report.render import RenderError
lazy from requorum.audit.report.result import describe_run
lazy from requorum.audit.retention import remove_old_checks
lazy from requorum.cli import metrics
lazy from requorum.plugin.fleet.entries import ENTRIES, Entry, findings_of
lazy from requorum.plugin.state import RUN


class _Observer:
    """A pytest plugin that keeps the configuration, in which the run leaves its results."""

    config: pytest.Config | None = None

    def pytest_plugin_registered(self, manager: pytest.PytestPluginManager) -> None:
        self.config = manager.get_plugin("pytestconfig")

    def entries(self, paths: Sequence[str], code: int) -> list[Entry]:
        """Return the result for each cluster; none if pytest ended before it had a cluster."""
        if self.config is None:
            return []
        if run := self.config.stash.get(RUN, None):
            return [Entry(paths[0], run.inventory, code, findings=findings_of(run))]
        return self.config.stash.get(ENTRIES, [])


def run_and_deliver(args: argparse.Namespace, run: Callable[[list[object]], int]) -> int:
    """Call `run` with the pytest plugins to add, deliver the results however it ends, and return the exit code."""
    observer, code = _Observer(), FAILED
    try:
        code = run([observer])
    except KeyboardInterrupt:
        code = INTERRUPTED
        raise
    finally:
        entries = observer.entries(args.inventory, code)
        if args.json and args.tests == ("checks/",):
            add_clusters(args.document, [{**describe_entry(entry), **_describe_status(entry)} for entry in entries])
        elif args.json and entries:
            args.document.update(describe_entry(entries[0]))
        if args.prometheus and not metrics.publish(args.prometheus, entries, args.inventory, metrics.check_samples):
            code = code or FAILED
    if args.keep:
        _remove_old_checks(entries, args.keep)
    return code


def add_clusters(document: Document, clusters: list[Document]) -> None:
    """Add the result of each cluster to a command's document, with the codes and the advice of them all."""
    document["clusters"] = clusters
    for field in ("codes", "next"):
        document[field] = list(dict.fromkeys(text for cluster in clusters for text in cluster[field]))


def describe_entry(entry: Entry) -> Document:
    fields = common_fields(entry.exit_code, entry.output)
    fields.update(inventory=entry.path, cluster=entry.inventory.cluster if entry.inventory else "")
    if directory := entry.findings.directory:
        try:
            fields.update(describe_run(directory), exit=int(entry.exit_code))
        except (OSError, RenderError) as error:
            fields["message"] = f"The journal in {directory} cannot be read: {error}"
    return fields | entry.findings.document


def _describe_status(entry: Entry) -> Document:
    status = entry.findings.status
    return {
        "verdict": status.verdict,
        "failures_tolerated": status.tolerated_failures,
        "database_bytes": status.database_bytes,
        "quota_bytes": status.quota_bytes,
        "certificate_expires_at": _format_time(status.certificate_expires_at),
        "backup_taken_at": _format_time(status.backup_taken_at),
    }


def _format_time(seconds: int | None) -> str:
    return "" if seconds is None else time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def _remove_old_checks(entries: Sequence[Entry], keep: int) -> None:
    for entry in entries:
        if entry.findings.directory:
            for warning in remove_old_checks(entry.findings.directory, keep):
                warn("warning", warning)
