"""`etcdctl backup` produces a usable v2 backup however many WAL entries are uncommitted."""

import http.client
import shutil
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from lab import binaries
from requorum.etcd.storage import v2_keys
from requorum.hosts.facts.state.v2_api import V2
from requorum.hosts.operations.backup import BackupPaths
from requorum.hosts.procedures.v2.operations import back_up_v2
from tests.real_etcd.tail_cluster import Cluster, Etcd, b64
from tests.real_etcd.tail_host import LocalHost, facts_of, read
from tests.real_etcd.tail_images import commit_below
from tests.unit.builders import conf

V3_WRITES = 12


def write_data(etcd: Etcd, data: Path, v2_writes: int, flags: tuple[str, ...]) -> None:
    """Make a member's data directory whose WAL ends with v2 writes and then v3 writes."""
    with Cluster.of(etcd, data.with_name("cluster"), 1, "--enable-v2", *flags) as cluster:
        [member] = cluster.members
        connection = http.client.HTTPConnection("127.0.0.1", member.client_port, timeout=10)
        for number in range(v2_writes):
            connection.request("PUT", f"/v2/keys/key-{number}?value={number}")
            answer = connection.getresponse()
            assert answer.status == 201, answer.read()
            answer.read()
        for number in range(V3_WRITES):
            member.client().call("kv/put", key=b64(b"%d" % number), value=b64(b"v"))
        member.wait_for_wal()
        cluster.kill()
        shutil.copytree(member.data, data, ignore=shutil.ignore_patterns("*.tmp"))


@pytest.mark.parametrize(
    ("v2_writes", "uncommitted", "flags"),
    [(0, 3, ()), (0, 10, ()), (5, 3, ()), (40, 10, ("--snapshot-count", "35"))],
    ids=["commit index zero", "commit index below zero", "v2 writes dropped", "with a Raft snapshot"],
)
def test_the_backup_has_every_committed_key(
    etcds: list[Etcd], tmp_path: Path, v2_writes: int, uncommitted: int, flags: tuple[str, ...]
) -> None:
    oldest = Etcd(Path(binaries.directory("3.2")))  # Its etcdctl writes no database.
    for etcd in (*(one for one in etcds if one.version != oldest.version), oldest):
        host, data = LocalHost(etcd), tmp_path / etcd.version / "data"
        write_data(etcd, data, v2_writes, flags)
        commit_below(data, read(host, facts_of(data)).last_keepable_index - uncommitted + 1)
        found = read(host, facts_of(data))
        assert found.last_keepable_index - (found.commit or 0) == uncommitted
        assert bool(list(data.glob("member/snap/*.snap"))) == bool(flags)
        facts = facts_of(data)
        facts = replace(
            facts,
            conf=conf(0, ETCD_DATA_DIR=str(data), ETCD_ENABLE_V2="true"),
            machine=replace(facts.machine, etcd_version=etcd.version),
            processes=(),
            data=found,
            v2=V2(there=True, supports_v2=True, supports_backup=True),
        )
        place = BackupPaths(PurePosixPath(data.with_name("backup")), "r1", None)
        shutil.copytree(data, place.data(facts))

        [backup] = back_up_v2(facts, place, running=False)
        backup.do(host)

        made = Path(place.v2(facts))
        names = sorted(path.name for path in made.iterdir())
        reasons = [path.read_text() for path in made.glob("un*")]
        assert names == ["SHA256SUMS", "backup.keys", "copy.keys", "data"], (etcd.version, reasons)
        keys = v2_keys.parse((made / "backup.keys").read_text()).values
        assert keys == {f"/key-{number}": str(number) for number in range(v2_writes)}, etcd.version
