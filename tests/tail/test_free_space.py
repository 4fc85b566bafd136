"""Measure live data, compact and defragment, with real etcd."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from requorum.changes.space import Compact, Defragment
from requorum.engine.survey.usage import SIZES_COMMAND, parse_sizes
from requorum.etcd.storage.usage import estimate_usage
from requorum.facts.key_pages import encode_bounds
from tests.tail.tail_cluster import Cluster, Etcd, Member
from tests.tail.test_hash_of_keys import put

SHAPES = {"/registry/pods/": (300, 2100), "/registry/events/": (1000, 300), "/big/": (2, 100_000), "\0": (1, 0)}
"""The number of keys and the size of their values, by prefix."""


def bash(member: Member, script: str, stdin: bytes = b"") -> bytes:
    env = {"PATH": member.etcd.path, "etcd_client_urls": f"http://127.0.0.1:{member.client_port}"}
    return subprocess.check_output(["bash", "-c", script], input=stdin, env=env, timeout=120)


@pytest.mark.parametrize("which", [slice(1), pytest.param(slice(None), marks=pytest.mark.full)], ids=["one", "all"])
def test_the_database_shrinks_to_the_estimate(etcds: list[Etcd], tmp_path: Path, which: slice) -> None:
    pairs = {f"{prefix}{n}": "v" * size for prefix, (count, size) in SHAPES.items() for n in range(count)}
    for etcd in etcds[which]:
        with Cluster.of(etcd, tmp_path / etcd.version, 2) as cluster:
            first, second = cluster.members
            for _ in range(3):
                put(first, pairs)
            listing = bash(first, SIZES_COMMAND, encode_bounds([b"/registry/events/5"]))
            usage = estimate_usage(parse_sizes(listing.splitlines()))
            assert [(one.text.decode(), one.keys) for one in usage.largest] == [(p, n) for p, (n, _) in SHAPES.items()]
            for _ in range(2):  # A resumed run repeats both.
                bash(first, Compact("first", 60).script())
                bash(second, Defragment("second", 60).script())
                size = int(second.client(30).call("maintenance/status")["dbSize"])
                assert size == pytest.approx(usage.size, rel=0.08), etcd.version
