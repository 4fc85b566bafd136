"""Whether two databases are of one history, told by real ones of two members, and by one with other keys."""

from __future__ import annotations

from pathlib import Path

import pytest

from requorum.engine.shared_history import find_unrelated
from requorum.etcd.storage.backend import read_image
from requorum.facts.host import HostFacts
from tests.unit.builders import conf, data, facts, name
from tests.unit.facts.samples import Sample
from tests.unit.local_shell import LocalShell

OURS = Sample("3.4.23").db("m0")
THEIRS = OURS.replace(b"/late/", b"/soon/")


def apart(folder: Path, *held: bytes, samples: tuple[int, int] = (7, 8)) -> list[frozenset[str]]:
    """With these databases on two hosts, and one sampled entry in each log: from whom each is told apart."""
    hosts: list[HostFacts] = []
    for n, database in enumerate(held):
        (folder / f"{n}/member/snap").mkdir(parents=True)
        (folder / f"{n}/member/snap/db").write_bytes(database)
        read = data(n, revision=read_image(database).revision if database else 1, samples={samples[n]: (1, n)})
        hosts.append(facts(n, data=read, conf=conf(n, ETCD_DATA_DIR=str(folder / str(n)))))
    found = find_unrelated({one.name: LocalShell() for one in hosts}, hosts)  # type: ignore[misc]
    return [found.get(one.name, one).unrelated_to for one in hosts]


def test_members_of_one_cluster_are_not_told_apart(tmp_path: Path) -> None:
    assert apart(tmp_path, OURS, Sample("3.4.23").db("m1")) == [frozenset()] * 2


def test_two_clusters_are(tmp_path: Path) -> None:
    assert apart(tmp_path, OURS, THEIRS) == [{name(1)}, {name(0)}]


@pytest.mark.parametrize("held", [THEIRS, b""], ids=["an entry in common", "not read"])
def test_nothing_is_said_where_the_logs_say_it_or_a_database_cannot_be_read(tmp_path: Path, held: bytes) -> None:
    assert apart(tmp_path, OURS, held, samples=(7, 7) if held else (7, 8)) == [frozenset()] * 2
