"""Whether two databases share a history, tested with real databases of two members and one with other keys."""

from pathlib import Path

import pytest

from requorum.etcd.storage.backend import read_image
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.survey.histories import find_unrelated
from tests.unit.builders import conf, data, facts, name
from tests.unit.hosts.facts.samples import Sample
from tests.unit.local_shell import LocalShell

OURS = Sample("3.4.23").db("m0")
THEIRS = OURS.replace(b"/late/", b"/soon/")


def unrelated(directory: Path, *databases: bytes, samples: tuple[int, int] = (7, 8)) -> list[frozenset[str]]:
    """Return `unrelated_to` for two hosts with these databases and one sampled entry in each WAL."""
    hosts: list[HostFacts] = []
    for n, database in enumerate(databases):
        (directory / f"{n}/member/snap").mkdir(parents=True)
        (directory / f"{n}/member/snap/db").write_bytes(database)
        read = data(n, revision=read_image(database).revision if database else 1, samples={samples[n]: (1, n)})
        hosts.append(facts(n, data=read, conf=conf(n, ETCD_DATA_DIR=str(directory / str(n)))))
    found = find_unrelated({one.name: LocalShell() for one in hosts}, hosts)  # type: ignore[misc]
    return [found.get(one.name, one).unrelated_to for one in hosts]


def test_members_of_one_cluster_are_related(tmp_path: Path) -> None:
    assert unrelated(tmp_path, OURS, Sample("3.4.23").db("m1")) == [frozenset()] * 2


def test_members_of_two_clusters_are_unrelated(tmp_path: Path) -> None:
    assert unrelated(tmp_path, OURS, THEIRS) == [{name(1)}, {name(0)}]


@pytest.mark.parametrize("database", [THEIRS, b""], ids=["an entry in common", "not read"])
def test_no_conclusion_if_the_wals_overlap_or_a_database_is_unreadable(tmp_path: Path, database: bytes) -> None:
    assert unrelated(tmp_path, OURS, database, samples=(7, 7) if database else (7, 8)) == [frozenset()] * 2
