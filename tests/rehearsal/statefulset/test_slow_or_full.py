"""A slow member and a filling quota are noticed in a StatefulSet, however its metrics can be read."""

import json
import re
import shlex
import subprocess

import pytest

from lab import slowness, workloads
from lab.statefulset.namespace import RULES
from tests.rehearsal.statefulset.user import User

pytestmark = pytest.mark.rehearsal

WITHOUT_PROXY = [rule for rule in RULES if rule["resources"] != ["pods/proxy"]]


def allow(etcd, rules):
    etcd.namespace.admin("patch", "role", "recovery", "--type=merge", "-p", json.dumps({"rules": rules}))


@pytest.mark.parametrize(
    ("flavour", "figure"),
    [("plain", "etcd logged"), ("bitnami-new", "took over 512 ms")],
)
def test_one_slow_member_of_three_is_named(deploy, tmp_path, flavour, figure):
    etcd = deploy(flavour=flavour)
    user = User(etcd, tmp_path)
    volume = f"{workloads.VOLUMES}/{etcd.volume(1).name}"
    etcd.stop(1)
    slowness.move_to_shared_storage(etcd.lab, "cp-0", volume)
    try:
        etcd.start(1)
        etcd.wait_whole()
        allow(etcd, WITHOUT_PROXY)
        user.run("check")
        uid = etcd.pod(1)["metadata"]["uid"]
        with slowness.stalling(etcd.lab, ["cp-0"], 2):
            checked = user.run("check", exit=1)
            assert set(re.findall(r"\[disk-slow\] (etcd-\d)", checked)) == {"etcd-1"}
            assert figure in checked
            allow(etcd, RULES)
            refused = user.run("recover", exit=6)
            assert set(re.findall(r"\[disk-slow\] (etcd-\d)", refused)) == {"etcd-1"}
            assert "took over 512 ms" in refused
        assert etcd.pod(1)["metadata"]["uid"] == uid
        user.run("check")
    finally:  # Other tests share this node.
        slowness.release_shared_storage(etcd.lab, "cp-0", volume)


def test_the_printed_commands_make_room(deploy, tmp_path):
    def limit(manifest):
        manifest.set_env(ETCD_QUOTA_BACKEND_BYTES=str(32 << 20))

    etcd = deploy(edit=limit)
    user = User(etcd, tmp_path)
    for _ in range(27):
        etcd.fill(keys=0, megabytes=1, prefix="/bulk/")
    assert "Warning: " in user.run("check")
    assert re.search(r"would free about 2\d MB", user.run("plan"))
    commands = re.findall(r"(?m)^ +(kubectl .* etcdctl .*)$", user.output)
    assert len(commands) == 4
    for command in commands:
        subprocess.run(shlex.split(command), env=etcd.namespace.environment, check=True)
    assert "Warning: " not in user.run("check")
    user.assert_recovered()
