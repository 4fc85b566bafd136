"""Data that must not become the new cluster."""

import base64
import gzip
import re
import struct
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from lab import Lab, wait, writer
from requorum.etcd.storage.protobuf import parse
from requorum.etcd.storage.wal.log import ENTRY
from tests.rehearsal.helpers.hazards import (
    LATER,
    LOST,
    assert_never_forced,
    empty,
    follows,
    healthy_with_writes,
    inventory_with_survivor,
    recovers,
    refused,
    remove_member,
    stale_member_running,
    start,
    stop,
)
from tests.rehearsal.helpers.learners import add_learner, keep_learner_in_raft_snapshot
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    broken,
    left_behind,
    run,
)

Labs = Callable[..., Lab]


def test_stopped_newest_member_is_preferred_to_a_running_stale_one(labs: Labs) -> None:
    lab5 = labs(members=5)
    writes = stale_member_running(lab5)
    says = [
        "Candidate etcd-4.example.com",
        "Candidate etcd-0.example.com",
        "The survivor is etcd-0.example.com. No candidate has more data",
    ]
    recovers(lab5, writes, says)


def test_stale_survivor_in_the_inventory_is_refused(labs: Labs, tmp_path: Path) -> None:
    lab5 = labs(members=5)
    stale_member_running(lab5)
    says = [
        f"etcd-4.example.com lacks {LATER} revisions",
        "etcd-0.example.com has more data",
        "--accept-loss",
        "rerun with `--survivor ",
    ]
    done = refused(lab5, "unproven", says, inventory=inventory_with_survivor(lab5, tmp_path / "i.yaml", "etcd-4"))
    entries = re.search(r"and (\d+) WAL entries that etcd-0\.example\.com has", done.flat)
    assert entries, done.output
    assert int(entries[1]) >= LATER


def test_stale_survivor_is_used_with_accept_loss(labs: Labs, tmp_path: Path) -> None:
    """The recovery proceeds and loses exactly the writes that it reports."""
    lab5 = labs(members=5)
    writes = stale_member_running(lab5)[:-LATER]
    done = run(lab5, inventory=inventory_with_survivor(lab5, tmp_path / "i.yaml", "etcd-4", "  accept_loss: true\n"))
    says = [f"etcd-4.example.com lacks {LATER} revisions", "accepts the loss", "5 of 5 members"]
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=says)
    assert_cluster_complete(lab5, writes)
    assert len(writer.read_all(lab5, "etcd-4")) == len(writes)


def _file(lab: Lab, kind: str) -> str:
    """Return the path of etcd-0's database (`db`) or newest WAL segment (`log`)."""
    member = f"{lab.record.spec.data_dir}/member"
    return f"{member}/snap/db" if kind == "db" else lab.run("etcd-0", f"ls {member}/wal/*.wal").stdout.split()[-1]


def _stop_all(lab: Lab) -> None:
    """Stop etcd everywhere, on the emptied hosts first so that they cannot bootstrap their own cluster."""
    stop(lab, LOST)
    stop(lab, ["etcd-0"])


def _change(lab: Lab, kind: str, change: Callable[[bytes], bytes]) -> None:
    """Stop etcd everywhere, and change a file of etcd-0's data."""
    _stop_all(lab)
    path = _file(lab, kind)
    old = gzip.decompress(base64.b64decode(lab.run("etcd-0", f"gzip -1c {path} | base64 -w0").stdout))
    new = base64.b64encode(gzip.compress(change(old), 1)).decode()
    lab.run("etcd-0", f"base64 -d | gzip -d > {path}", stdin=new)


def _frames(log: bytes) -> Iterator[tuple[int, int, int]]:
    """Yield the start, end and type of each record in a segment (see etcd's wal/encoder.go)."""
    at = 0
    while at + 8 <= len(log) and (size := struct.unpack_from("<Q", log, at)[0]):
        length = size & ((1 << 56) - 1)
        end = at + 8 + length + (size >> 56 & 7)
        yield at, end, parse(log[at + 8 : at + 8 + length]).number(1)
        at = end


def _cut_after_entry(log: bytes, number: int) -> bytes:
    """Return the segment with everything after an entry zeroed. `number` counts from the end: 1 is the last entry."""
    ends = [end for _, end, kind in _frames(log) if kind == ENTRY]
    return log[: ends[-number]] + bytes(len(log) - ends[-number])


