"""Generate real WALs by killing clusters under a seeded load. Keep each member's data and an earlier database copy."""

import random
import shutil
from dataclasses import dataclass
from pathlib import Path

from tests.real_etcd.tail_cluster import BUSY, Cluster, Etcd, Member, b64, until
from tests.real_etcd.tail_load import Load

LOADS = ("plain", "mixed", "members", "several segments", "received snapshot")


@dataclass(frozen=True)
class KilledMember:
    """The data of a killed member, and an earlier copy of its database."""

    load: str
    data: Path
    earlier: Path


def logs(etcd: Etcd, load: str, seed: str, folder: Path) -> list[KilledMember]:
    """Run a cluster under load, kill it, and return the data of its members."""
    rng = random.Random(f"{seed}-{load}-{etcd.version}")
    count = 1 if load == "several segments" else 3
    extra = ["--snapshot-count", str(rng.choice((40, 200, 10_000)))]
    if load == "received snapshot":
        extra = ["--snapshot-count", "100"]
        if etcd.keeps_few_entries:
            prefix = "experimental-" if etcd.version.startswith("3.5.") else ""
            extra += [f"--{prefix}snapshot-catchup-entries", "10"]
    made = []
    with Cluster.of(etcd, folder / "cluster", count, *extra) as cluster:
        with Load(cluster, seed, 6, plain=load == "plain") as writing:
            writing.run(rng.uniform(0.2, 0.8))
            if load == "several segments":
                _many_bytes(cluster.members[0], rng)
            elif load == "members":
                _change_members(cluster, rng)
            elif load == "received snapshot":
                _fall_behind(cluster, writing, entries=300 if etcd.keeps_few_entries else 5300)
            earlier = []
            for member in cluster.members:
                earlier.append(folder / f"{member.name}.db")
                member.copy_database(earlier[-1])
            writing.run(rng.uniform(0.1, 0.6))
            cluster.kill()
        for member, database in zip(cluster.members, earlier, strict=True):
            kept_data = folder / member.name
            shutil.copytree(member.data, kept_data)
            made.append(KilledMember(load, kept_data, database))
    return made


def _many_bytes(member: Member, rng: random.Random) -> None:
    client = member.client(30)
    for number in range(rng.randrange(66, 70)):
        client.call("kv/put", key=b64(b"/large/%d" % (number % 4)), value=b64(rng.randbytes(1_000_000)))


def _change_members(cluster: Cluster, rng: random.Random) -> None:
    """Update members, and add and remove learners that never start, while other clients write."""
    client = cluster.members[0].client()
    for number in range(rng.randrange(2, 6)):
        url = f"http://127.0.0.1:{1000 + number}"
        try:
            if cluster.etcd.has_learners:
                added = client.call("cluster/member/add", peerURLs=[url], isLearner=True)["member"]["ID"]
                client.call("cluster/member/remove", ID=added)
            own = client.call("cluster/member/list")["members"]
            one = rng.choice([m for m in own if m.get("name")])
            client.call("cluster/member/update", ID=one["ID"], peerURLs=[*one["peerURLs"][:1], url])
        except BUSY:
            continue


def _fall_behind(cluster: Cluster, writing: Load, *, entries: int) -> None:
    """Keep one member down until the entries it needs are compacted, so that it receives a snapshot."""
    away = cluster.members[-1]
    away.kill()
    before = writing.calls
    until(f"{entries} writes", lambda: writing.calls > before + entries, 300)
    away.start(cluster.members, *cluster.extra)
    until("the member that was away", away.serves, 60)
