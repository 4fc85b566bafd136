"""Hashes for comparing members, including the checksum of keys that is used for etcd 3.2, which has no hashkv."""

import random
import subprocess
from itertools import pairwise
from pathlib import Path

import pytest

from requorum.etcd.api.responses import Hash, parse_hash
from requorum.hosts.facts.state import key_pages
from requorum.hosts.facts.state.api import checksum_command, hash_command
from tests.real_etcd.etcd_versions import SUITES
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, b64
from tests.real_etcd.writes import put

KEYS = 1500
AWKWARD = ("a line\n", "'quoted' $HOME `x` \\", '{"key":"eA==","more":true', "é\t")
BOUNDS = key_pages.encode_bounds([b"k/00998", b"k/01200\0b", *(key.encode() for key in AWKWARD)]).decode()


def hash_of(member: Member, revision: int, *, of_keys: bool = True) -> subprocess.CompletedProcess[str]:
    command = checksum_command(revision) if of_keys else hash_command(revision)
    env = {"PATH": member.etcd.path, "etcd_client_urls": f"http://127.0.0.1:{member.client_port}"}
    return subprocess.run(
        ["bash", "-c", command], input=BOUNDS, env=env, capture_output=True, text=True, timeout=120, check=False
    )


def equal_hash(members: list[Member], revision: int, *, of_keys: bool = True) -> Hash:
    hashes = set()
    for member in members:
        member.wait_for_wal()  # Its linearizable read also shows that the member has reached the revision.
        done = hash_of(member, revision, of_keys=of_keys)
        assert done.returncode == 0, done.stderr
        hashes.add(parse_hash(done.stdout))
    [common] = hashes
    return common


@pytest.mark.parametrize("turn", range(len(SUITES)))
def test_members_are_compared_by_their_keys(etcds: list[Etcd], tmp_path: Path, turn: int) -> None:
    with Cluster.of(etcds[turn % len(etcds)], tmp_path / "cluster", 2) as cluster:
        one = cluster.members[0]
        assert hash_of(one, 1).returncode == 0, "an empty store has a hash, too"
        first = put(one, {f"k/{n:05}": f"value {n}" for n in range(KEYS)} | dict.fromkeys(AWKWARD, "x"))
        hashes = [equal_hash(cluster.members, first)]

        # Change keys on both sides of each kind of bound. The hash at an old revision must not change.
        for name in ("k/00997", "k/00998", "k/01200\0a", "k/01200\0b", "\0first", "ü last", *AWKWARD):
            later = put(one, {name: "another value"})
            hashes.append(equal_hash([one], later))
        assert len(set(hashes)) == len(hashes)
        assert equal_hash(cluster.members, later) == hashes[-1]
        assert equal_hash(cluster.members, first) == hashes[0]

        unknown = hash_of(one, later + 1000)
        assert (unknown.returncode, unknown.stdout) == (1, "")
        assert "future revision" in unknown.stderr


def test_pages_are_bounded_in_bytes(etcds: list[Etcd], tmp_path: Path) -> None:
    """Large values follow many small ones, in the order of keys. Some keys have a length or a byte that needs care."""
    rng = random.Random(1)
    sizes = {f"/a/{n:05}": 100 for n in range(5000)} | {f"/b/{n}": 200_000 for n in range(20)}
    for shape in ("/c/{:07}", "/d/{:013}", "/e/{:0200}", "/f/\0{:05}"):
        sizes |= {shape.format(n): 3000 for n in range(900)}
    with Cluster.of(etcds[0], tmp_path / "cluster", 1) as cluster:
        one, keys = cluster.members[0], rng.sample(list(sizes), len(sizes))
        for at in range(0, len(keys), 50):
            puts = [{"key": b64(key.encode()), "value": b64(rng.randbytes(sizes[key]))} for key in keys[at : at + 50]]
            one.client(30).call("kv/txn", success=[{"request_put": put} for put in puts])
        one.client(30).call("kv/compaction", revision=2, physical=True)  # commits the last writes to the file
        command = key_pages.sample_command(f"{one.data}/member/snap/db")
        bounds = key_pages.parse_bounds(subprocess.check_output(["bash", "-c", command], text=True))
    pages = [
        sum(size for key, size in sizes.items() if start <= key.encode() < end)
        for start, end in pairwise([b"", *bounds, b"\xff"])
    ]
    assert max(pages) < 2.5 * key_pages.SMALLEST_PAGE
    assert len(pages) < 4 * sum(sizes.values()) / key_pages.SMALLEST_PAGE


def test_an_idle_cluster_compacted_at_its_current_revision_has_a_hash(etcds: list[Etcd], tmp_path: Path) -> None:
    """etcd's automatic compaction reaches the current revision after an hour without writes."""
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 2) as cluster:
            one = cluster.members[0]
            revision = put(one, {f"k/{n}": "value" for n in range(9)})
            one.client(30).call("kv/compaction", revision=revision, physical=True)
            for of_keys in {True, etcd.version < "3.3"}:
                equal_hash(cluster.members, revision, of_keys=of_keys)
