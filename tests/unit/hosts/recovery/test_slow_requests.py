"""A step asks once more, with a longer timeout, if a member on a slow disk does not answer in time."""

import os

import pytest

from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from requorum.hosts.recovery.run import Run
from requorum.remote import Remote, RemoteError, Result
from tests.unit.builders import healthy, inventory, name, survey

TOO_SLOW = "Error: context deadline exceeded"
STOPPED = "latest balancer error: connection refused\nError: context deadline exceeded"
MEMBERS = '{"header":{"cluster_id":1,"member_id":1},"members":[{"ID":1,"name":"a","peerURLs":["http://a:2380"]}]}'


def list_members(folder, monkeypatch, mode, error):
    def answer(remote, script, **_):
        return Result(script, 0, MEMBERS, "", 0) if remote.etcd_seconds > 5 else Result(script, 1, "", error, 0)

    monkeypatch.setattr(Remote, "run", answer)
    run = Run(mode, inventory(), folder, "run", "ada@desk", os.getpid(), (), survey(*map(healthy, range(3))))
    return EtcdMember(run, name(0)).member_names()


def test_a_recovery_waits_longer(tmp_path, monkeypatch):
    assert list_members(tmp_path, monkeypatch, "recovery", TOO_SLOW) == ["a"]


@pytest.mark.parametrize(("mode", "error"), [("checks", TOO_SLOW), ("recovery", STOPPED)])
def test_neither_a_check_nor_a_stopped_member_gets_more_time(tmp_path, monkeypatch, mode, error):
    with pytest.raises(RemoteError, match="deadline exceeded"):
        list_members(tmp_path, monkeypatch, mode, error)
