"""Real etcd serves a bumped copy of its data under the old IDs, and passes the bump on to a new member."""

from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path, PurePosixPath
from types import SimpleNamespace

import pytest

from requorum.audit.journal.file import Journal
from requorum.etcd.bump import DatabaseBump
from requorum.etcd.storage.expected_state import parse_keys
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.bump import parse_forced_copy
from requorum.hosts.operations.backup import BackupPaths
from requorum.hosts.procedures.bump import changes as bump
from requorum.hosts.recovery import survivor_comparison as survivor
from requorum.hosts.survey.authentication import LoginCheck
from requorum.hosts.survey.comparisons.hashes import DatabaseFile, has_hashes_of_copy
from requorum.hosts.survey.comparisons.keys import KeyComparison, SavedKeys
from requorum.inventory import EtcdAuth
from requorum.offline.backups.key_store import SnapshotStore
from requorum.run.change import ChangeFailedError
from requorum.run.verdict import Verdict
from tests.real_etcd import tail_host
from tests.real_etcd.bumped_copies import FakeHost, copy_revision, stop_and_stage
from tests.real_etcd.member_facts import facts_of
from tests.real_etcd.members import BUMP, KEYS, ctl, everything, put
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, until
from tests.real_etcd.users import NOBODY, ROOT, Etcdctl
from tests.unit.builders import inventory


def join(cluster: Cluster, member: Member) -> Member:
    cluster.members.append(joiner := Member(member.etcd, cluster.folder, "joiner"))
    member.client(30).call("cluster/member/add", peerURLs=[joiner.peer])
    joiner.start([member, joiner], state="existing")
    until("the new member", joiner.serves)
    return joiner


@pytest.mark.parametrize("was_compacted", [False, True])
def test_only_the_revision_changes(etcds: list[Etcd], tmp_path: Path, was_compacted: bool) -> None:
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 1) as cluster:
            [member] = cluster.members
            member.client(30).call("lease/grant", TTL="3600", ID="7")
            leased = put(member, {b"leased": b"x"}, lease="7")
            if was_compacted:
                ctl(member, "compact", "--physical", str(leased))
            put(member, KEYS | {b"gone": b"x"})
            ctl(member, "del", "gone")
            before = everything(member)
            revision = int(before["header"]["revision"]) + BUMP

            member.directory = stop_and_stage(member).name
            member.start([member])
            until("the bumped member", member.serves)
            after = everything(member)
            assert after["kvs"] == before["kvs"]
            assert after["header"] | {"raft_term": 0} == before["header"] | {"raft_term": 0, "revision": str(revision)}
            with pytest.raises(ValueError, match="compacted"):
                everything(member, revision - 1)

            joiner = join(cluster, member)
            ctl(joiner, "lease", "revoke", "7")
            ctl(joiner, "compact", "--physical", str(revision + 1))
            assert put(joiner, {b"later": b"x"}) == revision + 2
            assert everything(member)["kvs"] == everything(joiner)["kvs"]
            assert member.hash_at(revision + 2) == joiner.hash_at(revision + 2)


