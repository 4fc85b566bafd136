"""When the survivor's data has to be compared with its backup, and with which one."""

from base64 import b64encode
from dataclasses import replace
from pathlib import Path, PurePosixPath
from types import SimpleNamespace
from typing import cast

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import StoreMeasured
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.bump import parse_forced_copy
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.operations.backup import BackupPaths
from requorum.hosts.recovery import survivor_comparison as verify_survivor
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.hosts.recovery.survivor_comparison import compare_with_backup
from requorum.offline.backups.key_store import KeyValue
from requorum.remote import UnexpectedOutputError
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    data,
    emptied,
    facts,
    healthy,
    inventory,
    leaderless,
    members,
    name,
    node,
    recovery_marker,
    stopped,
    survey,
)
from tests.unit.hosts.recovery.fake_member import COMPACTED, DATABASE, KEYS, REVISION, FakeMember
from tests.unit.local_shell import LocalShell

RECOVERY = recovery_marker().recovery
FORCED = replace(healthy(0, members(0), marker=recovery_marker()), forced_by=recovery_marker())


def unverified(directory: Path, *hosts: HostFacts | UnreachableHost) -> tuple[str, ...]:
    run = Run("recovery", inventory(), directory, "r3", "eve@desk", 1, ())
    run.survey, run.recovery = survey(*hosts), RECOVERY
    run.diagnosis = diagnose(run.inventory, run.survey)
    return run.hosts(Role.UNVERIFIED_SURVIVOR)


LOST = (leaderless(0), emptied(1), emptied(2))
OTHERS = (emptied(1, marker=recovery_marker()), emptied(2, marker=recovery_marker()))


def test_a_run_that_forces_verifies_the_survivor(tmp_path: Path) -> None:
    assert unverified(tmp_path, *LOST) == (name(0),)


def test_a_resumed_run_verifies_the_survivor_before_any_join(tmp_path: Path) -> None:
    assert unverified(tmp_path, FORCED, *OTHERS) == (name(0),)
    listed = (*members(0), *members(1, learners=[1]))
    assert unverified(tmp_path, replace(FORCED, api=healthy(0, listed).api), *OTHERS) == (name(0),), (
        "a learner is not a voter"
    )


def test_a_stopped_survivor_still_needs_verification(tmp_path: Path) -> None:
    """The run was killed while restarting it without the flag, or its host was reset after the forced start."""
    alone = data(0, members(0), removed=(node(1), node(2)))
    stopped_ = replace(stopped(0, alone, marker=recovery_marker()), forced_by=recovery_marker())
    assert unverified(tmp_path, stopped_, *OTHERS) == (name(0),)
    assert replace(stopped_, data=data(0, error="a checksum")).needs_verification, "not known"
    assert replace(stopped_, data=None).needs_verification, "not known"
    with_learner = (*members(0), *members(1, learners=[1]))
    assert replace(stopped_, data=data(0, with_learner)).needs_verification, "a learner is not a voter"
    assert not replace(stopped_, data=data(0, members(0, 1))).needs_verification, (
        "a second voter joins only after the verification"
    )
    assert not replace(stopped_, forced_by=None).needs_verification


def test_no_verification_is_needed_otherwise(tmp_path: Path) -> None:
    joined = [
        replace(FORCED, api=healthy(0, members(0, 1)).api),
        healthy(1, members(0, 1), marker=recovery_marker()),
        OTHERS[1],
    ]
    assert unverified(tmp_path, *joined) == ()
    another: Marker = replace(recovery_marker(), recovery="20260101-0000")
    assert unverified(tmp_path, replace(FORCED, forced_by=another), *OTHERS) == (), "forced by an earlier recovery"
    assert unverified(tmp_path, replace(FORCED, marker=None), emptied(1), emptied(2)) == (), "it has ended"
    assert unverified(tmp_path, healthy(0), healthy(1), stopped(2)) == ()


