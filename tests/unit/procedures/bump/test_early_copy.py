"""When the survivor's copy is begun in the background. tests/tail/test_early_copy.py makes it with real etcd."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.diagnosis.patroni import PatroniPlan
from requorum.procedures.bump import early_copy
from tests.unit.builders import emptied, inventory, recovery_marker, stopped
from tests.unit.procedures.bump.test_bump import STAGING, current, decided

USED = 100 << 20


@pytest.mark.parametrize(
    "obstacle", ["", "small", "data disk", "backup disk", "earlier copy", "worker", "plan", "patroni"]
)
def test_each_obstacle_prevents_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, obstacle: str) -> None:
    size = early_copy.SMALLEST_BYTES - (obstacle == "small")
    monkeypatch.setattr(early_copy, "database_bytes", lambda _: size)
    run = decided(tmp_path, inventory(), current(stopped(0)), emptied(1), emptied(2))
    run.controller = os.getpid() + (obstacle == "worker")
    if obstacle == "plan":
        run.mode = "plan"
    if obstacle == "patroni":
        run.diagnosis = run.diagnosis.with_plan(PatroniPlan(clusters=("a cluster",)))
    survivor = current(
        replace(stopped(0), marker=recovery_marker()),
        data_used=USED,
        data_free=4 * USED - (obstacle == "data disk"),
        backup_free=4 * USED - (obstacle == "backup disk"),
        data_entries=("member", f"{STAGING}.part") if obstacle == "earlier copy" else ("member",),
    )
    assert early_copy.is_worthwhile(run, survivor) == (not obstacle)
