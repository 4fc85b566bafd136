"""A client that had logged in gets an answer at once after a restore or a forced start, so that it logs in again."""

import json
import subprocess
import sys
from http.client import HTTPConnection
from pathlib import Path

import pytest

from requorum.etcd.bump import MARGIN, OLD_TOKENS
from requorum.etcd.versions import capabilities
from requorum.hosts.facts.restore import STAGING_PREFIX
from requorum.hosts.procedures.bump.changes import Force
from requorum.hosts.procedures.restore.changes import StageRestore
from tests.real_etcd.bumped_copies import stop_and_stage
from tests.real_etcd.members import filled
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, b64, until
from tests.real_etcd.users import NOBODY, ROOT, Etcdctl
from tests.unit.local_shell import LocalShell

LATER_TOKEN = "abcdefghijklmnop.900000000"
"""A simple token ends with the Raft index of its login."""


def assert_rejects_token(member: Member) -> None:
    """etcd 3.2's gateway ignores the header, and asks for a user instead."""
    connection = HTTPConnection("127.0.0.1", member.client_port, timeout=10)
    body = json.dumps({"key": b64(b"key")})
    connection.request("POST", f"{member.etcd.api}/kv/range", body, {"Authorization": LATER_TOKEN})
    answer = connection.getresponse().read().decode()
    connection.close()
    assert "invalid auth token" in answer or member.etcd.version.startswith("3.2"), answer


def run_requorum(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, "-m", "requorum", *arguments], capture_output=True, text=True, check=False)


def assert_intact_and_restartable(member: Member, login: str, key: str) -> None:
    run = Etcdctl(member)
    assert run(login, "put", "later", "x")
    member.kill()
    inspected = run_requorum("inspect", member.data)
    assert inspected.returncode == 0, inspected.stdout + inspected.stderr
    member.start([member])
    until("the restarted member", lambda: bool(run(login, "get", key) and run(login, "get", "later")))


@pytest.mark.always
def test_after_a_restore(etcds: list[Etcd], tmp_path: Path) -> None:
    for etcd in etcds:
        folder = tmp_path / etcd.version
        snapshot = filled(etcd, folder, auth=True)
        member = Member(etcd, folder, "m0", directory=f"data/{STAGING_PREFIX}r1.staged")
        member.data.parent.mkdir()
        staging = str(member.data).removesuffix(".staged")
        cluster = f"{member.name}={member.peer}"
        stage = StageRestore(
            "a", snapshot.local_path, staging, "m0", (member.peer,), cluster, "new", etcd.version, first_index=MARGIN
        )
        shell = LocalShell(etcd.folder, alone=True)
        assert (stage.do(shell), stage.do(shell)) == (True, False)
        try:
            member.start([member])
            until("the member", lambda member=member: bool(Etcdctl(member)("root:secret", "get", "k/0001")))
            assert_rejects_token(member)
            assert_intact_and_restartable(member, "root:secret", "k/0001")
        finally:
            member.kill()


@pytest.mark.parametrize("is_forced_on_copy", [True, False])
def test_after_a_bump(etcds: list[Etcd], tmp_path: Path, is_forced_on_copy: bool) -> None:
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 3 if is_forced_on_copy else 1) as cluster:
            member = cluster.members[0]
            run = Etcdctl(member)
            assert run(NOBODY, "user", "add", ROOT)
            assert all(run.each(NOBODY, "role add root", "user grant-role root root", "auth enable"))
            # The later entries save the commit index of the write.
            assert all(run.each(ROOT, "put old x", "lease grant 3600", "lease grant 3600"))
            force = None
            if is_forced_on_copy:
                cluster.kill()
                force = Force(str(member.data / "member/snap/db"), True, True, False)

            member.directory = stop_and_stage(member, force).name
            member.start([member])
            until("the member, alone and without the flag", lambda run=run: bool(run(ROOT, "get", "old")))
            assert_rejects_token(member)
            assert_intact_and_restartable(member, ROOT, "old")

            if not capabilities(etcd.version).loads_received_auth:
                continue  # Such a new member accepts no login until a recovery has restarted it.
            cluster.members.append(joiner := Member(etcd, cluster.folder, "joiner"))
            assert run(ROOT, "member", "add", "joiner", f"--peer-urls={joiner.peer}")
            joiner.start([member, joiner], state="existing")
            until("the new member", lambda joiner=joiner: bool(Etcdctl(joiner)(ROOT, "get", "later")))
            assert_rejects_token(joiner)


def test_a_value_from_before_the_jump_is_still_compared(etcds: list[Etcd], tmp_path: Path) -> None:
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 3) as cluster:
            member = cluster.members[0]
            run = Etcdctl(member)
            assert run(NOBODY, "user", "add", ROOT)
            assert all(run.each(NOBODY, "role add root", "user grant-role root root", "auth enable"))
            assert all(run.each(ROOT, "put old TRUE-VALUE", "put other x", "lease grant 3600", "lease grant 3600"))
            cluster.kill()
            member.directory = stop_and_stage(
                member, Force(str(member.data / "member/snap/db"), True, True, False)
            ).name
            member.start([member])
            until("the member", lambda run=run: bool(run(ROOT, "put", "later", "x")))
            member.kill()

            output = tmp_path / f"{etcd.version}.db"
            salvage = ["salvage", member.data, "--etcd", etcd.folder / "etcd", "-o"]
            intact = run_requorum(*salvage, output)
            assert intact.returncode == 0, intact.stdout + intact.stderr
            assert OLD_TOKENS in " ".join(intact.stdout.split())
            assert OLD_TOKENS in " ".join(run_requorum("inspect", output).stdout.split())

            database = member.data / "member/snap/db"
            database.write_bytes(database.read_bytes().replace(b"TRUE-VALUE", b"FAKE-VALUE"))
            inspected = run_requorum("inspect", member.data)
            assert (inspected.returncode, "other writes than the WAL" in inspected.stdout) == (1, True), (
                inspected.stdout
            )
            damaged = run_requorum(*salvage, output.with_suffix(".second"))
            assert damaged.returncode == 6, damaged.stdout + damaged.stderr
