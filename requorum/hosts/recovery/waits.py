"""Record how long a run has waited for unreachable hosts, so that the next run need not wait as long again.

Only the latest run's journal is read. It names the run that found the host unreachable, so a short wait renews nothing.
"""

import os
import socket
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import Ended, HostAwaited
from requorum.audit.journal.records import Run as RunRecord
from requorum.common.threads import start_daemon
from requorum.hosts.recovery.run import Run
from requorum.remote.dialler import TIMEOUT_SECONDS
from requorum.run.base_run import NAME_FORMAT

RECENT = timedelta(minutes=10)
"""For how long after its start a run's finding counts."""
READ_SECONDS = 1.0


def record_waits(run: Run) -> None:
    """Journal how long each host has been unreachable. If an etcd port has answered, no later run relies on that."""
    has_sign = any(facts.listening_peer_urls for facts in run.reached.values())
    for name, dialler in run.diallers.items():
        if silence := dialler.silence:
            # If no host was reached, a missing route may be a fault of the control node's own network.
            has_no_route = silence.has_failed_dial and bool(run.reached) and not silence.relied_on
            is_found = has_no_route or silence.seconds >= TIMEOUT_SECONDS
            by = "" if has_sign else run.name if is_found else silence.relied_on
            run.journal.add(HostAwaited(run.step, name, dialler.address, round(silence.seconds, 1), by))


def recall_waits(run: Run) -> None:
    """Shorten the wait for each host that a recent run has waited for in vain, at the same address."""
    with suppress(Exception):  # Whatever is wrong with the earlier runs, or if their disk hangs, the wait stays long.
        for finding in start_daemon(_read_findings, run.folder).result(READ_SECONDS):
            if finding.host in run.diallers and run.diallers[finding.host].address == finding.address != "":
                run.diallers[finding.host].rely_on(finding.found_by)
                run.surveyor.probed_earlier.add(finding.host)


def _read_findings(own: Path) -> list[HostAwaited]:
    """Return the recent findings with which the latest other run has ended, if it ran on this machine."""
    now = datetime.now(UTC)
    oldest, newest = (now - RECENT).strftime(NAME_FORMAT), now.strftime(NAME_FORMAT)
    latest = max((name for name in os.listdir(own.parent) if name[:8].isdigit() and name != own.name), default="")
    path = own.parent / latest / "journal.jsonl"
    if not oldest <= latest[: len(newest)] <= newest or HostAwaited.kind.encode() not in path.read_bytes():
        return []
    first, *records, last = (entry.record for entry in Journal(path).entries(strict=True))
    expected = (latest, own.parent.name, socket.gethostname())
    if not (isinstance(first, RunRecord) and (first.run, first.cluster, first.machine) == expected):
        return []
    waits = [
        record for record in records if isinstance(record, HostAwaited) and not record.step and isinstance(last, Ended)
    ]
    return [wait for wait in waits if oldest <= wait.found_by <= latest]
