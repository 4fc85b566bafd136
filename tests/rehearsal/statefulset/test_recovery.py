"""The replacement and the rebuild that every CI run rehearses."""

import json

import pytest

from lab.statefulset import faults
from lab.statefulset.past import backups_of
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.statefulset.user import User

pytestmark = [pytest.mark.rehearsal, pytest.mark.always]


def test_a_replacement_and_a_rebuild(deploy, tmp_path):
    """Both share one cluster, because its past cannot be kept for another test."""
    etcd = deploy(past=True)
    user = User(etcd, tmp_path)
    faults.remove_member(etcd, 2)
    etcd.wait_down(2)
    assert_explained(etcd, 2, "member-removed")
    assert "permanently removed" in user.run("check", exit=1)  # These words are from etcd's log.
    user.run("recover")
    user.assert_recovered()
    assert len(list(etcd.volume(2).glob("requorum-*/old/member/snap/db"))) == 2

    # Without logs, a backup dates the loss only if no leader was elected after it. A leader that stops would hand over.
    etcd.lead(0)
    user.inventory.write_text(f"{user.inventory.read_text()}backup:\n  to: {backups_of(etcd)}\n")
    user.run("backup", "--keep", "1")
    [manifest] = backups_of(etcd).glob("*/manifest.json")
    assert json.loads(manifest.read_text())["keys"] >= len(user.keys)
    user.assert_nothing_left()

    user.scale(1)  # The followers stop first.
    user.scale(0)  # The earlier rebuild has changed the IDs, so running members would bootstrap a new cluster.
    faults.empty_volume(etcd, 1, 2)
    user.run("recover")
    summary = user.done.summary
    assert summary["verdict"] == "lost"
    assert summary["loss"]["period"], "the backup dates the loss"
    assert summary["tasks"], "clients have to be restarted after the bump"
    user.assert_recovered()
