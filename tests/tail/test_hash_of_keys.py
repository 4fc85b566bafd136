"""Hashes for comparing members, including the checksum of keys that is used for etcd 3.2, which has no hashkv."""

from __future__ import annotations

import base64
import subprocess
from pathlib import Path

from requorum.facts.api import Hash, hash_command, parse_hash
from tests.tail.tail_cluster import Cluster, Etcd, Member, b64, until

KEYS = 1500
"""More keys than fit in one page."""
AWKWARD = ("a line\n", "'quoted' $HOME `x` \\", '{"key":"eA==","more":true', "é\t")


def hash_of(member: Member, revision: int, *, of_keys: bool = True) -> subprocess.CompletedProcess[str]:
    script = f"etcd_client_urls=http://127.0.0.1:{member.client_port}\n{hash_command(revision, of_keys=of_keys)}"
    return subprocess.run(
        ["bash"], input=script, env={"PATH": member.etcd.path}, capture_output=True, text=True, timeout=120, check=False
    )


def put(member: Member, pairs: dict[str, str]) -> int:
    """Put keys in transactions, which is faster than one at a time, and return the revision."""
    client, left = member.client(30), [{"key": b64(k.encode()), "value": b64(v.encode())} for k, v in pairs.items()]
    revision = 0
    while left:
        now, left = left[:100], left[100:]
        result = client.call("kv/txn", success=[{"request_put": one} for one in now])
        revision = int(result["header"]["revision"])
    return revision


def equal_hash(members: list[Member], revision: int, *, of_keys: bool = True) -> Hash:
    for member in members:
        until("the revision", lambda member=member: hash_of(member, revision, of_keys=of_keys).returncode == 0)  # type: ignore[misc]
    found = [parse_hash(hash_of(member, revision, of_keys=of_keys).stdout) for member in members]
    assert len(set(found)) == 1
    return found[0]


def test_members_are_compared_by_their_keys(etcds: list[Etcd], tmp_path: Path) -> None:
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 2) as cluster:
            one = cluster.members[0]
            assert hash_of(one, 1).returncode == 0, "an empty store has a hash, too"
            first = put(one, {f"k/{n:05}": f"value {n}" for n in range(KEYS)} | dict.fromkeys(AWKWARD, "x"))
            before = equal_hash(cluster.members, first)
            # Change the last key of a full page, then one after it. The hash at an old revision must not change.
            for name in ("k/00997", f"k/{KEYS - 1:05}"):
                later = put(one, {name: "another value"})
                assert equal_hash(cluster.members, later) not in (before, equal_hash(cluster.members, later - 1))
            assert equal_hash(cluster.members, first) == before

            unknown = hash_of(one, later + 1000)
            assert (unknown.returncode, unknown.stdout) == (1, "")
            assert "future revision" in unknown.stderr


def test_a_key_with_a_nul_byte_is_reported(etcds: list[Etcd], tmp_path: Path) -> None:
    """This happens only if a page ends with such a key, because the next page would start at the wrong key."""
    with Cluster.of(etcds[0], tmp_path / "cluster", 1) as cluster:
        one = cluster.members[0]
        names = [*(f"k/{n:05}" for n in range(999)), "k/00999\0", "k/01000"]
        revision = put(one, dict.fromkeys(names, "x"))
        result = hash_of(one, revision)
        assert (result.returncode, result.stdout) == (1, "")
        assert f"the key {base64.b64encode(names[999].encode()).decode()} (base64) cannot be requested" in result.stderr


def test_an_idle_cluster_compacted_at_its_current_revision_has_a_hash(etcds: list[Etcd], tmp_path: Path) -> None:
    """etcd's automatic compaction reaches the current revision after an hour without writes."""
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 2) as cluster:
            one = cluster.members[0]
            revision = put(one, {f"k/{n}": "value" for n in range(9)})
            one.client(30).call("kv/compaction", revision=revision, physical=True)
            for of_keys in {True, etcd.version < "3.3"}:
                equal_hash(cluster.members, revision, of_keys=of_keys)
