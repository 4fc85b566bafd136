"""Measure live data, compact and defragment, with real etcd."""

import subprocess
from pathlib import Path

import pytest

from requorum.etcd.storage.usage import estimate_usage
from requorum.hosts.facts.state.key_pages import encode_bounds
from requorum.hosts.procedures.quota.changes import Compact, Defragment
from requorum.hosts.procedures.quota.facts import SIZES_COMMAND, parse_sizes
from requorum.run.performance.turns import Turn
from tests.real_etcd.members import FakeRemote
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, until
from tests.real_etcd.writes import put

SHAPES = {"/registry/pods/": (300, 2100), "/registry/events/": (1000, 300), "/big/": (2, 100_000), "\0": (1, 0)}
"""The number of keys and the size of their values, by prefix."""


def bash(member: Member, script: str, stdin: bytes = b"") -> bytes:
    env = {"PATH": member.etcd.path, "etcd_client_urls": f"http://127.0.0.1:{member.client_port}"}
    return subprocess.check_output(["bash", "-c", script], input=stdin, env=env, timeout=120)


@pytest.mark.parametrize("which", [slice(1), slice(None)], ids=["one", "all"])
def test_the_database_shrinks_to_the_estimate(etcds: list[Etcd], tmp_path: Path, which: slice) -> None:
    pairs = {f"{prefix}{n}": "v" * size for prefix, (count, size) in SHAPES.items() for n in range(count)}
    for etcd in etcds[which]:
        with Cluster.of(etcd, tmp_path / etcd.version, 2) as cluster:
            first, second = cluster.members
            for _ in range(3):
                put(first, pairs)
            listing = bash(first, SIZES_COMMAND, encode_bounds([b"/registry/events/5"]))
            usage = estimate_usage(parse_sizes(listing.splitlines()))
            assert [(prefix.text, prefix.keys) for prefix in usage.largest] == [
                (b"/registry/pods/", 300),
                (b"/registry/events/", 1000),
                (b"/big/", 2),
                (b"\x000", 1),
            ]
            for _ in range(2):  # A resumed run repeats both.
                Compact("first", 60).do(FakeRemote(first))
                Defragment("second", 60, Turn("second")).do(FakeRemote(second))
                size = int(second.client(30).call("maintenance/status")["dbSize"])
                assert size == pytest.approx(usage.size, rel=0.08), etcd.version


@pytest.mark.parametrize("which", [slice(1), slice(None)], ids=["one", "all"])
@pytest.mark.parametrize("keys", [["a", "z"], ["\0", "\0a", "\1", "z"]], ids=["text", "binary"])
def test_keys_are_listed_at_the_quota(etcds: list[Etcd], tmp_path: Path, which: slice, keys: list[str]) -> None:
    """Older releases refuse even a read-only transaction there (etcd issue 13429)."""
    quota = 1 << 20
    for etcd in etcds[which]:
        with Cluster.of(etcd, tmp_path / etcd.version, 1) as cluster:
            [member] = cluster.members
            put(member, dict.fromkeys(keys, "v"))
            put(member, {"z": "v" * quota})
            until("a full database", lambda m=member: int(m.client().call("maintenance/status")["dbSize"]) > quota)  # type: ignore[misc]
            member.wait_for_wal()
            member.kill()
            member.start(cluster.members, f"--quota-backend-bytes={quota}")
            until("the restart", member.serves)
            listing = bash(member, SIZES_COMMAND, encode_bounds([b"m"]))
            assert [key.decode() for key, _ in parse_sizes(listing.splitlines())] == keys
