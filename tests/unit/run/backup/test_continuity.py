"""A cluster that lacks the data of its backups: the rule, its record in later backups, and `--keep`."""

import base64
import json
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import AssessedLoss, Confirmed, Run, VerdictGiven
from requorum.etcd.identity import initial_cluster_id
from requorum.etcd.restore import Restore, RestoredMember
from requorum.etcd.snapshot import Replayed
from requorum.hosts.facts.marker import Decided, Marker
from requorum.hosts.procedures.backup import hosts
from requorum.hosts.procedures.backup.hosts import describe_cluster
from requorum.offline.backups.format import (
    Backup,
    Landmarks,
    LastWrites,
    Manifest,
    PastBump,
    SavedFile,
    Write,
    list_backups,
)
from requorum.offline.backups.landmarks import describe_key
from requorum.offline.backups.retention import Retention
from requorum.offline.backups.staging import Staging
from requorum.remote import RemoteError
from requorum.run.backup import procedure
from requorum.run.backup.continuity import RecordedRestore, ServingCluster, check_continuity
from requorum.run.backup.procedure import Outcome, take_backup
from tests.unit.builders import healthy
from tests.unit.hosts.procedures.quota.full_members import HEALTHY, Examine, codes
from tests.unit.hosts.procedures.quota.full_members import examine as examine
from tests.unit.offline.backups.stored_backups import inventory, saved

MEMBERS = frozenset({1, 2, 3})
CLUSTER_ID = initial_cluster_id(MEMBERS)
LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)


@dataclass(frozen=True)
class Etcd:
    """A store whose keys are never deleted. `tests/real_etcd/test_continuity.py` asks real etcd."""

    created: dict[bytes, int]
    revision: int
    compacted: int = 0
    error: str = ""
    facts: dict[str, Any] = field(default_factory=dict)

    def get(self, arguments: Sequence[str]) -> str:
        revision = int(arguments[2].removeprefix("--rev=")) or self.revision
        if error := self.error or ("required revision has been compacted" if revision < self.compacted else ""):
            raise RemoteError("a", expected="keys", found=error, advice="")
        keys = [
            {"key": base64.b64encode(key).decode(), "create_revision": created, "mod_revision": created, "version": 1}
            for key, created in self.created.items()
            if created <= revision
        ]
        return json.dumps({"header": {"revision": self.revision}, "kvs": keys, "count": len(keys)})

    @property
    def cluster(self) -> ServingCluster:
        status = replace(healthy(0).api.status, revision=self.revision, raft_index=self.revision + 9)
        return replace(ServingCluster(CLUSTER_ID, MEMBERS, self.revision, ["a"], self.get, status=status), **self.facts)

    @property
    def last_writes(self) -> LastWrites:
        writes = tuple(Write(describe_key(key, created), created, 1) for key, created in self.created.items())
        return LastWrites(writes, writes[-1].key)

    @property
    def landmarks(self) -> Landmarks:
        return Landmarks(self.revision, " ".join(describe_key(*key) for key in self.created.items()))

    def having(self, **facts: Any) -> Etcd:
        return replace(self, facts=facts)


GOOD = Etcd({b"a": 2, b"b": 3, b"c": 25}, 25)
BEHIND = Etcd({b"a": 2, b"b": 3}, 20)
EMPTIED = Etcd({b"session": 2}, 2)
CAUGHT_UP = Etcd({b"session": 2}, 42, compacted=40)
NO_EVIDENCE = Etcd({b"later": 41}, 42, compacted=42)


