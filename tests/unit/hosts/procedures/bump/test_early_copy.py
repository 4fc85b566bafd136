"""When the survivor's copy is begun in the background. tests/real_etcd/test_early_copy.py makes it with real etcd."""

import fcntl
import os
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.facts.bump import has_bump_copy
from requorum.hosts.procedures.bump import early_copy
from requorum.hosts.procedures.restore.changes import DiscardRestored
from requorum.run.patroni.plan import PatroniPlan
from tests.unit.builders import emptied, inventory, recovery_marker, stopped
from tests.unit.hosts.procedures.bump.bump_decisions import STAGING, current, decided
from tests.unit.local_shell import LocalShell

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


@pytest.mark.parametrize("is_fenced", [False, True])
def test_partial_copy_implies_a_backup_only_on_a_fenced_survivor(is_fenced: bool) -> None:
    survivor = stopped(0, fenced=is_fenced, marker=recovery_marker())
    assert has_bump_copy(current(survivor, data_entries=("member", f"{STAGING}.part"))) == is_fenced


def test_discarding_waits_for_a_command_that_still_works_on_the_copy(tmp_path: Path) -> None:
    (tmp_path / "copy.part").mkdir()
    directory = os.open(tmp_path, os.O_RDONLY)
    fcntl.flock(directory, fcntl.LOCK_EX)
    with ThreadPoolExecutor() as pool:
        discarded = pool.submit(DiscardRestored("etcd-0", str(tmp_path / "copy")).do, LocalShell())
        has_waited = not wait([discarded], timeout=1).done
        os.close(directory)
    assert (has_waited, discarded.result(), (tmp_path / "copy.part").exists()) == (True, True, False)
