"""The replacement and the rebuild that every CI run rehearses."""

from __future__ import annotations

import json

import pytest

from lab.statefulset import faults, writing
from tests.rehearsal.statefulset.user import User

pytestmark = [pytest.mark.rehearsal, pytest.mark.always]


def test_a_removed_member_is_replaced_while_a_client_writes(deploy, tmp_path):
    etcd = deploy()
    user = User(etcd, tmp_path)
    with writing(etcd) as load:
        faults.remove_member(etcd, 2)
        etcd.wait_down(2)
        assert "permanently removed" in user.run("check", exit=1)
        assert "REPAIRED 3 of 3" in user.run("recover")
    user.assert_recovered()
    assert load.acknowledged
    assert load.missing() == []
    assert len(list(etcd.volume(2).glob("requorum-*/old/member/snap/db"))) == 1
    # etcd itself has written the first WAL.
    assert "receive.sh" not in user.journals()[-1].read_text()
    assert "SAVED" in user.run("backup")
    [manifest] = tmp_path.glob("backups/*/manifest.json")
    assert json.loads(manifest.read_text())["keys"] >= len(user.keys)
    user.assert_nothing_left()


def test_two_emptied_volumes_are_rebuilt(deploy, tmp_path):
    etcd = deploy()
    user = User(etcd, tmp_path)
    faults.empty_volume(etcd, 1, 2)
    etcd.wait_down(1, 2)
    output = user.run("recover")
    assert "verdict lost" in output
    assert "Only 1 of 3 WALs" in output
    user.assert_recovered()