@dataclass
class Site:
    folder: Path
    monkeypatch: pytest.MonkeyPatch
    hours: int = 99

    def store(self, etcd: Etcd, **fields: Any) -> Backup:
        """Publish a backup that records no loss."""
        self.hours -= 1
        usual = {"cluster_id": etcd.cluster.hex_id, "revision": etcd.revision, "keys": len(etcd.created)}
        usual |= {"landmarks": etcd.landmarks, "consistent_index": etcd.revision + 9, "member_ids": ("1", "2", "3")}
        usual |= {"last_writes": etcd.last_writes, "continues_since": ""}
        return saved(self.folder, self.hours, **{**usual, **fields})

    def back_up(self, etcd: Etcd, accepted: str = "", keep: int | Retention = 1) -> Outcome:
        """Run `backup --keep`."""
        self.hours -= 1
        taken_at = datetime.fromtimestamp(int(datetime.now().timestamp()) - 3600 * self.hours, UTC)

        class Job:
            def __init__(self, _inventory: object, staging: Staging, _cleanup: object) -> None:
                self.path = staging.directory / "snapshot.db"
                self.cluster = etcd.cluster
                self.warnings: list[str] = []
                self.failures: list[str] = []

            def run(self, _now: datetime, _earlier: object) -> Manifest:
                self.path.write_text(repr(etcd))
                files = {self.path.name: SavedFile.of(self.path)}
                manifest = Manifest(
                    "prod", self.cluster.hex_id, taken_at, "a", "", etcd.revision, len(etcd.created), files
                )
                return replace(
                    manifest, consistent_index=self.cluster.status.raft_index, bumps=tuple(self.cluster.bumps)
                )

        self.monkeypatch.setattr(procedure, "read_landmarks", lambda _: etcd.landmarks)
        self.monkeypatch.setattr(procedure, "read_last_writes", lambda _: etcd.last_writes)
        rules = Retention(keep) if isinstance(keep, int) else keep
        return take_backup(inventory(to=self.folder), self.folder, rules, (), Job, accepted)

    def check(self, etcd: Etcd) -> str:
        problems, unknown = check_continuity(inventory(to=self.folder), etcd.cluster)
        return "".join(f"[{problem.code}] {problem}" for problem in problems) or unknown

    def advises(self, etcd: Etcd, backup: Backup) -> bool:
        return f"--restore {backup.location} --accept-loss" in self.check(etcd)


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    return Site(tmp_path / "backups", monkeypatch)


@pytest.mark.parametrize("lost", [EMPTIED, BEHIND, CAUGHT_UP, NO_EVIDENCE.having(cluster_id=7)])
def test_a_loss_is_reported_with_a_restore(site: Site, lost: Etcd) -> None:
    good = site.store(GOOD)
    assert site.check(GOOD) == ""
    assert site.advises(lost, good)


@pytest.mark.parametrize(("revision", "is_lost"), [(42, True), (25, False)])
def test_a_lower_raft_index_is_evidence_unless_it_was_read_earlier(site: Site, revision: int, is_lost: bool) -> None:
    good = site.store(GOOD, consistent_index=900)
    status = replace(healthy(0).api.status, revision=revision, raft_index=50)
    assert site.advises(NO_EVIDENCE.having(status=status), good) == is_lost


