"""The hashes by which members are compared; of etcd 3.2, which tells none, one that is made of its keys."""

from __future__ import annotations

import base64
import subprocess
from pathlib import Path

from requorum.etcd.config import env_file
from requorum.facts.api import Hash, hash_command, parse_hash
from tests.tail.tail_cluster import Cluster, Etcd, Member, b64, until

KEYS = 1500
"""More than are read at once."""
AWKWARD = ("a line\n", "'quoted' $HOME `x` \\", '{"key":"eA==","more":true', "é\t")


def hash_of(member: Member, revision: int, *, of_keys: bool = True) -> subprocess.CompletedProcess[str]:
    conf = member.folder / f"{member.name}.conf"
    conf.write_text(f"ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:{member.client_port}\n")
    script = hash_command(revision, of_keys=of_keys).replace(env_file.PATH, str(conf))
    return subprocess.run(
        ["bash"], input=script, env={"PATH": member.etcd.path}, capture_output=True, text=True, timeout=120, check=False
    )


def put(member: Member, pairs: dict[str, str]) -> int:
    """In transactions, since one at a time takes its time; returns the revision."""
    client, left = member.client(30), [{"key": b64(k.encode()), "value": b64(v.encode())} for k, v in pairs.items()]
    revision = 0
    while left:
        now, left = left[:100], left[100:]
        said = client.call("kv/txn", success=[{"request_put": one} for one in now])
        revision = int(said["header"]["revision"])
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
            # The last key of a full page, and one behind it; the same revision gives the same hash ever after.
            for name in ("k/00997", f"k/{KEYS - 1:05}"):
                later = put(one, {name: "another value"})
                assert equal_hash(cluster.members, later) not in (before, equal_hash(cluster.members, later - 1))
            assert equal_hash(cluster.members, first) == before

            unknown = hash_of(one, later + 1000)
            assert (unknown.returncode, unknown.stdout) == (1, "")
            assert "future revision" in unknown.stderr


def test_a_key_that_no_command_line_can_hold_is_told(etcds: list[Etcd], tmp_path: Path) -> None:
    """Only where a page ends with it: there the next one would begin elsewhere."""
    with Cluster.of(etcds[0], tmp_path / "cluster", 1) as cluster:
        one = cluster.members[0]
        names = [*(f"k/{n:05}" for n in range(999)), "k/00999\0", "k/01000"]
        revision = put(one, dict.fromkeys(names, "x"))
        said = hash_of(one, revision)
        assert (said.returncode, said.stdout) == (1, "")
        assert f"the key {base64.b64encode(names[999].encode()).decode()} (base64) cannot be asked for" in said.stderr


def test_a_quiet_cluster_whose_present_revision_is_compacted_has_a_hash(etcds: list[Etcd], tmp_path: Path) -> None:
    """etcd's own compaction goes so far where nobody has written for its hour."""
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 2) as cluster:
            one = cluster.members[0]
            revision = put(one, {f"k/{n}": "value" for n in range(9)})
            one.client(30).call("kv/compaction", revision=revision, physical=True)
            for of_keys in {True, etcd.version < "3.3"}:
                equal_hash(cluster.members, revision, of_keys=of_keys)
