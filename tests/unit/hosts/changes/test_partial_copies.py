"""Remove the leftovers of interrupted copies from the backup directory, really run with bash in a temporary directory."""

from dataclasses import replace
from pathlib import Path

from requorum.hosts.changes.backup import RemovePartialCopies
from requorum.hosts.facts.machine import system as machine
from requorum.hosts.operations import marker
from requorum.hosts.operations.backup import remove_partial_copies
from tests.unit.builders import facts, recovery_marker
from tests.unit.local_shell import LocalShell


def test_only_this_recoverys_partial_copies_are_removed(tmp_path: Path) -> None:
    """Complete copies stay, and so do those of another recovery. One that began in the same second is called r1-2."""
    shell = LocalShell()
    partial = (
        "etcd-data-5.7-r1.part",
        "etcd-data-5.7-r1-way-back.part",
        "etcd-snapshot-before-5.7-r1/snapshot.db.part",
    )
    complete = ("etcd-data-5.7-r1", "etcd-snapshot-after-5.9-r1/snapshot.db", "etcd-data-5.7-r1-2.part", "own.part")
    for path in (*partial, "etcd-scratch-r1/data", *complete):
        (tmp_path / path).mkdir(parents=True)
    script = machine.command(str(tmp_path), versions=False)
    found = machine.parse(f"etcd=\netcdctl=\n{shell.run(script, seconds=30).stdout}")
    host = replace(facts(0, marker=replace(recovery_marker(), recovery="r1")), machine=found)
    (change,) = remove_partial_copies(host)
    assert change.do(shell)
    assert not change.do(shell)
    assert [path for path in partial if (tmp_path / path).exists()] == []
    assert not (tmp_path / "etcd-scratch-r1").exists()
    assert [path for path in complete if not (tmp_path / path).exists()] == []
    assert remove_partial_copies(change.after(host)) == []
    removals = (*marker.remove_marker(host, whole=True, reached=()), *marker.remove_marker_after_abort(host))
    assert not any(isinstance(one, RemovePartialCopies) for one in removals), (
        "a read-only backup disk would keep the marker in place"
    )
