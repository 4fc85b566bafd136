"""The start of a copy on real etcd: only a failure that is about the data counts against it."""

import shutil
from dataclasses import replace

from requorum.etcd.storage.data_dir import DataDir, Trial
from requorum.hosts.procedures.start.trial import start_copies
from requorum.hosts.survey.surveyor import Surveyor
from tests.real_etcd.tail_cluster import Cluster, Etcd, b64
from tests.real_etcd.tail_host import LocalHost, facts_of
from tests.unit import builders


def trial_of(etcd, data, version, written_by=None):
    facts, db = facts_of(data), replace(builders.data(0).db, cluster_version=written_by or version)
    facts = replace(facts, data=DataDir(None, db, ""), machine=replace(facts.machine, etcd_version=version))
    surveyor = Surveyor({facts.name: LocalHost(etcd)}, f"{data}.backup/new")
    trial = start_copies(surveyor, [facts])[facts.name].data.trial
    assert not data.with_suffix(".backup").exists()
    return trial


def wrapped(etcd, folder, action):
    """Return a fake etcd that reports the real one's version, and otherwise runs `action`."""
    folder.mkdir()
    real = shutil.which("etcd", path=etcd.path)
    (folder / "etcd").write_text(f'#!/bin/sh\n[ "$1" != --version ] || exec {real} --version\n{action}\n')
    (folder / "etcd").chmod(0o755)
    (folder / "etcdctl").symlink_to(shutil.which("etcdctl", path=etcd.path))
    return Etcd(folder)


def test_copy_is_blamed_only_if_the_data_is_at_fault(etcds, tmp_path):
    for etcd in etcds:
        folder = tmp_path / etcd.version
        with Cluster.of(etcd, folder / "cluster", 2) as cluster:
            member = cluster.members[0]
            member.client(30).call("kv/put", key=b64(b"key"))
            cluster.kill()
            data = shutil.copytree(member.data, folder / "data")
        for file in (data / "member/snap/db", *data.glob("member/wal/*.wal")):  # as if moved to another disk
            file.symlink_to(file.rename(folder / file.name))
        before = (folder / "db").read_bytes()
        assert trial_of(etcd, data, etcd.version) == Trial(has_started=True)
        assert (folder / "db").read_bytes() == before
        assert "must be tested with etcd 9.9.9" in trial_of(etcd, data, "9.9.9").obstacle
        killed = wrapped(etcd, folder / "killed", "kill -9 $$")
        assert "without blaming the data" in trial_of(killed, data, etcd.version).obstacle
        broken = wrapped(etcd, folder / "broken", "echo 'panic: always'; exit 2")
        assert "empty directory" in trial_of(broken, data, etcd.version).obstacle
        with (data / "member/snap/db").open("r+b") as db:
            db.write(bytes(8192))
        assert trial_of(etcd, data, etcd.version).crash, etcd.version
        assert "the data of etcd 3.1" in trial_of(etcd, data, etcd.version, written_by="3.1.0").obstacle
