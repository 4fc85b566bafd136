"""`check --prometheus`: write the results for node_exporter's textfile collector.

Every sample has a `cluster` label, so the files of several checks can share a directory. An unknown figure has no sample.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from pathlib import Path

from requorum.audit.journal.records import PerformanceMeasured
from requorum.audit.report.performance import sync_seconds
from requorum.common.files import atomic_file
from requorum.plugin.fleet.entries import Entry
from requorum.run.verdict import Verdict

GAUGES = {
    "check_success": "Whether the checks ran to their end and passed.",
    "check_timestamp_seconds": "When the checks ended.",
    "verdict": "1 for the verdict of the cluster, and 0 for the other verdicts.",
    "failures_tolerated": "How many more voting members can fail before quorum is lost.",
    "database_bytes": "The size of the database on the member that is closest to its quota.",
    "quota_bytes": "The quota of the member that is closest to it.",
    "quota_used_ratio": "The size of the database divided by the quota.",
    "certificate_expiry_timestamp_seconds": "When the first certificate expires.",
    "backup_timestamp_seconds": "When the newest backup was taken.",
    "member_commit_seconds": "How long a test request through the member took to commit.",
    "member_wal_sync_p99_seconds": "The end of the bucket with the 99th percentile of the member's WAL syncs.",
    "member_wal_sync_period_seconds": "The time that this percentile covers.",
    "member_round_trip_seconds": "The mean round trip from the member to its farthest peer.",
    "member_database_in_use_bytes": "The size that the member's database would have after a defragmentation.",
    "finding": "1 for each finding about the speed or the size of a member.",
}
"""The help text of each metric, by its name after `requorum_`."""


def render_metrics(entries: Sequence[Entry], now: float) -> str:
    """Return the metrics in Prometheus's text format."""
    samples: dict[str, dict[str, float]] = {name: {} for name in GAUGES}
    for entry in entries:
        cluster = _escape(entry.name)
        for name, labels, value in _samples(entry, now):
            if value is not None:
                samples[name].setdefault(f'cluster="{cluster}"{labels}', value)
    lines = []
    for name, values in samples.items():
        if values:
            lines += [f"# HELP requorum_{name} {GAUGES[name]}", f"# TYPE requorum_{name} gauge"]
            lines += [f"requorum_{name}{{{labels}}} {value}" for labels, value in values.items()]
    return "".join(f"{line}\n" for line in lines)


def _samples(entry: Entry, now: float) -> Iterator[tuple[str, str, float | None]]:
    status = entry.findings.status
    yield "check_success", "", int(entry.exit == 0)
    yield "check_timestamp_seconds", "", int(now)
    for verdict in Verdict:
        yield "verdict", f',verdict="{verdict.value}"', int(verdict.value == status.verdict)
    yield "failures_tolerated", "", status.tolerated_failures
    yield "database_bytes", "", status.database_bytes
    yield "quota_bytes", "", status.quota_bytes
    if status.database_bytes is not None and status.quota_bytes:
        yield "quota_used_ratio", "", status.database_bytes / status.quota_bytes
    yield "certificate_expiry_timestamp_seconds", "", status.certificate_expires_at
    yield "backup_timestamp_seconds", "", status.backup_taken_at
    if status.performance:
        yield from _performance_samples(status.performance)


def _performance_samples(measured: PerformanceMeasured) -> Iterator[tuple[str, str, float | None]]:
    for member in measured.members:
        label = f',member="{_escape(member.host)}"'
        yield "member_commit_seconds", label, member.commit_seconds
        yield "member_wal_sync_p99_seconds", label, sync_seconds(member)
        yield "member_wal_sync_period_seconds", label, member.period_seconds
        yield "member_round_trip_seconds", label, member.round_trip_seconds
        yield "member_database_in_use_bytes", label, member.bytes_in_use
    for finding in measured.findings:
        yield "finding", f',member="{_escape(finding.host)}",code="{finding.code}",severity="{finding.severity}"', 1


def _escape(label: str) -> str:
    return label.replace("\\", r"\\").replace('"', r"\"")  # a name has no line break


def write_metrics(path: Path, text: str) -> None:
    """Replace the file atomically with one that node_exporter's user can read. Raises OSError."""
    with atomic_file(path) as file:
        os.fchmod(file.fileno(), 0o644)  # whatever the umask
        file.write(text.encode(errors="replace"))
