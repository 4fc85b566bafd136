"""The WAL of a cluster with authentication contains refused writes. The prediction must agree with real etcd."""

import shutil
from pathlib import Path

import pytest

from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.expected_state import parse_keys
from tests.real_etcd import tail_host
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, until
from tests.real_etcd.tail_host import PREDICTED, CommandResult, LocalHost, facts_of, kept, read
from tests.real_etcd.tail_images import commit_below
from tests.real_etcd.users import APP, NOBODY, ROOT, Etcdctl


def write_with_refusals(ctl: Etcdctl) -> None:
    assert ctl.each(APP, "put a1 v", "put b1 v", "put c v", "put c1 v", "put r1 v") == [True] * 3 + [False] * 2
    assert ctl.each(APP, "put b2 v --prev-kv", "put a2 v --prev-kv", "del a2 b1", "del a d") == [
        False,
        True,
        True,
        False,
    ]
    assert ctl.each(NOBODY, "put a3 v", "del a1") + ctl.each(APP, "role grant-permission app write z") == [False] * 3
    assert ctl(APP, "txn", stdin='version("r1") = "0"\n\nput a4 v\n\nput a5 v\n\n')
    assert not ctl(APP, "txn", stdin="\nput a6 v\n\nput z v\n\n")
    assert not ctl(APP, "txn", stdin='version("z") = "0"\n\nput a7 v\n\n\n')
    lease = ctl(ROOT, "lease", "grant", "9000").split()[1]
    assert ctl(ROOT, "put", "leased", "v", f"--lease={lease}")
    ctl.each(APP, f"put a8 v --lease={lease}", f"lease revoke {lease}")  # etcd 3.2 permits both
    assert all(ctl.each(ROOT, "role grant-permission app write z", "role revoke-permission app c"))
    assert ctl.each(ROOT, "role add app", "user delete nobody") == [False, False]
    assert ctl.each(APP, "put z v", "del c") == [True, False]
    assert ctl(ROOT, "user", "revoke-role", "app", "app")
    assert not ctl(APP, "del", "z")


def copy_at(member: Member, revision: int, to: Path) -> bytes:
    """Copy the database once it has this revision, and return its content."""

    def has_revision() -> bool:
        member.copy_database(to)
        return read_image(to.read_bytes()).revision == revision

    until("the database to be committed", has_revision)
    return to.read_bytes()


@pytest.mark.parametrize("is_enabled_in_wal", [False, True])
def test_refused_writes_are_predicted(etcds: list[Etcd], tmp_path: Path, monkeypatch, is_enabled_in_wal: bool) -> None:
    """The sandbox is queried once with the password, and once without, when it needs a certificate."""

    class HostWithLogin(LocalHost):
        login = ""

        def run(self, script: str, **options: object) -> CommandResult:  # type: ignore[override]
            return super().run(f"etcd_login='{self.login}'\n{script}", **options)  # type: ignore[arg-type]

    monkeypatch.setattr(tail_host, "LocalHost", HostWithLogin)
    for etcd in etcds:
        data, old = tmp_path / etcd.version / "data", tmp_path / f"{etcd.version}.db"
        with Cluster.of(etcd, data.with_name("cluster"), 1) as cluster:
            [member] = cluster.members
            ctl = Etcdctl(member)
            assert ctl(NOBODY, "put", "before", "v")
            before_users = copy_at(member, 2, old)
            assert ctl(NOBODY, "user", "add", ROOT)
            grants = ("readwrite a b", "write b c", "write c", "read r s")
            setup = [f"user add {APP}", "role add app", *(f"role grant-permission app {one}" for one in grants)]
            setup += ["user grant-role app app", "role add root", "user grant-role root root", "auth enable"]
            assert all(ctl.each(NOBODY, *setup) + ctl.each(ROOT, "put first v"))
            copy_at(member, 3, old)
            write_with_refusals(ctl)
            revision, keys = parse_keys(ctl(ROOT, "get", "", "--prefix", "-w", "json"))
            cluster.kill()
            shutil.copytree(member.data, data, ignore=shutil.ignore_patterns("*.tmp"))
        shutil.copy(old, data / "member/snap/db")
        found = read(LocalHost(etcd), facts_of(data))
        assert found.db
        assert found.db.auth
        users = found.db.auth.users
        assert users["root"].has_password(b"a pass:word")
        assert not users["root"].has_password(b"other")
        assert (found.db.auth.is_root("root"), found.db.auth.is_root("app")) == (True, False)
        assert "$2" not in repr(found.db) + repr(users)
        if is_enabled_in_wal:
            (data / "member/snap/db").write_bytes(before_users)
            found = read(LocalHost(etcd), facts_of(data))
        commit_below(data, (found.consistent_index or 0) + 1)

        for name, login in (("password", ROOT), ("certificate", NOBODY)):
            HostWithLogin.login = login
            outcome = kept(etcd, shutil.copytree(data, data.with_name(name)))
            assert outcome.word == PREDICTED, f"{etcd.version}, {name}: {outcome.description}"
            assert outcome.prediction
            assert (outcome.prediction.revision, outcome.prediction.keys) == (revision, keys), etcd.version
