"""What the commands on files say must be true of a real etcd, and their advice must work without an inventory."""

import json
import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from requorum.cli import main
from requorum.etcd.storage.uncommitted import read_tail
from requorum.offline.salvage.inputs import open_inputs
from requorum.offline.salvage.inspection.member import inspect_input
from tests.real_etcd.members import ctl, put, save
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member

KEY = "/registry/secrets/shop/it's"
VALUE = b"k8s:enc:aescbc:v1:key:\0\xff\n"


def paste(line: str, member: Member) -> bytes:
    """Run a printed command, and return its output."""
    path = os.pathsep.join([str(member.etcd.folder), str(Path(sys.executable).parent), os.defpath])
    variables = {"PATH": path, "ENDPOINT": f"http://127.0.0.1:{member.client_port}"}
    return subprocess.run(["sh", "-c", line], env=variables, stdout=subprocess.PIPE, check=False, timeout=60).stdout


def test_a_deleted_secret_is_read_and_put_back(
    etcds: list[Etcd], tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    snapshot = tmp_path / "snapshot.db"
    with Cluster.of(etcds[-1], tmp_path / "cluster", 1) as cluster:
        [member] = cluster.members
        put(member, {KEY.encode(): VALUE})
        ctl(member, "del", KEY)
        save(member, snapshot)
        assert main(["history", str(snapshot), "--json"]) == 0
        output = capfd.readouterr().out
        [deletion] = json.loads(output[output.index("{\n") :])["deletions"]
        assert VALUE in paste(deletion["get_command"], member)

        assert main(["get", str(snapshot), KEY, "--rev", "2", "-w", "yaml"]) == 1
        command = capfd.readouterr().err.splitlines()[-1]
        read = 'ETCDCTL_API=3 etcdctl --endpoints="$ENDPOINT" get / --prefix --print-value-only'
        assert paste(command, member) == b"OK\n"
        assert paste(read, member) == VALUE + b"\n"
        put(member, {KEY.encode(): b"newer"})
        assert paste(command, member) == b""
        assert paste(read, member) == b"newer\n"


def test_a_login_is_not_a_change_of_users(etcds: list[Etcd], tmp_path: Path) -> None:
    changes = ["user add root:secret", "role add root", "user grant-role root root"]
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 1) as cluster, ExitStack() as files:
            [member] = cluster.members
            for line in (*changes, "auth enable", "--user=root:secret user list", "--user=root:secret get key"):
                ctl(member, *line.split())
            cluster.kill()
            [source] = files.enter_context(open_inputs([member.data]))
            [entries] = inspect_input(source, files).stretches
            kinds = dict(read_tail(entries, 0, entries.last, []).kinds)
        assert kinds["change of users or roles"] == len(changes)
        assert kinds["login"] >= 2
        assert kinds["read of authentication settings"] == 1
