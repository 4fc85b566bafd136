"""Which snapshot is offered in place of a damaged one."""

from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from requorum.common.request import Request
from requorum.etcd.storage.backend import read_image
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.procedures.restore.procedure import RestoreProcedure
from requorum.offline.backups.key_store import SnapshotStore
from requorum.offline.salvage.rescue.bolt_writer import write_database
from requorum.run.snapshots.alternatives import offer_alternative
from tests.unit.hosts.procedures.restore.fake_hosts import FakeRemote
from tests.unit.offline.backups.stored_backups import inventory, write
from tests.unit.plugin.output.restoring_run import restoring
from tests.unit.run.snapshots.revisions import LATER, REVISION
from tests.unit.run.snapshots.snapshot_files import GOOD

IDS = {member.id for member in read_image(GOOD).members}


def offer(root: Path, given: str, ids: set[int] = IDS, to_revision: str = "") -> str:
    cluster = inventory(directory=PurePosixPath(root / "host"), to=root / "to")
    remotes = {"etcd-0": FakeRemote("etcd-0", lambda _: None)}
    return offer_alternative(given, cluster, remotes, root / "runs", ids, to_revision)


@pytest.mark.parametrize("host", ["", "etcd-0:"])
def test_a_newer_file_with_a_wrong_checksum_is_passed_over(tmp_path: Path, host: str) -> None:
    given = f"{host}{write(tmp_path / 'nightly/3.db', GOOD[:9000], 1)}"
    write(tmp_path / "nightly/2.db", LATER, 2)
    assert offer(tmp_path, given).startswith("No intact snapshot")
    intact = write(tmp_path / "nightly/1.db", GOOD, 3)
    assert offer(tmp_path, given).endswith(f"--restore {host}{intact}")


def test_the_highest_revision_up_to_the_requested_one_is_offered(tmp_path: Path) -> None:
    given, older = str(write(tmp_path / "nightly/3.db", b"", 1)), write(tmp_path / "nightly/1.db", GOOD, 2)
    buckets, mark = SnapshotStore(GOOD).contents(), (REVISION + 9).to_bytes(8, "big") + b"_" + bytes(8)
    bumped = sorted((dict(buckets[b"meta"]) | {b"scheduledCompactRev": mark}).items())
    write_database(tmp_path / "bumped", buckets | {b"meta": bumped})
    newer = write(tmp_path / "to/2.db", (tmp_path / "bumped").read_bytes(), 3)
    assert offer(tmp_path, given).endswith(f"--restore {newer}")
    advice = offer(tmp_path, given, {1}, str(REVISION))
    assert advice.endswith(f"--restore {older} --to-revision {REVISION}")
    assert "Check that it is from this cluster" in advice


def test_the_refusal_ends_with_the_command(tmp_path: Path) -> None:
    run, intact = restoring(tmp_path), write(tmp_path / "nightly/1.db", GOOD, 2)
    backup = replace(run.inventory.backup, directory=PurePosixPath(tmp_path / "host"), to=tmp_path / "to")
    run.inventory, run.folder = replace(run.inventory, backup=backup), tmp_path / "runs/r1"
    run.remotes = {name: FakeRemote(name, lambda _: None) for name in run.reached}
    run.request = Request(restore=str(write(tmp_path / "nightly/2.db", GOOD[:9000], 1)))
    procedure = RestoreProcedure(run)
    procedure.prepare()
    found = procedure.conclude(procedure.give_own_verdict(lambda: diagnose(run.inventory, run.survey)))
    assert [problem.code for problem in found.problems] == ["snapshot-damaged", "no-usable-data"]
    assert found.advice[-1].endswith(f"--restore {intact}")
