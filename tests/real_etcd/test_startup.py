"""Requorum calls a member's data intact exactly if a real etcd starts on it."""

import subprocess
from dataclasses import replace
from pathlib import Path

from tests.real_etcd.starts import is_able_to_start
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, b64
from tests.real_etcd.tail_host import LocalHost, facts_of, read

_PURGE = "rm ${wals[0]}"
_FLIP = "sed -i s/members/mimbers/"
DAMAGE = {
    "purged": _PURGE,
    "no snapshots, whole WAL": "rm snap/*.snap",
    "no snapshots": f"{_PURGE} snap/*.snap",
    "empty snapshots": f"{_PURGE}; truncate -s 0 snap/*.snap",
    "corrupt snapshots": f"{_PURGE}; {_FLIP} snap/*.snap",
    "newest snapshot corrupt": f"{_PURGE}; {_FLIP} ${{snaps[-1]}}",
    "only a snapshot before the WAL": f"{_PURGE} ${{snaps[@]:1}}",
    "old database": f"{_PURGE}; cp ../../old.db snap/db",
    "old database, no snapshots, whole WAL": "rm snap/*.snap; cp ../../old.db snap/db",
    "old segment missing": "rm ${wals[1]}",
    "old segment empty": "rm ${wals[1]}; touch ${wals[1]}",
    "newest segment missing": "rm ${wals[-1]}",
}


def fill(member: Member) -> None:
    """Write four segments, with snapshots in each. The large values are only compared, so the database stays small."""
    client = member.client(60)
    large = {"key": b64(b"k"), "target": "VALUE", "value": b64(b"x" * 1_400_000)}
    put = {"request_put": {"key": b64(b"k"), "value": b64(b"v")}}
    client.call("maintenance/defragment")  # this commits the database
    member.copy_database(member.folder / "old.db")
    while len(list(member.data.glob("member/wal/*.wal"))) < 4:
        client.call("kv/txn", compare=[large], failure=[put])
    for _ in range(50):
        client.call("kv/txn", success=[put])
    member.process.terminate()
    member.process.wait(60)


def test_the_prediction_matches_etcd(etcds: list[Etcd], tmp_path: Path) -> None:
    wrong = []
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 1, "--snapshot-count=20", "--max-snapshots=0") as cluster:
            fill(cluster.members[0])
            member = replace(cluster.members[0], directory="copy")
            host = facts_of(member.data)
            host = replace(host, machine=replace(host.machine, etcd_version=etcd.version))
            for name, script in DAMAGE.items():
                copy = "rm -rf copy; cp -a m0 copy; cd copy/member; wals=(wal/*.wal) snaps=(snap/*.snap)"
                subprocess.run(["bash", "-ec", f"{copy}; {script}"], cwd=cluster.folder, check=True)
                data, starts = read(LocalHost(etcd), host), is_able_to_start(member)
                print(etcd.version, name, "starts" if starts else "fails", data.error or data.crash)
                # etcd also starts on a database that is ahead of its WAL, and then drops new writes.
                if data.is_damaged == (starts and name != "newest segment missing"):
                    wrong.append((etcd.version, name))
    assert wrong == []
