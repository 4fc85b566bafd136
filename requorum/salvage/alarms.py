"""Clear the alarms in the result of a salvage. A restore keeps them, and etcd then refuses writes."""

from __future__ import annotations

import shutil
from collections.abc import Collection
from dataclasses import replace
from pathlib import Path

from requorum.audit.text import size
from requorum.backups.snapshot_file import read_local
from requorum.diagnosis.preflight.capacity import DEFAULT_QUOTA, has_room, suggest_quota
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import read_db
from requorum.etcd.storage.detach import plan_emptying
from requorum.salvage.local_etcd import edit_file


def clear_alarms(result: Snapshot, into: Path) -> tuple[Snapshot, set[str]]:
    """Return a database without alarms, and the kinds that it had. Only a file in `into` is changed. Raises OSError."""
    path = Path(result.local_path)
    kinds = {alarm.kind for alarm in read_local(path, read_db()).alarms}
    if kinds:
        if path.parent != into.absolute():
            path = shutil.copyfile(path, into / "cleared.db")
        edit_file(path, plan_emptying(b"alarm"))
    return replace(result, local_path=str(path)), kinds


def find_quota(result: Snapshot, alarms: Collection[str]) -> int:
    """Return the quota that a database needs; 0 if it had no NOSPACE alarm, and fits etcd's default."""
    used = read_local(result.local_path, read_db()).size
    return suggest_quota(used) if "NOSPACE" in alarms or not has_room(used, DEFAULT_QUOTA) else 0


def describe_alarms(alarms: Collection[str], quota: int) -> list[str]:
    """Return what was cleared, and what the operator must do about its cause."""
    notes = [f"The data had a {kind} alarm, which makes etcd refuse writes. It was cleared." for kind in sorted(alarms)]
    if "CORRUPT" in alarms:
        notes.append(
            "CORRUPT means that the members' keys differed. Give every member's files, so that they are compared."
        )
    if quota:
        default = "is enough" if quota <= DEFAULT_QUOTA else "is too small"
        notes.append(
            f"To leave room for writes, the data needs a `--quota-backend-bytes` of {quota} ({size(quota)}) or more. "
            f"etcd's default quota {default}."
        )
    return notes
