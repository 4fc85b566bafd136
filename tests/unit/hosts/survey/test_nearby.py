"""Nearby data is compared with the members' own. The files are those of a real etcd, with parts of its WAL rewritten."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.etcd.storage.data_dir import unreadable
from requorum.etcd.storage.wal.log import Entry
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.without_member import HostWithoutMember
from requorum.hosts.survey.nearby import read_leftover_data, read_nearby_data
from tests.unit.builders import conf, emptied, healthy, machine, name
from tests.unit.etcd.wal_writer import FIRST, Writer, read_entries
from tests.unit.hosts.facts.samples import Sample
from tests.unit.local_shell import LocalShell
from tests.unit.safeguards.situation import Data

SAMPLE = Sample("3.4.23")
PEER_URL = "http://127.0.0.1:51085"
"""That of the sample's member m0."""
ENTRIES = list(read_entries(SAMPLE.segments("m0"), 0)[1])[:176]
"""The last 40 of these are puts, and end with /late/39."""
CLUSTER = 8
"""The cluster ID that `Writer` uses."""


def write_member(folder: Path, entries: Sequence[Entry], db: bytes = b"damaged", commit: int = 0) -> str:
    writer = Writer()
    for entry in entries:
        writer.entry(entry.index, entry.term, entry.data, entry.type)
    writer.state(entries[-1].term, commit or entries[-1].index)
    (folder / "wal").mkdir(parents=True)
    (folder / "wal" / FIRST).write_bytes(writer.content)
    (folder / "snap").mkdir()
    (folder / "snap/db").write_bytes(db)
    return str(folder)


def serving(folder: Path, entries: Sequence[Entry], revision: int, cluster: int = CLUSTER) -> HostFacts:
    write_member(folder / "member", entries, SAMPLE.db("m0"))
    facts = healthy(0, cluster=cluster)
    status = replace(facts.api.status, revision=revision, raft_index=entries[-1].index)
    own = conf(0, ETCD_DATA_DIR=str(folder), ETCD_INITIAL_ADVERTISE_PEER_URLS=PEER_URL)
    return replace(facts, api=replace(facts.api, status=status), conf=own)


def read(facts: HostFacts, folder: str, *others: HostFacts) -> HostFacts:
    facts = replace(facts, machine=replace(facts.machine, nearby_data=(folder,)))
    remotes = dict.fromkeys((name(0), name(1)), LocalShell())
    return read_nearby_data(remotes, facts, [facts, *others])  # type: ignore[arg-type]


def empty_host(peer_url: str = PEER_URL) -> HostFacts:
    return replace(emptied(1), conf=conf(1, ETCD_INITIAL_ADVERTISE_PEER_URLS=peer_url))


def continued(index: int) -> list[Entry]:
    """Return a longer WAL in which another leader has written everything after an index."""
    return [*ENTRIES[:index], *(Entry(later, 3, 0, ENTRIES[-1].data) for later in range(index + 1, 250))]


def test_an_emptied_host_is_ahead_of_a_quorum_that_lags(tmp_path: Path) -> None:
    copy = write_member(tmp_path / "member.bak", ENTRIES)
    [found] = read(empty_host(), copy, serving(tmp_path / "own", ENTRIES[:166], 150)).left_behind
    assert (found.data.db, found.extra.count, found.extra.has_diverged) == (None, 10, False)
    assert (found.extra.keys[0], len(found.extra.keys) + found.extra.more_keys) == ("/late/30", 10)


@pytest.mark.parametrize(("moment", "is_reported"), [("unwritten", False), ("current", True)])
def test_data_that_was_never_written_to_is_ignored(tmp_path: Path, moment: str, is_reported: bool) -> None:
    """Debian's package starts etcd when it is installed on a reprovisioned host."""
    folder = tmp_path / "default/member"
    for path, content in Data(moment).files("etcd-1").items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_bytes(content)
    host = read(empty_host("http://etcd-1.peers:2380"), str(folder))
    assert host.machine.nearby_data == (str(folder),) * is_reported


@pytest.mark.parametrize(("member_end", "counts"), [(166, [10]), (176, [])])
def test_the_data_of_a_retired_host_is_compared_with_the_members(tmp_path: Path, member_end, counts) -> None:
    host = HostWithoutMember(name(1), "", "", folders=(write_member(tmp_path / "member", ENTRIES),))
    member = serving(tmp_path / "own", ENTRIES[:member_end], member_end - 16)
    found = read_leftover_data(dict.fromkeys((name(0), name(1)), LocalShell()), host, [member], {name(1): ()})
    assert [copy.extra.count for copy in found.left_behind] == counts


