"""When the survivor's data has to be compared with its backup, and with which one."""

from __future__ import annotations

import gzip
from dataclasses import replace
from pathlib import Path, PurePosixPath
from types import SimpleNamespace
from typing import cast

import pytest

from requorum.diagnosis.verdict import Verdict, diagnose
from requorum.engine import verify_survivor
from requorum.engine.cluster import Cluster
from requorum.engine.roles import Role
from requorum.engine.run import Run
from requorum.engine.survey import UnexpectedOutputError
from requorum.engine.verify_survivor import compare_with_backup
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.facts.marker import Marker
from requorum.operations.backup import BackupPaths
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
    run = SimpleNamespace(remotes={name(0): LocalShell()})
    paths = BackupPaths(PurePosixPath(directory), RECOVERY, None)
    found = SimpleNamespace(survivor=survivor, run=run, backup=paths, diagnosis=SimpleNamespace(verdict=verdict))
    return cast("Cluster", found)


@pytest.fixture
def compared_databases(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Return the list to which each compared database is added."""
    found: list[str] = []
    monkeypatch.setattr(verify_survivor, "_compare", lambda _, database, at: found.append(database) or ([], ""))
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


COMPACTED = "etcdserver: mvcc: required revision has been compacted"


def compared(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, served: dict[int, dict[bytes, int] | str], *, healthy: bool = True
) -> tuple[list[str], str]:
    """Compare a survivor that returns `served` (keys or an error, by revision) with a copy at revision 7."""
    fetched: list[Path] = []

    def fetch(script: str, to: Path, *, seconds: float) -> None:
        assert "gzip" in script
        to.write_bytes(gzip.compress(b"a database"))
        fetched.append(to)

    def keys_at(revision: int) -> dict[bytes, int]:
        assert not fetched, (
            "the survivor is asked first: fetching a large copy can take longer than a compaction interval"
        )
        answer = served[revision]
        if isinstance(answer, str):
            raise UnexpectedOutputError(name(0), expected="keys", found=answer, advice="look")
        return answer

    survivor = SimpleNamespace(name=name(0), surveyed=leaderless(0), keys_at=keys_at, is_healthy=lambda: healthy)
    found = cluster(tmp_path, verdict=Verdict.LOST)
    monkeypatch.setattr(found, "survivor", survivor)
    monkeypatch.setitem(found.run.remotes, name(0), SimpleNamespace(fetch=fetch))  # type: ignore[arg-type]
    monkeypatch.setattr(verify_survivor, "read_database", lambda *_: SimpleNamespace(revision=7))
    monkeypatch.setattr(
        verify_survivor, "keys_at", lambda _, revision: {b"a": 2, b"b": 4, b"c": 5} if revision == 7 else {}
    )
    problems, note = compare_with_backup(found)
    assert {problem.code for problem in problems} <= {"survivor-differs-from-backup"}
    return [key for problem in problems for key in problem.summary.splitlines()[1:]], note


def test_keys_are_compared_at_the_revision_of_the_copy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert compared(tmp_path, monkeypatch, {7: {b"a": 2, b"b": 3}}) == (["b", "c"], "")


def test_many_differing_keys_are_counted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    differing, _ = compared(tmp_path, monkeypatch, {7: {b"key-%02d" % n: 1 for n in range(20)}})
    assert (len(differing), differing[-1]) == (11, "and 13 more")


@pytest.mark.parametrize(("b", "differing"), [(4, []), (9, []), (3, ["b"])])
def test_after_a_compaction_the_unchanged_keys_are_still_compared(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, b: int, differing: list[str]
) -> None:
    found, note = compared(tmp_path, monkeypatch, {7: COMPACTED, 0: {b"a": 2, b"b": b, b"new": 8}})
    assert found == differing
    assert "revision 7 has been compacted" in note


def test_a_survivor_behind_its_copy_is_a_difference(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    [difference], _ = compared(tmp_path, monkeypatch, {7: "etcdserver: mvcc: required revision is a future revision"})
    assert "behind the backup's revision 7" in difference


def test_a_failed_listing_stops_the_run_only_if_etcd_is_unhealthy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    too_large = "grpc: received message larger than max"
    differing, note = compared(tmp_path, monkeypatch, {7: too_large})
    assert (differing, too_large in note) == ([], True)
    with pytest.raises(UnexpectedOutputError):
        compared(tmp_path, monkeypatch, {7: "context deadline exceeded"}, healthy=False)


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
