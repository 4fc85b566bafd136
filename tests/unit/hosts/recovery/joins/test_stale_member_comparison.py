"""Compare a removed member with the survivor: both revisions, and counts of differing keys."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import cast

from requorum.etcd.api.client import PROBE
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.hosts.recovery.joins.stale_members import compare_stale_member
from requorum.offline.backups.key_store import KeyValue
from tests.unit.builders import conf, data, emptied, healthy, name, stopped
from tests.unit.hosts.recovery.fake_member import COMPACTED, DATABASE, KEYS, REVISION, FakeMember

KEPT = "Its data is kept in a separate directory."
LATER = REVISION + 20


def removed(directory: Path, database: bytes = DATABASE) -> HostFacts:
    """Return a removed member on host 1 that has this database."""
    (directory / "member/snap").mkdir(parents=True)
    (directory / "member/snap/db").write_bytes(database)
    return replace(stopped(1, data(1)), conf=conf(1, ETCD_DATA_DIR=str(directory)))


def compare(old: HostFacts, served: dict[int, list[KeyValue] | str], *, now: int = LATER) -> str:
    """Return the comparison of a removed member with the survivor on host 0, which is at revision `now`."""
    remotes = {name(0): FakeMember(name=name(0), served=served), name(1): FakeMember(name=name(1))}
    survivor = SimpleNamespace(name=name(0), surveyed=healthy(0), revision=lambda: now)
    cluster = SimpleNamespace(
        survivor=survivor, run=SimpleNamespace(remotes=remotes), backup=SimpleNamespace(sandbox="")
    )
    return compare_stale_member(
        cast("Cluster", cluster), cast("EtcdMember", SimpleNamespace(name=name(1), surveyed=old))
    )


def test_a_member_without_writes_of_its_own_does_not_differ(tmp_path: Path) -> None:
    """The survivor has moved on, so it is read at the removed member's revision. Requorum's test keys are ignored."""
    report = compare(removed(tmp_path), {REVISION: [*KEYS, replace(KEYS[0], key=f"{PROBE}/etcd-1".encode())]})
    assert report == (
        f"The removed member is at revision {REVISION}, the survivor at {LATER}. No key differs at revision {REVISION}."
    )


def test_a_member_that_is_ahead_is_compared_at_the_survivors_revision(tmp_path: Path) -> None:
    served = [replace(KEYS[2], mod_revision=1), *KEYS[3:], replace(KEYS[0], key=b"only there")]
    assert compare(removed(tmp_path), {7: served}, now=7) == (
        f"The removed member is at revision {REVISION}, the survivor at 7. 4 keys differ: 2 only on etcd-1.example.com, "
        f"1 only on etcd-0.example.com, 1 with different values. Nothing is merged. {KEPT}"
    )


def test_different_values_at_the_same_revision_differ(tmp_path: Path) -> None:
    report = compare(removed(tmp_path), {REVISION: [replace(KEYS[0], value=b"another"), *KEYS[1:]]})
    assert "0 only on etcd-1.example.com, 0 only on etcd-0.example.com, 1 with different values" in report


def test_a_failed_comparison_is_reported(tmp_path: Path) -> None:
    assert compare(removed(tmp_path), {REVISION: COMPACTED}) == (
        f"The removed member is at revision {REVISION}, the survivor at {REVISION + 20}. {KEPT} "
        f"The survivor has compacted revision {REVISION}, so this step compares no keys."
    )


def test_a_damaged_database_is_reported(tmp_path: Path) -> None:
    report = compare(removed(tmp_path, b"nothing of bbolt's" * 1000), {})
    assert report.startswith("The removed member cannot be compared with etcd-0.example.com: ")


def test_a_member_without_data_has_nothing_to_compare() -> None:
    assert compare(emptied(1), {}) == f"The removed member has no readable database. {KEPT}"
    assert compare(stopped(1, data(1, unwritten=True)), {}).startswith("The removed member contains no data.")
