"""What a cut-off copy leaves in the directory for backups, really removed under bash in a folder of the test's own."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from requorum.changes import RemovePartialCopies
from requorum.facts import machine
from requorum.operations import marker
from requorum.operations.backup import remove_partial_copies
from tests.unit.builders import facts, mark
from tests.unit.local_shell import LocalShell


def test_half_copies_of_a_recovery_go_at_its_end_and_no_whole_one(tmp_path: Path) -> None:
    """Nor those of another recovery: one that began in the same second is called r1-2."""
    shell = LocalShell()
    half = ("etcd-data-5.7-r1.part", "etcd-data-5.7-r1-way-back.part", "etcd-snapshot-before-5.7-r1/snapshot.db.part")
    whole = ("etcd-data-5.7-r1", "etcd-snapshot-after-5.9-r1/snapshot.db", "etcd-data-5.7-r1-2.part", "own.part")
    for path in (*half, "etcd-scratch-r1/data", *whole):
        (tmp_path / path).mkdir(parents=True)
    script = machine.command(str(tmp_path), versions=False)
    found = machine.parse(f"etcd=\netcdctl=\n{shell.run(script, seconds=30).stdout}")
    here = replace(facts(0, marker=replace(mark(), recovery="r1")), machine=found)
    (change,) = remove_partial_copies(here)
    assert change.do(shell)
    assert not change.do(shell)
    assert [path for path in half if (tmp_path / path).exists()] == []
    assert not (tmp_path / "etcd-scratch-r1").exists()
    assert [path for path in whole if not (tmp_path / path).exists()] == []
    assert remove_partial_copies(change.after(here)) == []
    struck = (*marker.remove_marker(here, whole=True, reached=()), *marker.remove_marker_after_abort(here))
    assert not any(isinstance(one, RemovePartialCopies) for one in struck), (
        "a disk that takes no write would keep the mark"
    )
