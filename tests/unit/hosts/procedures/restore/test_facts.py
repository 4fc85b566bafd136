"""Comparing the recorded data of a stopped member with a recorded snapshot."""

from dataclasses import replace
from pathlib import Path
from typing import cast

import pytest

from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.data_dir import inspect_data
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.restore.facts import compare_hosts
from requorum.hosts.survey.surveyor import Surveyor
from requorum.remote import Remote
from tests.unit.builders import conf, name, stopped, survey
from tests.unit.hosts.facts.samples import RECORDED, VERSIONS, Sample, unpack
from tests.unit.local_shell import LocalShell

pytestmark = pytest.mark.always


def compare(directory: Path, sample: Sample, image: bytes) -> HostFacts:
    """Return the facts of the sample's first member, for a snapshot with this content."""
    snap = directory / "member" / "snap"
    snap.mkdir(parents=True, exist_ok=True)
    (snap / "db").write_bytes(sample.db("m0"))
    wal = directory / "member" / "wal"
    wal.mkdir(exist_ok=True)
    for segment, content in sample.segments("m0"):
        (wal / segment).write_bytes(content)
    (directory / "snapshot.db").write_bytes(image)
    snapshot = Snapshot("a.db", len(image), "a" * 64, 1_000_000, 1, local_path=str(directory / "snapshot.db"))
    data = inspect_data(sample.segments("m0"), read_image(sample.db("m0")))
    host = replace(stopped(0, data), conf=conf(0, ETCD_DATA_DIR=str(directory)))
    found = compare_hosts(Surveyor({name(0): cast("Remote", LocalShell())}, "/backup"), survey(host), snapshot)[name(0)]
    assert isinstance(found, HostFacts)
    return found


@pytest.mark.parametrize("version", VERSIONS)
def test_a_member_matches_only_a_snapshot_of_its_own_cluster(tmp_path: Path, version: str) -> None:
    sample = Sample(version)
    own = compare(tmp_path, sample, sample.snapshot())
    assert own.matches_snapshot is True
    assert own.beyond_snapshot == {"": ""}
    assert compare(tmp_path, sample, unpack(RECORDED / "3.4.23-wide" / "snapshot.db.xz")).matches_snapshot is False


@pytest.mark.parametrize("version", VERSIONS)
def test_writes_that_the_database_lacks_are_counted(version: str) -> None:
    sample = Sample(version)
    db = read_image(sample.db("m0"))
    hanging = 1 if version == "3.5.16" else 0  # that WAL ends with a put that was never committed
    assert inspect_data(sample.segments("m0"), db).unapplied_writes == hanging
    unapplied = inspect_data(sample.segments("m0"), replace(db, consistent_index=0)).unapplied_writes
    assert unapplied is not None
    assert unapplied >= db.revision - 1