@pytest.mark.parametrize("is_behind", [True, False])
def test_copy_is_forced_too(etcds: list[Etcd], tmp_path: Path, is_behind: bool) -> None:
    """If the database is behind the WAL, those writes keep their revisions, and explain the differences from the backup."""
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 2 if is_behind else 3) as cluster:
            member, backup, report = cluster.members[0], cluster.folder / "db", cluster.folder / "report"
            ctl(member, "compact", "--physical", str(put(member, {b"kept": b"x"})))
            base = put(member, {b"gone": b"x", b"changed": b"x"})
            until("the flush", lambda m=member, to=backup, at=base: copy_revision(m, to) == at)
            if is_behind:
                ctl(member, "del", "gone")
                put(member, {b"changed": b"y", b"new": b"y"})
            before = everything(member)
            for lease in "12":  # Later entries save the commit index of the writes.
                member.client(30).call("lease/grant", TTL="3600", ID=lease)
            cluster.kill()
            (member.data / "member/snap/db").write_bytes(backup.read_bytes())

            force = bump.Force(str(backup), False, is_behind, etcd.supports_hash)
            member.directory = stop_and_stage(member, force).name
            member.start([member])
            until("the member, alone and without the flag", member.serves)
            after, revision = everything(member), int(before["header"]["revision"]) + BUMP
            assert after["kvs"] == before["kvs"]
            assert after["header"] | {"raft_term": 0} == before["header"] | {"raft_term": 0, "revision": str(revision)}

            copy, host = parse_forced_copy(report.read_text()), FakeHost(member)
            store = SnapshotStore(backup.read_bytes())
            assert (copy.bumped, copy.written) == (revision, {b"gone", b"changed", b"new"} if is_behind else set())
            comparison = KeyComparison(host, SavedKeys(store), "backup", copy)
            assert comparison.describe(revision) == ([], None)
            if is_behind:
                unexplained = replace(comparison, copy=replace(copy, written=frozenset({b"changed"})))
                assert unexplained.describe(revision)[0] == ["gone: missing", "new: not in the backup"]
                file = DatabaseFile(host, facts_of(member), str(backup), store.db, str(cluster.folder / "scratch"))
                assert has_hashes_of_copy(host, file.facts, file, copy) == etcd.supports_hash
                for wrong in (replace(copy, hash=copy.base_hash), replace(copy, base_hash=copy.hash)):
                    assert not has_hashes_of_copy(host, file.facts, file, wrong)
            else:  # One start has both removed the members and saved the Raft snapshot.
                joiner = join(cluster, member)
                assert put(joiner, {b"later": b"x"}) == revision + 1
                assert len(joiner.client(30).call("cluster/member/list")["members"]) == 2


@pytest.mark.always
def test_report_of_a_discarded_copy_causes_no_differences(etcds: list[Etcd], tmp_path: Path, monkeypatch) -> None:
    """After a later bump, the survivor's revision is above the one in that report, although it does not run on that copy."""
    with Cluster.of(etcds[-1], tmp_path, 1) as cluster:
        [member], backup, report = cluster.members, tmp_path / "etcd-data-r1/member/snap/db", tmp_path / "report"
        backup.parent.mkdir(parents=True)
        base = put(member, {b"old": b"x"})
        until("the flush", lambda: copy_revision(member, backup) == base)
        stop_and_stage(member, bump.Force(str(backup), False, False, False))
        assert parse_forced_copy(report.read_text())

        member.start([member])
        until("the old data", member.serves)
        revision = put(member, {b"between the copies": b"x"}) + BUMP
        member.directory = stop_and_stage(member).name
        member.start([member])
        until("the bumped member", member.serves)

        facts = facts_of(member)
        resumed = SimpleNamespace(
            survivor=SimpleNamespace(name=facts.name, surveyed=facts, status=SimpleNamespace(revision=revision)),
            run=SimpleNamespace(
                inventory=inventory(),
                remotes={facts.name: FakeHost(member)},
                journal=Journal(tmp_path / "journal.jsonl"),
            ),
            backup=BackupPaths(PurePosixPath(tmp_path), "r1", None),
            diagnosis=HostDiagnosis(Verdict.UNFINISHED, ()),
            marker=SimpleNamespace(database_bump=DatabaseBump(0, 0, BUMP)),
        )
        monkeypatch.setattr(survivor, "forced_copy_path", lambda _: str(report))
        monkeypatch.setattr(survivor, "fetched_store", lambda _, path: nullcontext(SnapshotStore(backup.read_bytes())))
        problems, note = survivor.compare_with_backup(resumed)
        assert problems == []
        assert f"revision {base} has been compacted" in note


