"""`--prometheus`: write the results for node_exporter's textfile collector.

Every sample has a `cluster` label, and no two commands write the same metric, so that their files can share a directory.
An unknown figure has no sample.
"""

import os
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from requorum.audit.journal.records import PerformanceMeasured, RestoreTested
from requorum.audit.report.performance import sync_seconds
from requorum.common.files import atomic_file
from requorum.common.times import parse_time
from requorum.plugin.fleet.entries import Entry
from requorum.plugin.outcome import NONE_CHOSEN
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
"""The help text of each metric of a check, by its name after `requorum_`."""
ALL_GAUGES = {
    **GAUGES,
    "backup_success": "Whether a complete backup was saved and verified.",
    "backup_run_timestamp_seconds": "When the attempt to take a backup ended.",
    "restore_test_success": "Whether the newest backup was restored in a sandbox, and is recent and complete.",
    "restore_test_timestamp_seconds": "When the restore test ended.",
    "restore_test_backup_timestamp_seconds": "When the tested backup was taken.",
    "restore_test_keys": "The number of keys in the manifest of the tested backup.",
    "restore_test_seconds": "How long each phase of the restore test took.",
}

Samples = Iterator[tuple[str, str, float | None]]
"""The name, the further labels and the value of each sample of one cluster."""
Sampler = Callable[[Entry, float], Samples]


def render_metrics(entries: Sequence[Entry], now: float, sampler: Sampler) -> str:
    """Return the metrics in Prometheus's text format."""
    samples: dict[str, dict[str, float]] = {name: {} for name in ALL_GAUGES}
    for entry in entries:
        cluster = _escape(entry.name)
        for name, labels, value in sampler(entry, now):
            if value is not None:
                samples[name].setdefault(f'cluster="{cluster}"{labels}', value)
    lines = []
    for name, values in samples.items():
        if values:
            lines += [f"# HELP requorum_{name} {ALL_GAUGES[name]}", f"# TYPE requorum_{name} gauge"]
            lines += [f"requorum_{name}{{{labels}}} {value}" for labels, value in values.items()]
    return "".join(f"{line}\n" for line in lines)


def backup_samples(entry: Entry, now: float) -> Samples:
    yield "backup_success", "", _success_of(entry)
    yield "backup_run_timestamp_seconds", "", int(now)


def restore_test_samples(entry: Entry, now: float) -> Samples:
    yield "restore_test_success", "", _success_of(entry)
    yield "restore_test_timestamp_seconds", "", int(now)
    tested: RestoreTested = entry.findings.document.get("restore_test", RestoreTested())
    if tested.taken_at:
        yield "restore_test_backup_timestamp_seconds", "", int(parse_time(tested.taken_at).timestamp())
    yield "restore_test_keys", "", tested.keys
    for phase, seconds in tested.seconds.items():
        yield "restore_test_seconds", f',phase="{_escape(phase)}"', seconds


def _success_of(entry: Entry) -> int | None:
    """Return None if the work does not apply to this kind of cluster: 1 would be untrue, and 0 would alert for ever."""
    return None if entry.exit == NONE_CHOSEN else int(entry.exit == 0)


def check_samples(entry: Entry, now: float) -> Samples:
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


def _performance_samples(measured: PerformanceMeasured) -> Samples:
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


SAMPLERS: dict[str, Sampler] = {"backup": backup_samples, "restore test": restore_test_samples}
"""By the noun of each task."""


def publish(path: Path, entries: Sequence[Entry], inventories: Sequence[object], sampler: Sampler) -> bool:
    """Replace the file atomically with one that node_exporter's user can read, and return whether that worked.

    If the command ended before it had any entries, each of the `inventories` on its command line counts as failed.
    """
    entries = entries or [Entry(str(inventory)) for inventory in inventories]
    text = render_metrics(entries, time.time(), sampler)
    try:
        with atomic_file(path) as file:
            os.fchmod(file.fileno(), 0o644)  # whatever the umask
            file.write(text.encode(errors="replace"))
    except OSError as error:
        with suppress(OSError):
            path.unlink()  # The old metrics may say that all is well.
        advice = "Check that its directory is writable and has free space."
        sys.stderr.write(f"ERROR: {path} cannot be written: {error.strerror}. {advice}\n")
        return False
    return True
