"""Repairs of a StatefulSet that has quorum or only has to start, and causes that are outside etcd."""

import os
import re
import shlex
import subprocess
from contextlib import closing, suppress

import pytest

from lab.errors import LabError
from lab.statefulset import PASSWORD, faults
from tests.rehearsal.statefulset.user import User

pytestmark = pytest.mark.rehearsal

QUOTA = 16_000_000


def read_member_ids(etcd):
    return {member["name"]: member["ID"] for member in etcd.member_list(0)}


def test_a_stopped_majority_is_started_and_two_of_five_are_replaced_under_an_approved_plan(deploy, tmp_path):
    etcd = deploy(members=5)
    user = User(etcd, tmp_path)
    old_ids = read_member_ids(etcd)
    user.scale(0)
    faults.empty_volume(etcd, 0)
    faults.damage_database(etcd, 3)
    user.pytest("runbook", "--plan")
    [plan] = tmp_path.glob("reports/*/*/plan.json")
    user.pytest("runbook", "-n2", f"--confirm={user.name}", f"--plan-file={plan}")
    assert user.done.summary["verdict"] == "restartable"
    user.assert_recovered()
    new_ids = read_member_ids(etcd)
    assert {name for name in old_ids if new_ids[name] != old_ids[name]} == {"etcd-0", "etcd-3"}


def test_bitnamis_outdated_member_id_with_tls_and_a_password(deploy, tmp_path):
    etcd = deploy(flavour="bitnami-old", password=True, tls=True)
    user = User(etcd, tmp_path)
    with faults.crashed(etcd, 2) as [volume]:
        (volume / "data/member_id").write_text("1234abcd")
    etcd.wait_down(2)
    user.run("recover")
    user.assert_recovered()
    assert PASSWORD not in user.done.journal.read_text() + user.output
    user.run("check")
    assert {"certificate_dates", "recoverable"} <= user.done.passed_steps
    user.run("recover", "--preconditions")
    assert {"certificate_dates", "readiness"} <= user.done.passed_steps


def fill_quota(etcd, share):
    """Overwrite one key until its old revisions fill a share of the quota."""
    with closing(etcd.client(0)) as client:
        while (missing := share * QUOTA - client.database_bytes()) > 0:
            client.put(b"/big", os.urandom(2000 + int(missing) // 40))
            client.call("/maintenance/hash")  # This commits the backend, whose size is then current.


def assert_has_room(etcd):
    for member in etcd.members:
        with closing(etcd.client(member)) as client:
            assert client.database_bytes() < QUOTA / 2
            client.put(b"/big", b"small")


def test_room_is_made_before_and_after_the_quota_is_full(deploy, tmp_path):
    etcd = deploy(edit=lambda manifest: manifest.set_env(ETCD_QUOTA_BACKEND_BYTES=str(QUOTA)))
    user = User(etcd, tmp_path)

    # The history is compacted, so a defragmentation is enough.
    fill_quota(etcd, 0.82)
    with closing(etcd.client(0)) as client:
        revision = client.call("/maintenance/status")["header"]["revision"]
        client.call("/kv/compaction", revision=revision, physical=True)
        for _ in range(3):  # Later commits release the pages.
            client.put(b"/big", b"small")
            client.call("/maintenance/hash")
    user.run("check")
    assert "quota-nearly-full" in user.done.problems
    user.run("recover", "--defragment")
    assert_has_room(etcd)

    # Old revisions take the space, and the operator pastes the printed commands.
    fill_quota(etcd, 0.84)
    user.run("plan")
    for command in re.findall(r"(?m)^ +(kubectl .* etcdctl .*)$", user.output):
        subprocess.run(shlex.split(command), env=etcd.namespace.environment, check=True)
    user.run("recover", "--defragment")
    assert_has_room(etcd)

    # etcd has raised its alarm.
    with closing(etcd.client(0)) as client, suppress(LabError):
        for _ in range(400):
            client.put(b"/big", os.urandom(100_000))
    user.run("recover")
    assert {"free_space", "disarm_alarm"} <= user.done.passed_steps
    assert_has_room(etcd)
    user.assert_recovered()


def test_a_failed_pull_and_then_a_deleted_service_are_refused(deploy, tmp_path):
    etcd = deploy()
    user = User(etcd, tmp_path)
    etcd.stop(2)
    user.assert_refused("image-pull-failed")
    etcd.namespace.admin("delete", "service", "etcd")
    etcd.start(2)
    user.assert_refused("dns-failed")