def test_authentication_that_only_the_wal_enables(etcds: list[Etcd], tmp_path: Path) -> None:
    """The login check must notice it, and the sandbox must get a certificate for root."""
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 1) as cluster:
            [member], backup = cluster.members, cluster.folder / "db"
            base, run = put(member, {b"old": b"x"}), Etcdctl(member)
            until("the flush", lambda m=member, to=backup, at=base: copy_revision(m, to) == at)
            assert run(NOBODY, "user", "add", ROOT)
            assert all(run.each(NOBODY, "role add root", "user grant-role root root", "auth enable"))
            assert all(run.each(ROOT, "put new x", "lease grant 3600", "lease grant 3600"))
            cluster.kill()
            (member.data / "member/snap/db").write_bytes(backup.read_bytes())
            assert check_login(member, None) == (True, ["auth-enabled"])
            assert check_login(member, EtcdAuth(password_env="PASSWORD")) == (True, [])
            assert check_login(member, EtcdAuth(user="nobody", password_env="PASSWORD")) == (True, ["auth-refused"])

            member.directory = stop_and_stage(member, bump.Force(str(backup), True, True, False)).name
            member.start([member])
            until("the bumped member", lambda run=run: bool(run(ROOT, "get", "new")))
            revision, keys = parse_keys(run(ROOT, "get", "", "--prefix", "-w", "json"))
            assert (revision, set(keys)) == (base + 1 + BUMP, {b"old", b"new"})
            assert not run(NOBODY, "get", "new")


@pytest.mark.parametrize("was_enabled", [False, True], ids=["auth enable has failed", "auth disable"])
def test_no_login_is_needed_after_the_wal(etcds: list[Etcd], tmp_path: Path, was_enabled: bool) -> None:
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 1) as cluster:
            [member], backup = cluster.members, cluster.folder / "db"
            run = Etcdctl(member)
            if was_enabled:
                assert run(NOBODY, "user", "add", ROOT)
                assert all(run.each(NOBODY, "role add root", "user grant-role root root", "auth enable"))
            assert run(ROOT if was_enabled else NOBODY, "put", "old", "x")
            until("the flush", lambda m=member, to=backup: copy_revision(m, to) == 2)
            assert bool(run(ROOT, "auth", "disable") if was_enabled else run(NOBODY, "auth", "enable")) == was_enabled
            put(member, {b"new": b"x"})
            member.wait_for_wal()
            cluster.kill()
            (member.data / "member/snap/db").write_bytes(backup.read_bytes())
            assert check_login(member, None) == (False, [])


def check_login(member: Member, auth: EtcdAuth | None) -> tuple[bool, list[str]]:
    """Return whether the login check finds authentication enabled in a stopped member's data, and its problems."""
    host, facts = tail_host.LocalHost(member.etcd), tail_host.facts_of(member.data)
    host.etcd_login = SimpleNamespace(password=auth and b"a pass:word")
    machine = replace(facts.machine, etcd_version=member.etcd.version)
    facts = replace(facts, machine=machine, data=tail_host.read(host, facts))
    diagnosis = HostDiagnosis(Verdict.LOST, (), survivor=facts.name, members=(facts.name,))
    is_enabled, problems = LoginCheck(auth, {facts.name: host}, {facts.name: facts}, diagnosis).run()
    return is_enabled, [problem.code for problem in problems]


def test_copy_that_was_never_compacted_needs_one_sandbox(etcds: list[Etcd], tmp_path: Path, monkeypatch) -> None:
    starts, answer = [], bump.sandbox.answer
    monkeypatch.setattr(bump.sandbox, "answer", lambda *arguments: starts.append(arguments) or answer(*arguments))
    with Cluster.of(etcds[-1], tmp_path, 1) as cluster:
        stop_and_stage(cluster.members[0], bump.Force(str(tmp_path / "no-backup/db"), False, False, False))
    assert len(starts) == 1


def test_copy_that_is_not_bumped_is_not_staged(etcds: list[Etcd], tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(bump.StageBump, "_plan_edit", lambda *_: "true")
    with Cluster.of(etcds[-1], tmp_path, 1) as cluster:
        with pytest.raises(ChangeFailedError, match=f"its revision is 1 instead of {BUMP + 1}"):
            stop_and_stage(cluster.members[0])
        assert not (tmp_path / "bump.staged").exists()