def cluster(directory: Path, *, verdict: Verdict = Verdict.UNFINISHED) -> Cluster:
    """Return a cluster whose backups are in `directory`."""
    survivor = SimpleNamespace(name=name(0), surveyed=leaderless(0) if verdict is Verdict.LOST else FORCED)
    run = SimpleNamespace(
        inventory=inventory(), remotes={name(0): LocalShell()}, journal=Journal(directory / "journal.jsonl")
    )
    paths = BackupPaths(PurePosixPath(directory), RECOVERY, None)
    found = SimpleNamespace(survivor=survivor, run=run, backup=paths, diagnosis=SimpleNamespace(verdict=verdict))
    found.marker = recovery_marker()
    return cast("Cluster", found)


@pytest.fixture
def compared_databases(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Return the list to which each compared database is added."""
    found: list[str] = []
    monkeypatch.setattr(verify_survivor, "_compare", lambda _, database, *__: found.append(database) or ([], ""))
    return found


def test_the_last_backup_before_the_forced_start_is_used(tmp_path: Path, compared_databases: list[str]) -> None:
    for copy in (
        f"2.99-{RECOVERY}",
        f"2.100-{RECOVERY}",
        f"3.5-{RECOVERY}.part",
        f"9.9-{RECOVERY}-way-back",
        "9.9-other",
    ):
        (tmp_path / f"etcd-data-{copy}/member/snap").mkdir(parents=True)
        (tmp_path / f"etcd-data-{copy}/member/snap/db").touch()
    assert compare_with_backup(cluster(tmp_path)) == ([], "")
    assert compared_databases == [f"{tmp_path}/etcd-data-2.100-{RECOVERY}/member/snap/db"]


def test_a_missing_backup_is_reported(tmp_path: Path, compared_databases: list[str]) -> None:
    for directory in (tmp_path, tmp_path / "gone"):
        assert compare_with_backup(cluster(directory)) == (
            [], f"{directory} on {name(0)} contains no copy of its data from before the forced start"
        )  # fmt: skip
    assert compared_databases == []


FIRST, SECOND = (one.key.decode() for one in KEYS[:2])


def compared(tmp_path: Path, served: dict[int, list[KeyValue] | str], *, healthy: bool = True) -> tuple[list[str], str]:
    """Compare a survivor that returns `served` (keys or an error, by revision) with a copy of `DATABASE`."""
    found = cluster(tmp_path, verdict=Verdict.LOST)
    copy = Path(found.backup.database(found.survivor.surveyed))
    copy.parent.mkdir(parents=True, exist_ok=True)
    copy.write_bytes(DATABASE)
    found.survivor.is_healthy = lambda: healthy  # type: ignore[method-assign]
    found.run.remotes[name(0)] = FakeMember(name=name(0), served=served)  # type: ignore[index, assignment]
    problems, note = compare_with_backup(found)
    assert {problem.code for problem in problems} <= {"survivor-differs-from-backup"}
    return [key for problem in problems for key in problem.summary.splitlines()[1:]], note


def test_keys_and_values_are_compared_at_the_revision_of_the_copy(tmp_path: Path) -> None:
    assert compared(tmp_path, {REVISION: KEYS}) == ([], "")
    served = [replace(KEYS[1], value=b"another"), *KEYS[2:], replace(KEYS[0], key=b"~")]
    expected = [f"{FIRST}: missing", f"{SECOND}: another value", "~: not in the backup"]
    assert compared(tmp_path, {REVISION: served}) == (expected, "")
    measured = [entry.record for entry in Journal(tmp_path / "journal.jsonl").entries()]
    assert measured == [StoreMeasured("before", name(0), REVISION, len(KEYS))] * 2


def test_only_the_first_differing_keys_are_listed(tmp_path: Path) -> None:
    differing, _ = compared(tmp_path, {REVISION: []})
    assert (len(differing), differing[-1]) == (11, "and more")


@pytest.mark.parametrize(("modified", "differs"), [(KEYS[1].mod_revision, False), (REVISION + 1, False), (1, True)])
def test_after_a_compaction_the_unchanged_keys_are_still_compared(tmp_path: Path, modified: int, differs: bool) -> None:
    now = [replace(KEYS[1], mod_revision=modified), *KEYS[2:], replace(KEYS[0], key=b"new", mod_revision=REVISION + 2)]
    found, note = compared(tmp_path, {REVISION: COMPACTED, 0: now})
    assert found == [f"{SECOND}: revision 1 instead of {KEYS[1].mod_revision}"] * differs
    assert f"revision {REVISION} has been compacted" in note


@pytest.mark.parametrize("missing", [0, 3])
def test_a_compaction_during_the_fetch_does_not_hide_missing_keys(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, missing: int
) -> None:
    served, fetch = {REVISION: KEYS[missing:], 0: KEYS[missing:]}, verify_survivor.fetched_store
    monkeypatch.setattr(
        verify_survivor, "fetched_store", lambda *given: served.update({REVISION: COMPACTED}) or fetch(*given)
    )
    found, note = compared(tmp_path, served)
    lost = f"{len(KEYS) - missing} keys instead of {len(KEYS)}, before the revision was compacted"
    assert found == [lost] * bool(missing)
    assert "has been compacted" in note


def test_a_survivor_behind_its_copy_is_a_difference(tmp_path: Path) -> None:
    [difference], _ = compared(tmp_path, {REVISION: "etcdserver: mvcc: required revision is a future revision"})
    assert f"has not reached revision {REVISION}" in difference


def test_a_failed_listing_stops_the_run_only_if_etcd_is_unhealthy(tmp_path: Path) -> None:
    too_large = "grpc: received message larger than max"
    differing, note = compared(tmp_path, {REVISION: too_large})
    assert (differing, too_large in note) == ([], True)
    with pytest.raises(UnexpectedOutputError):
        compared(tmp_path, {REVISION: "context deadline exceeded"}, healthy=False)


def test_a_copy_that_hashes_confirm_is_not_fetched(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(verify_survivor, "has_same_hash", lambda *_: True)
    monkeypatch.setattr(verify_survivor, "fetched_store", lambda *_: pytest.fail("the copy was fetched"))
    assert compared(tmp_path, {REVISION: []}) == ([], "")


def test_a_transient_error_does_not_skip_the_comparison() -> None:
    errors = [UnexpectedOutputError(name(0), expected="keys", found="leader changed", advice="")]

    def read() -> str:
        if errors:
            raise errors.pop()
        return "keys"

    assert verify_survivor.retry_once(read) == "keys"


def test_only_a_forced_survivor_needs_verification(tmp_path: Path) -> None:
    assert FORCED.needs_verification
    assert not facts(0, marker=recovery_marker()).needs_verification


@pytest.mark.parametrize(
    ("report", "differs", "is_complete"),
    [
        (f"saved {REVISION}", True, True),
        (f"saved {REVISION + 1}\nwritten {b64encode(KEYS[0].key).decode()}", False, True),
        (f"saved {REVISION + 1}\nwritten {b64encode(KEYS[1].key).decode()}", True, True),
        (f"saved {REVISION + 1}", False, False),
    ],
    ids=["no writes", "deleted in the WAL", "another key written", "compacted in the WAL"],
)
def test_only_the_wal_explains_a_missing_key_after_a_bump(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, report: str, differs: bool, is_complete: bool
) -> None:
    backup, bumped = cluster(tmp_path).backup.database(leaderless(0)), REVISION + 1000
    copy = parse_forced_copy(f"backup {backup}\nbase {REVISION}\n{report}\nbumped {bumped}\n")
    monkeypatch.setattr(verify_survivor, "_read_forced_copy", lambda _: copy)
    differing, note = compared(tmp_path, {bumped: KEYS[1:]})
    assert (differing, not note) == ([f"{FIRST}: missing"] * differs, is_complete)