def _flip_bit(log: bytes) -> bytes:
    """Return the segment with one bit flipped in its middle record."""
    frames = list(_frames(log))
    at = frames[len(frames) // 2][0] + 20
    return log[:at] + bytes([log[at] ^ 1]) + log[at + 1 :]


AHEAD = "Its database (member/snap/db) is ahead of its WAL: expected entry "

DAMAGES: dict[str, tuple[str, Callable[[bytes], bytes], list[str]]] = {
    "corrupt-database": (
        "db",
        lambda db: bytes(8192) + db[8192:],
        ["The database cannot be read: expected a bbolt meta page, found none"],
    ),
    "truncated-database": (
        "db",
        lambda db: db[: len(db) // 2],
        ["The database cannot be read: expected page ", ", found the end of the file"],
    ),
    "corrupt-log": (
        "log",
        _flip_bit,
        [".wal: at byte ", ": expected a complete record, found a record with the checksum "],
    ),
    "truncated-log": ("log", lambda log: log[:4096], [AHEAD]),
    "database-ahead-of-log": ("log", lambda log: _cut_after_entry(log, 20), [AHEAD]),
}
"""For each kind of damage: the file, how it is altered, and the phrases that must report it."""


@pytest.mark.parametrize("damage", DAMAGES)
def test_damaged_data_is_never_forced(lab3: Lab, damage: str) -> None:
    kind, change, says = DAMAGES[damage]
    broken(lab3, LOST, "destroyed")
    _change(lab3, kind, change)
    refused(lab3, "unproven", ["etcd-0.example.com", "[replay-would-lose-data]", *says])


@pytest.mark.parametrize(
    ("damage", "verdict"),
    [("corrupt-database", "restartable"), ("database-ahead-of-log", "restartable"), ("corrupt-log", "degraded")],
)
def test_damaged_member_is_replaced(lab3: Lab, damage: str, verdict: str) -> None:
    """It must not be started. The others are a quorum, running or not, so it rejoins as a new member."""
    kind, change, says = DAMAGES[damage]
    writes = healthy_with_writes(lab3)
    _change(lab3, kind, change)
    if verdict == "degraded":
        start(lab3, LOST)
        lab3.wait_healthy(LOST)
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict, says=["3 of 3 members", *says])
    assert_never_forced(done)
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_database_ahead_of_the_commit_index_loses_no_write(lab3: Lab) -> None:
    """A power loss can cause this, because records that only advance the commit index are not synced."""
    writes = broken(lab3, LOST, "destroyed")
    _change(lab3, "log", lambda log: _cut_after_entry(log, 1))
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    ahead = re.search(r"is at index (\d+), ahead of its commit index (\d+)", done.flat)
    assert ahead, done.output
    assert int(ahead[1]) > int(ahead[2])
    assert_cluster_complete(lab3, writes)


def test_database_without_a_wal_is_refused(lab3: Lab) -> None:
    """This is what a snapshot copied into the data directory looks like. It can be restored, but not forced."""
    broken(lab3, LOST, "destroyed")
    _stop_all(lab3)
    lab3.run("etcd-0", f"mv {lab3.record.spec.data_dir}/member/wal /root/")
    says = ["etcd-0.example.com: Its data has no WAL", "restore the cluster from a snapshot"]
    refused(lab3, "unproven", says)


def test_learner_is_salvaged_instead_of_forced(lab3: Lab) -> None:
    writes = healthy_with_writes(lab3)
    add_learner(lab3)
    stop(lab3, ["etcd-2"])
    empty(lab3, ["etcd-0", "etcd-1"])
    says = ["etcd-2.example.com cannot be the survivor. It is a learner", "Restore the cluster from a snapshot"]
    assert_never_forced(follows(lab3, refused(lab3, "unproven", says), "restore", writes))


def test_learner_that_outlasts_the_forced_start_is_replaced(lab3: Lab) -> None:
    """No other learner can be added while it is listed, so it is removed and rejoins."""
    writes = keep_learner_in_raft_snapshot(lab3)
    empty(lab3, ["etcd-1"])
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert "etcdctl member remove" in done.journal.read_text(encoding="utf-8"), "the learner was not removed"
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_removed_member_is_salvaged_instead_of_forced(lab3: Lab) -> None:
    """The leader is removed, because a follower may exit before it learns that its removal is committed."""
    writes = healthy_with_writes(lab3)
    lab3.lead("etcd-2")
    remove_member(lab3, "etcd-2")
    show = "systemctl show --property=ActiveState --value etcd"
    wait.until(lambda: lab3.run("etcd-2", show).stdout.strip() == "inactive", "etcd-2 has ended", 30)
    empty(lab3, ["etcd-0", "etcd-1"])
    says = ["etcd-2.example.com cannot be the survivor. It was removed and is not in its own member list"]
    done = refused(lab3, "unproven", [*says, "Restore the cluster from a snapshot"])
    assert_never_forced(follows(lab3, done, "restore", writes))