def test_a_member_whose_disk_is_missing_does_not_spoil_the_count(tmp_path: Path) -> None:
    copy = write_member(tmp_path / "member.bak", ENTRIES)
    hidden = replace(empty_host(), data=unreadable("hidden"))
    hidden = replace(hidden, machine=replace(hidden.machine, dangling_link="wal -> /fast/wal"))
    [found] = read(empty_host(), copy, serving(tmp_path / "own", ENTRIES[:166], 150), hidden).left_behind
    assert found.extra.count == 10


def test_an_election_without_writes_is_no_other_history(tmp_path: Path) -> None:
    copy = write_member(tmp_path / "member.bak", ENTRIES)
    elected = [*ENTRIES[:166], Entry(167, 3, 0, b"")]
    [found] = read(empty_host(), copy, serving(tmp_path / "own", elected, 150)).left_behind
    assert (found.extra.count, found.extra.has_diverged) == (10, False)


def test_a_copy_counts_although_another_history_has_overtaken_it(tmp_path: Path) -> None:
    """The histories part after the last entry that is sampled."""
    copy = write_member(tmp_path / "member.bak", ENTRIES)
    [found] = read(serving(tmp_path / "own", continued(166), 900), copy).left_behind
    assert (found.extra.count, found.extra.has_diverged) == (10, True)


def test_a_copy_of_an_earlier_cluster_counts(tmp_path: Path) -> None:
    copy = write_member(tmp_path / "member.bak", ENTRIES)
    [found] = read(serving(tmp_path / "own", continued(4), 900, cluster=9), copy).left_behind
    assert found.extra.count > 160


@pytest.mark.parametrize("db", [b"damaged", SAMPLE.db("m0")], ids=["damaged", "intact"])
def test_an_old_copy_of_the_same_history_is_quiet(tmp_path: Path, db: bytes) -> None:
    copy = write_member(tmp_path / "member.bak", ENTRIES, db)
    member = serving(tmp_path / "own", continued(176), 900)
    assert read(member, copy).left_behind == ()
    assert read(empty_host(), copy, member).left_behind == ()


def test_entries_that_were_never_committed_do_not_count_once_a_leader_has_replaced_them(tmp_path: Path) -> None:
    copy = write_member(tmp_path / "member.bak", ENTRIES, commit=174)
    assert read(serving(tmp_path / "own", continued(174), 900), copy).left_behind == ()


@pytest.mark.parametrize(("revision", "count"), [(1, 1), (900, 0)])
def test_wholly_unreadable_data_counts_next_to_an_empty_cluster(tmp_path: Path, revision: int, count: int) -> None:
    copy = write_member(tmp_path / "member.bak", ENTRIES)
    (tmp_path / "member.bak/wal" / FIRST).write_bytes(b"damaged" * 100)
    assert len(read(serving(tmp_path / "own", ENTRIES[:4], revision), copy).left_behind) == count


@pytest.mark.parametrize(
    ("peer_url", "is_kept"),
    [(PEER_URL, True), ("http://127.0.0.1:2380", False), ("http://10.0.0.11:2380", True)],
    ids=["own", "another port of this host", "an earlier address"],
)
def test_data_of_a_member_on_another_port_is_not_ours(tmp_path: Path, peer_url: str, is_kept: bool) -> None:
    folder = tmp_path / "etcd/member"
    write_member(folder, ENTRIES, SAMPLE.db("m0"))
    (folder / "wal" / FIRST).unlink()
    for segment, content in SAMPLE.segments("m0"):
        (folder / "wal" / segment).write_bytes(content)
    assert bool(read(empty_host(peer_url), str(folder)).machine.nearby_data) == is_kept


@pytest.mark.parametrize(("folder", "is_kept"), [("member", False), ("member.bak", False), ("events/old", True)])
def test_data_in_a_neighbours_directory_is_not_ours(tmp_path: Path, folder: str, is_kept: bool) -> None:
    facts = replace(
        emptied(1),
        conf=conf(1, ETCD_DATA_DIR=f"{tmp_path}/events"),
        machine=machine(1, has_wal=False, neighbour_data=(str(tmp_path),)),
    )
    assert bool(read(facts, write_member(tmp_path / folder, ENTRIES)).machine.nearby_data) == is_kept