def test_a_loss_is_reported_without_any_backup_setting(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.store(GOOD)
    monkeypatch.chdir(site.folder.parent)
    assert [problem.code for problem in check_continuity(inventory(), EMPTIED.cluster)[0]] == ["backup-data-lost"]


@pytest.mark.parametrize("etcd", [NO_EVIDENCE, replace(GOOD, error="permission denied")])
def test_what_cannot_be_compared_is_unknown(site: Site, etcd: Etcd) -> None:
    site.store(GOOD)
    assert site.check(etcd).startswith("It is unknown")


def test_a_backup_that_is_dated_in_the_future_does_not_hide_the_newest(site: Site) -> None:
    good = site.store(GOOD)
    site.hours = -48
    site.store(BEHIND)
    assert site.advises(BEHIND, good)


def test_a_backup_in_doubt_neither_shows_a_loss_nor_hides_one(site: Site) -> None:
    good = site.store(GOOD)
    site.store(CAUGHT_UP, doubt="The members had different data.")
    assert site.check(replace(GOOD, revision=50)).startswith("It is unknown")
    assert site.advises(CAUGHT_UP, good)


def test_later_backups_keep_the_alarm_and_the_good_copies(site: Site) -> None:
    older, good = site.store(BEHIND), site.store(GOOD)
    emptied_at = good.manifest.taken_at + timedelta(minutes=30)
    rewritten = Etcd({b"later": 43}, 44, compacted=44).having(running_since=emptied_at)
    for etcd in (EMPTIED, CAUGHT_UP, rewritten):
        outcome = site.back_up(etcd)
        assert (outcome.warnings, len(outcome.losses)) == ([], 1)
        assert list_backups(site.folder, "prod") == [outcome.backup, good, older]
        assert site.advises(etcd, good)
    good.directory.rename(site.folder / "safe")
    assert "no longer in" in site.check(NO_EVIDENCE)


def test_a_failed_comparison_is_made_up_for(site: Site) -> None:
    good = site.store(GOOD)
    assert site.back_up(replace(CAUGHT_UP, error="timeout")).pruned.removed == []
    assert site.advises(CAUGHT_UP, good)


WITHOUT_LAST_KEY = Etcd({b"a": 2, b"b": 3}, 42, compacted=42)
"""Either a client has deleted the last key of GOOD, or the cluster has never had it."""
BUMPED = Etcd({b"a": 2, b"b": 3}, 1030, compacted=1030)


def at_index(etcd: Etcd, index: int, **facts: Any) -> Etcd:
    return etcd.having(status=replace(etcd.cluster.status, raft_index=index), **facts)


@pytest.mark.parametrize("is_legacy", [False, True])
@pytest.mark.parametrize(
    "etcd",
    [
        WITHOUT_LAST_KEY.having(running_since=LONG_AGO),
        NO_EVIDENCE.having(running_since=LONG_AGO),
        at_index(BUMPED, 45, bumps=[PastBump(f"{CLUSTER_ID:x}", 30, 1000)]),
    ],
    ids=["last key deleted", "all keys deleted", "recovered with a bump"],
)
def test_keep_removes_what_the_cluster_has_continued(site: Site, etcd: Etcd, is_legacy: bool) -> None:
    if is_legacy:
        older = [site.store(GOOD, last_writes=None), site.store(GOOD, last_writes=None)]
    else:
        older = [site.back_up(GOOD).backup, site.back_up(GOOD, keep=2).backup]
    assert site.check(etcd) == ""
    outcome = site.back_up(etcd)
    assert (sorted(outcome.pruned.removed), outcome.warnings) == ([backup.location for backup in older], [])


@pytest.mark.parametrize(
    "etcd",
    [
        WITHOUT_LAST_KEY,
        at_index(BUMPED, 4),
        at_index(BUMPED, 900),
        at_index(WITHOUT_LAST_KEY, 20, running_since=LONG_AGO),
        at_index(BUMPED, 4, bumps=[PastBump(f"{CLUSTER_ID:x}", 30, 1000)]),
    ],
    ids=["older copy", "bumped by hand", "bumped by hand long ago", "another log", "restored before a recovery"],
)
def test_old_keys_do_not_let_keep_remove_a_backup(site: Site, etcd: Etcd) -> None:
    site.back_up(GOOD)
    last = site.back_up(GOOD, keep=2).backup
    assert etcd.cluster.bumps or "Old keys match" in site.check(etcd)
    site.back_up(etcd)
    # By now, the cluster looks as if it had always run.
    outcome = site.back_up(at_index(etcd, 5000, running_since=LONG_AGO))
    assert list_backups(site.folder, "prod") == [outcome.backup, last]
    [warning] = outcome.warnings
    assert f"{last.name} was not removed: it is unknown" in warning
    assert warning.endswith(f"diff {last.location} {outcome.backup.location}")


def test_a_backup_of_an_earlier_release_needs_evidence_too(site: Site) -> None:
    site.store(GOOD, last_writes=None)
    assert site.back_up(at_index(BUMPED, 4)).pruned.removed == []


def test_a_restore_by_hand_has_the_keys_but_not_the_users(site: Site) -> None:
    site.back_up(GOOD)
    restored = at_index(GOOD, 4)
    assert site.check(restored) == ""
    assert site.back_up(restored).pruned.removed == []


def test_a_failed_comparison_does_not_keep_a_backup_for_ever(site: Site) -> None:
    site.back_up(GOOD)
    site.back_up(replace(GOOD, error="timeout"))
    assert len(site.back_up(GOOD).pruned.removed) == 2


def back_up_on(site: Site, day: str, etcd: Etcd) -> Outcome:
    """Run `backup --keep-monthly 2` at about noon of a day in 2021."""
    age = datetime.now(UTC) - datetime.fromisoformat(f"2021-{day}T12:00+00:00")
    site.hours = age // timedelta(hours=1)
    return site.back_up(etcd, keep=Retention(monthly=2))


def stored_days(site: Site) -> list[str]:
    return [f"{backup.manifest.taken_at:%m-%d}" for backup in reversed(list_backups(site.folder, "prod"))]


@pytest.mark.parametrize("failing_days", [[], ["01-31"], ["02-01"], ["02-01", "02-02"]], ids=str)
def test_a_monthly_backup_is_removed_after_its_successors_and_a_compaction(site: Site, failing_days: list[str]) -> None:
    running = NO_EVIDENCE.having(running_since=LONG_AGO)
    for day in ("01-29", "01-30", "01-31", "02-01", "02-02", "02-03"):
        back_up_on(site, day, replace(GOOD, error="timeout") if day in failing_days else GOOD)
    back_up_on(site, "02-04", running)
    assert stored_days(site) == ["01-31", "02-04"]
    # Every member has been restarted, and nothing is left that could be compared with January's backup.
    outcome = back_up_on(site, "03-01", NO_EVIDENCE)
    assert (stored_days(site), outcome.warnings, outcome.losses) == (["02-04", "03-01"], [], [])


@pytest.mark.parametrize("is_postponed", [False, True])
def test_the_last_backup_of_a_history_stays_between_monthly_ones(site: Site, is_postponed: bool) -> None:
    for day in ("01-31", "02-10", "02-11"):
        back_up_on(site, day, GOOD)
    if is_postponed:
        back_up_on(site, "02-12", replace(WITHOUT_LAST_KEY, error="timeout"))
    for day in ("02-13", "02-28", "03-31", "04-30"):
        outcome = back_up_on(site, day, WITHOUT_LAST_KEY)
    assert stored_days(site) == ["02-11", "03-31", "04-30"]
    assert "it is unknown whether a later backup has its data" in outcome.warnings[0]


def test_a_loss_is_reported_after_the_backup_that_found_it_is_removed(site: Site) -> None:
    back_up_on(site, "01-31", GOOD)
    good = back_up_on(site, "02-10", GOOD).backup
    for day in ("02-11", "02-28", "03-31", "04-30"):
        back_up_on(site, day, CAUGHT_UP)
    assert stored_days(site) == ["01-31", "02-10", "03-31", "04-30"]
    assert site.advises(CAUGHT_UP, good)


def test_an_incomplete_backup_does_not_stand_for_its_month(site: Site) -> None:
    back_up_on(site, "01-30", GOOD)
    back_up_on(site, "01-31", GOOD).backup.snapshot.write_text("")
    back_up_on(site, "02-01", GOOD)
    assert stored_days(site) == ["01-30", "01-31", "02-01"]


def test_an_accepted_loss_ends_the_alarm_and_keeps_the_backup(site: Site) -> None:
    good = site.store(GOOD)
    assert site.back_up(EMPTIED, accepted="prod-20200101T000000Z").losses
    assert not site.back_up(EMPTIED, accepted=good.name).losses
    assert site.check(CAUGHT_UP) == ""
    newest = site.back_up(CAUGHT_UP).backup
    assert list_backups(site.folder, "prod") == [newest, good]
    assert site.back_up(EMPTIED, accepted=good.name).losses, "the option must not hide the next loss"


def test_only_other_data_ends_a_recorded_loss(site: Site) -> None:
    site.store(GOOD)
    site.back_up(CAUGHT_UP)
    restored = {"cluster_id": 7, "restore": RecordedRestore()}
    assert [site.check(etcd) for etcd in (GOOD, GOOD.having(**restored), BEHIND.having(**restored))] == [""] * 3
    assert "backup-data-lost" in site.check(CAUGHT_UP.having(**restored))


@pytest.mark.parametrize("later", [[EMPTIED], [EMPTIED, CAUGHT_UP], [CAUGHT_UP.having(cluster_id=7)]])
def test_a_loss_is_found_among_the_backups_of_an_earlier_release(site: Site, later: list[Etcd]) -> None:
    good = site.store(GOOD, landmarks=None)
    for etcd in later:
        site.store(etcd, landmarks=None)
    assert site.advises(replace(later[-1], compacted=0), good)


def bumped(etcd: Etcd, database: int, forced_up_to: int | None) -> Etcd:
    """Return the cluster after a forced start whose WAL could take this database up to another revision."""
    bump = PastBump(f"{CLUSTER_ID:x}", database, 1000)
    known = {} if forced_up_to is None else {bump: forced_up_to}
    return replace(etcd, revision=1030, compacted=1030).having(bumps=[bump], forced_up_to=known)


FORCED_BEHIND = {
    "with a bump": bumped(BEHIND, 20, 22),
    "without a bump": BEHIND.having(member_ids=frozenset({1, 8, 9})),
    "with new IDs": BUMPED.having(cluster_id=7, restore=RecordedRestore(revision=1000, salvaged_up_to=20)),
}
RECORDS = {
    "restore": (BEHIND.having(cluster_id=7, restore=RecordedRestore(revision=20)), True),
    "emptied after a restore": (EMPTIED.having(cluster_id=7, restore=RecordedRestore(revision=20)), False),
    "emptied after a salvage": (
        CAUGHT_UP.having(cluster_id=7, restore=RecordedRestore(revision=25, salvaged_up_to=25)),
        False,
    ),
    "restore before the backup": (EMPTIED.having(restore=RecordedRestore()), False),
    "bump of a database that had the writes": (bumped(BEHIND, 25, None), True),
    "bump of a WAL that had the writes": (bumped(GOOD, 20, 25), True),
    "bump of a WAL that had other writes": (bumped(BEHIND, 20, 25), False),
    "bump by an earlier release that has kept the last write": (bumped(GOOD, 20, None), True),
    "emptied after a bump": (CAUGHT_UP.having(bumps=[PastBump(f"{CLUSTER_ID:x}", 20, 1000)]), False),
}


@pytest.mark.parametrize(("etcd", "is_explained"), RECORDS.values(), ids=RECORDS)
def test_a_record_explains_only_its_own_loss(site: Site, etcd: Etcd, is_explained: bool) -> None:
    site.store(GOOD)
    assert (site.check(etcd) == "") == is_explained


def test_a_bump_by_an_earlier_release_leaves_the_loss_unknown(site: Site) -> None:
    site.store(GOOD)
    assert site.check(bumped(BEHIND, 20, None)).startswith("It is unknown")


@pytest.mark.parametrize("etcd", FORCED_BEHIND.values(), ids=FORCED_BEHIND)
def test_a_recovery_does_not_hide_the_loss_of_a_backup(site: Site, etcd: Etcd) -> None:
    good = site.store(GOOD)
    assert site.advises(etcd, good)
    outcome = site.back_up(etcd)
    assert outcome.backup.manifest.lacks == (good.name,)
    assert outcome.pruned.removed == []


@pytest.mark.parametrize("etcd", FORCED_BEHIND.values(), ids=FORCED_BEHIND)
@pytest.mark.parametrize("fault", [None, "only planned", "not confirmed", "another backup"])
def test_only_a_confirmed_recovery_gives_up_a_backup(site: Site, tmp_path: Path, etcd: Etcd, fault: str | None) -> None:
    good = site.store(GOOD)
    (tmp_path / "runs/9").mkdir(parents=True)
    journal = Journal(tmp_path / "runs/9/journal.jsonl")
    journal.add(Run("9", "9", "prod", "plan" if fault == "only planned" else "recovery", "ada", "desk", (), (), "", ""))
    loss = AssessedLoss("some", backup="prod-20200101T000000Z" if fault == "another backup" else good.name)
    journal.add(VerdictGiven("lost", (), (), "a", "", ("a",), assessed_loss=loss))
    journal.add(Confirmed("terminal", "ada", given=fault != "not confirmed"))
    etcd = etcd.having(**etcd.facts, runs=tmp_path / "runs")
    assert site.advises(etcd, good) == bool(fault)
    assert site.advises(EMPTIED.having(runs=tmp_path / "runs"), good), "the decision does not cover the next loss"
    assert site.back_up(etcd).pruned.removed == []


def test_a_restore_does_not_explain_the_loss_of_its_own_snapshot(site: Site) -> None:
    good = site.store(GOOD)
    restore = RecordedRestore(good.manifest.contents["snapshot.db"].sha256, 25, before_repeating="Remove the record.")
    assert site.check(GOOD.having(cluster_id=7, restore=restore)) == ""
    assert "Remove the record." in site.check(CAUGHT_UP.having(cluster_id=7, restore=restore))


def test_a_cluster_on_other_hosts_may_share_the_name(site: Site) -> None:
    site.store(GOOD)
    site.store(CAUGHT_UP.having(cluster_id=7), host="z")
    assert site.check(GOOD) == ""


@pytest.mark.parametrize("origin", [{"host": "z"}, {"statefulset": "other/etcd"}, {"peer_urls": ("http://a:2382",)}])
def test_a_new_cluster_is_not_told_to_restore_a_backup_from_elsewhere(site: Site, origin: dict[str, Any]) -> None:
    site.store(GOOD, **origin)
    new = EMPTIED.having(cluster_id=7)
    assert site.check(new).startswith("It is unknown whether")
    assert not site.back_up(new).losses
    assert site.check(new) == ""


def test_clusters_that_take_turns_are_two_clusters(site: Site) -> None:
    other = EMPTIED.having(cluster_id=7)
    site.store(other)
    site.store(GOOD)
    assert site.check(other) == ""


@pytest.mark.parametrize(
    ("run", "listed", "is_explained"), [("9", "- c\n# 1", True), ("9", "# 0", False), ("1", "- c", False)]
)
def test_writes_that_a_recovery_has_listed_as_discarded_are_no_loss(
    site: Site, tmp_path: Path, run: str, listed: str, is_explained: bool
) -> None:
    site.store(GOOD)
    runs = tmp_path / "runs"
    (runs / run / "discarded").mkdir(parents=True)
    (runs / run / "discarded/a.txt").write_text(listed)
    assert (site.check(BEHIND.having(member_ids=frozenset({1, 2, 9}), runs=runs)) == "") == is_explained
    assert "backup-data-lost" in site.check(EMPTIED.having(runs=runs))


@pytest.mark.parametrize(("flags", "salvaged_up_to"), [((), 25), (("--survivor a", "--accept-loss"), 0)])
def test_a_salvage_of_a_chosen_history_need_not_continue_a_backup(flags: tuple[str, ...], salvaged_up_to: int) -> None:
    members = (RestoredMember("a", "m", ("http://192.0.2.1:2380",)),)
    restore = Restore("sha", "x", members, "t", revision=25, replayed=Replayed("", "", ""))
    record = Marker("r", "prod", "a", "anna", "", restore=restore, decided=Decided(flags))
    restored = replace(healthy(0, cluster=restore.cluster_id), restored_by=record)
    recorded = describe_cluster(inventory(), restored, [restored], {restored.name: None}, Path()).restore
    assert recorded.salvaged_up_to == salvaged_up_to


def test_hosts_supply_only_the_restore_that_made_their_id() -> None:
    restore = Restore("sha", "x", (RestoredMember("a", "m", ("http://192.0.2.1:2380",)),), "t", bump=99, revision=25)
    record = Marker("r", "prod", "a", "anna", "", restore=restore)
    restored, emptied = (replace(healthy(0, cluster=id_), restored_by=record) for id_ in (restore.cluster_id, 7))
    remotes: Any = {restored.name: None}
    recorded = describe_cluster(inventory(), restored, [restored], remotes, Path()).restore
    assert recorded is not None
    assert (recorded.snapshot, recorded.revision) == ("sha", 99)
    assert describe_cluster(inventory(), emptied, [emptied], remotes, Path()).restore is None


def test_a_plan_does_not_say_that_there_is_nothing_to_do(
    site: Site, examine: Examine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(site.folder.parent)
    monkeypatch.setattr(hosts, "get_keys", lambda _, arguments: EMPTIED.get(arguments))
    assert codes(examine(*HEALTHY)) == []
    site.store(GOOD, host=HEALTHY[0].name)
    assert codes(examine(*HEALTHY)) == ["backup-data-lost"]
