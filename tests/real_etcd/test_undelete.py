"""Read old keys from, and create keys in, each real etcd version."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from requorum.etcd.api.client import Pair
from requorum.etcd.storage.key_order import prefix_end
from requorum.hosts.changes.etcd_client import HostClient
from requorum.offline.backups.key_store import SnapshotStore
from requorum.remote import Remote, RemoteError
from requorum.run.change import ChangeFailedError
from requorum.run.undelete.changes import EXISTS, LEASE_ENDED, TOO_LARGE, WRITTEN, CreateKeys
from tests.real_etcd.members import FakeRemote
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, b64

ODD = [Pair(b"\0", b""), Pair(b"--help", b"-x"), Pair(b"a\") = '\n", b"\\"), Pair(b"\xff\xff", bytes(range(256)))]


def remote_of(member: Member, cap: int = 1 << 26) -> Remote:
    return cast(Remote, FakeRemote(member, cap=cap))


def write(remote: Remote, pairs: list[Pair]) -> dict[bytes, str]:
    change = CreateKeys("etcd-0", "a test", pairs, {}, HostClient)
    change.do(remote)
    return change.outcomes


@pytest.fixture(scope="module")
def members(etcds: list[Etcd], tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Member]]:
    with ExitStack() as stack:
        clusters = (
            Cluster.of(etcd, tmp_path_factory.mktemp("etcd"), 1, *["--max-txn-ops=20"] * etcd.supports_hash)
            for etcd in etcds
        )
        yield [stack.enter_context(one).members[0] for one in clusters]


def test_any_bytes_survive(members: list[Member]) -> None:
    for member in members:
        assert set(write(remote_of(member), ODD).values()) == {WRITTEN}
        for one in ODD:
            assert member.client().call("kv/range", key=b64(one.key))["kvs"][0].get("value", "") == b64(one.value)
            assert HostClient(remote_of(member)).read_range(one.key, prefix_end(one.key)) == [one]
        member.client().call("kv/put", key=b64(b"--help"), value=b64(b"again"))
        assert [one.version for one in HostClient(remote_of(member)).read_range(b"\0", b"a")] == [1, 2]


def test_a_new_key_or_an_ended_lease_does_not_drop_or_reorder_the_others(members: list[Member]) -> None:
    for member in members:
        client, remote = member.client(), remote_of(member)
        for lease in (26, -27):
            client.call("lease/grant", ID=lease, TTL=600)
        client.call("kv/put", key=b64(b"b/07"), value=b64(b"newer"))
        pairs = [Pair(b"b/%02d" % n, b"old", {3: 26, 4: -27, 30: 99}.get(n, 0)) for n in range(50)]
        assert HostClient(remote).find_ended_leases([0, 26, -27, 99]) == {99}
        skipped = {key: why for key, why in write(remote, pairs).items() if why != WRITTEN}
        assert skipped == {b"b/07": EXISTS, b"b/30": LEASE_ENDED}
        expected = [*pairs[:7], Pair(b"b/07", b"newer"), *pairs[8:30], *pairs[31:]]
        assert HostClient(remote_of(member, cap=3000)).read_range(b"b/", b"b0") == expected
        stored = client.call("kv/range", key=b64(b"b/"), range_end=b64(b"b0"))["kvs"]
        revisions = [int(one["mod_revision"]) for one in stored if one["value"] == b64(b"old")]
        assert revisions == sorted(revisions)


def test_only_values_above_the_request_limit_are_left_out(members: list[Member]) -> None:
    pairs = [Pair(b"c/%d" % size, b"v" * size) for size in (1_572_700, 1_600_000, 2_200_000, 1)]
    for member in (members[0], members[-1]):
        assert list(write(remote_of(member), pairs).values()) == [WRITTEN, TOO_LARGE, TOO_LARGE, WRITTEN]


def test_a_snapshot_keeps_the_history_that_etcd_compacts(members: list[Member], tmp_path: Path) -> None:
    for member in members:
        client, remote = member.client(), remote_of(member)
        revision = int(client.call("kv/put", key=b64(b"d"), value=b64(b"old"))["header"]["revision"])
        client.call("kv/deleterange", key=b64(b"d"))
        assert HostClient(remote).read_range(b"d", b"e", revision) == [Pair(b"d", b"old")]
        remote.run(f"ETCDCTL_API=3 etcdctl --endpoints $etcd_client_urls snapshot save {tmp_path}/db", seconds=60)
        client.call("kv/compaction", revision=revision + 1)
        for asked, error in ((revision, "compacted"), (revision + 9, "future revision")):
            with pytest.raises(RemoteError, match=error):
                HostClient(remote).read_range(b"d", b"e", asked)
        for up_to, values in ((revision, [b"old"]), (revision + 1, [])):
            store = SnapshotStore((tmp_path / "db").read_bytes(), up_to)
            assert [one.value for one in store.between(b"d", b"e")] == values


def test_an_error_that_quotes_a_value_stays_on_the_host(tmp_path: Path) -> None:
    fake = tmp_path / "etcdctl"
    fake.write_text("#!/bin/sh\ncat >&2; exit 1\n")
    fake.chmod(0o755)
    remote = FakeRemote(SimpleNamespace(etcd=SimpleNamespace(path=f"{tmp_path}:/usr/bin:/bin"), client_port=0))
    with pytest.raises(ChangeFailedError, match="not shown"):
        write(cast(Remote, remote), [Pair(b"k", b"etcdserver: hunter")])
    assert "hunter" not in "".join(remote.scripts + remote.errors)
