"""A restored member is compared with the snapshot by its hash, and by a digest of its keys if that differs."""

import json
from types import SimpleNamespace

import pytest

from requorum.statefulset import restoring
from requorum.statefulset.access.etcdctl import Etcdctl, EtcdctlError
from requorum.statefulset.facts.marker import Restored
from tests.unit.statefulset.builders import PLAIN, pod

RESTORED = Restored("c", revision=7, key_count=1, hashes=(11,), keys_digest="same", size=1, bump=0)


@pytest.fixture
def compare(shell, fake_program, monkeypatch):
    """Return a function that gives the problem codes for a member. Without a hash, its `hashkv` fails."""
    etcdctl = Etcdctl(shell.kubectl, pod(0), PLAIN.settings("etcd-0"), None)
    session = SimpleNamespace(etcdctl=lambda *_: etcdctl, fetch_snapshot=lambda *_: None)
    run = SimpleNamespace(session=session, survey=SimpleNamespace(workload=PLAIN))
    monkeypatch.setattr(restoring, "read_restored", lambda _: RESTORED)
    monkeypatch.setattr(restoring, "note", lambda _: None)

    def compare_with(cluster_id=12, revision=7, keys_hash=11, digest="other"):
        answer = json.dumps([{"HashKV": {"header": {"cluster_id": cluster_id}, "hash": keys_hash}}])
        fake_program("etcdctl", f"echo '{answer}'" if keys_hash else "exit 1")
        monkeypatch.setattr(Etcdctl, "status", lambda _: SimpleNamespace(cluster_id=cluster_id, revision=revision))
        monkeypatch.setattr(restoring, "digest_keys", lambda *_: digest)
        return [problem.code for problem in restoring.compare_with_snapshot(run, "etcd-0")]

    return compare_with


@pytest.mark.parametrize("member", [{}, {"keys_hash": 99, "digest": "same"}])
def test_the_same_keys_pass(compare, member):
    assert compare(**member) == []


@pytest.mark.parametrize("member", [{"keys_hash": 99}, {"cluster_id": 13}, {"keys_hash": None, "revision": 1}])
def test_other_data_fails(compare, member):
    assert compare(**member) == ["member-differs-from-snapshot"]


def test_a_missing_answer_is_no_verdict(compare):
    with pytest.raises(EtcdctlError):
        compare(keys_hash=None)
