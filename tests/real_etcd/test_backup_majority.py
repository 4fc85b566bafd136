"""Real members confirm a backup while clients write and compact, and outvote a wrong value."""

import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from requorum.hosts.procedures.backup.voters import HostVoters
from requorum.run.backup.majority import JudgedSnapshot, SavedSnapshot, save_agreed_snapshot
from tests.real_etcd.member_facts import facts_of
from tests.real_etcd.members import KEYS, FakeRemote, ctl, put, save
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, until
from tests.unit.builders import healthy


def back_up(members: Sequence[Member], path: Path, *, compacts: bool = False) -> JudgedSnapshot:
    """Back up these members of a cluster of three. With `compacts`, the snapshot's revision is gone at once."""
    surveyed = []
    remotes = {}
    for number, member in enumerate(members):
        facts = healthy(number)
        revision = int(member.client(30).call("kv/range", key="eA==")["header"]["revision"])
        status = replace(facts.api.status, revision=revision, version=member.etcd.version)
        own = facts_of(member)
        surveyed.append(replace(facts, machine=own.machine, conf=own.conf, api=replace(facts.api, status=status)))
        remotes[facts.name] = FakeRemote(member, facts.name)

    def save_first(names: Sequence[str]) -> SavedSnapshot:
        member = remotes[names[0]].member
        snapshot = save(member, path)
        if compacts:
            ctl(member, "compact", str(put(member, {b"later": b"x"})))
        return SavedSnapshot(names[0], snapshot)

    return save_agreed_snapshot(HostVoters(surveyed, remotes), list(remotes), save_first)


@contextmanager
def writing(member: Member) -> Iterator[None]:
    done = threading.Event()

    def write() -> None:
        while not done.wait(0.01):
            put(member, {b"busy": b"x"})

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        done.set()
        writer.join()


def test_a_backup_has_the_data_of_the_majority(etcds: list[Etcd], tmp_path: Path) -> None:
    path = tmp_path / "snapshot.db"
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 3) as cluster:
            first, second, third = cluster.members
            ctl(first, "compact", "--physical", str(put(first, KEYS | {b"payee": b"account-1"})))
            results = [back_up(cluster.members, path), back_up(cluster.members, path, compacts=True)]
            with writing(second):
                results.append(back_up(cluster.members, path))
                results.append(back_up(cluster.members, path, compacts=True))
                results.append(back_up([first, second], path, compacts=True))
            assert [(judged.doubt, judged.warnings) for judged in results] == [("", [])] * 5, etcd.version

            first.process.terminate()
            first.process.wait()
            database = first.data / "member/snap/db"
            database.write_bytes(database.read_bytes().replace(b"account-1", b"account-9"))
            first.start(cluster.members)
            until("the cluster", lambda: all(member.serves() for member in (first, second, third)))  # noqa: B023
            with writing(second):
                judged = back_up(cluster.members, path)
                assert (judged.saved.source, judged.doubt) == (healthy(1).name, ""), etcd.version
                assert judged.warnings[0].startswith(f"{healthy(0).name} has other data")
                assert b"account-9" not in path.read_bytes()
                assert "different data" in back_up([first, second], path).doubt
