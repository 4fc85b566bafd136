"""`check --prometheus`: write the results for node_exporter's textfile collector.

Every sample has a `cluster` label, so the files of several checks can share a directory. An unknown figure has no sample.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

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
}
"""The help text of each metric, by its name after `requorum_`."""


def render_metrics(entries: Sequence[Entry], now: float) -> str:
    """Return the metrics in Prometheus's text format."""
    samples: dict[str, dict[str, float]] = {name: {} for name in GAUGES}
    for entry in entries:
        cluster = entry.name.replace("\\", r"\\").replace('"', r"\"")  # a name has no line break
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


def write_metrics(path: Path, text: str) -> None:
    """Replace the file atomically with one that node_exporter's user can read. Raises OSError."""
    descriptor, part = tempfile.mkstemp(prefix=".requorum-", suffix=".part", dir=path.parent)
    try:
        with open(descriptor, "w", encoding="utf-8", errors="replace") as file:
            os.fchmod(descriptor, 0o644)
            file.write(text)
        os.replace(part, path)
    finally:
        Path(part).unlink(missing_ok=True)
