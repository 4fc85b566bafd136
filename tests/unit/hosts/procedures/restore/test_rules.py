"""The diagnosis of a restore: beginning, resuming and repeating it, and the old members that return afterwards."""

from dataclasses import replace

import pytest

from requorum.common.times import parse_time
from requorum.etcd.bump import MARGIN
from requorum.etcd.identity import initial_cluster_id, initial_member_id
from requorum.etcd.restore import Restore, can_bump_on_restore
from requorum.etcd.snapshot import Replayed, Snapshot
from requorum.etcd.storage.data_dir import DataDir, unreadable
from requorum.hosts.diagnosis.lineage import drop_finished_markers
from requorum.hosts.diagnosis.restores import RestorePlan, as_record, record_for
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts import marker as markers
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.nearby_data import NearbyData
from requorum.hosts.facts.restore import STAGING_PREFIX, Stage
from requorum.hosts.facts.state.v2_api import V2
from requorum.hosts.procedures.restore.preflight import amount_for_restore, check_restorable, recall_bump
from requorum.hosts.procedures.restore.rules import diagnose_restore
from requorum.inventory import Inventory
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    THREE,
    conf,
    data,
    emptied,
    healthy,
    inventory,
    machine,
    members,
    name,
    names,
    peer,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.procedures.bump.bump_decisions import CLOCK, NOW
from tests.unit.hosts.procedures.restore.restores import ALL, CORRUPT, RECOVERY, SNAPSHOT, TWO, marker_of

OTHER = replace(SNAPSHOT, label="/backup/b.db", sha256="b" * 64)
ACCEPTING = inventory(accept_loss=True)


def verdict(
    *hosts: HostFacts | UnreachableHost, of: Snapshot | None = SNAPSHOT, given: Inventory | None = None
) -> HostDiagnosis:
    cluster = given or inventory(), drop_finished_markers(survey(*hosts))
    return diagnose_restore(*cluster, of) if of else diagnose(*cluster)


def codes(found: HostDiagnosis) -> list[str]:
    return [problem.code for problem in found.problems]


def at_revision(facts: HostFacts, revision: int) -> HostFacts:
    assert facts.api.status is not None
    return replace(facts, api=replace(facts.api, status=replace(facts.api.status, revision=revision)))


def older(n: int) -> DataDir:
    return data(n, last=(2, 70), commit=70, consistent=70, revision=30)


def restored(n: int, restore: Restore = ALL, *, serving: bool = True, stage: Stage | None = None) -> HostFacts:
    """Return a host with the restored data: in the middle of the restore if `stage` is given, otherwise after it."""
    listed, marker = members(*range(len(restore.members))), marker_of(restore)
    on_disk = data(n, listed, cluster=restore.cluster_id)
    facts = healthy(n, listed, cluster=restore.cluster_id) if serving else stopped(n, on_disk, fenced=bool(stage))
    return at_stage(facts, stage, restore) if stage else replace(facts, restored_by=marker)


def at_stage(facts: HostFacts, stage: Stage, restore: Restore = ALL) -> HostFacts:
    entries = (*facts.machine.data_entries, f"{STAGING_PREFIX}{RECOVERY}.{stage.value}")
    return replace(facts, marker=marker_of(restore), machine=replace(facts.machine, data_entries=entries))


def test_ids_are_those_that_etcd_gives_to_a_default_member() -> None:
    member_id = initial_member_id(["http://localhost:2380"], "etcd-cluster")
    assert (member_id, initial_cluster_id([member_id])) == (0x8E9E05C52164694D, 0xCDF818194E3A8C32)


def test_a_marker_keeps_its_restore_and_an_ordinary_one_has_no_such_key() -> None:
    assert markers.parse(marker_of(TWO).text()) == marker_of(TWO)
    assert "restore" not in recovery_marker().text()
    with pytest.raises(markers.DamagedMarkerError):
        markers.parse(marker_of(replace(TWO, token="")).text())


# Beginning


@pytest.mark.parametrize(
    "host",
    [
        emptied(0),
        stopped(0, CORRUPT),
        stopped(0, data(0, revision=1, unwritten=True, cluster=7)),
        stopped(0, older(0)),
        stopped(0, replace(data(0, revision=40), unapplied_writes=0)),
        replace(emptied(0), db_only_revision=40),
        replace(emptied(0), nearby_data=(NearbyData("/var/lib/etcd/member.bak", CORRUPT),)),
    ],
    ids=["gone", "corrupt", "bootstrapped", "older", "equal", "database-only", "corrupt-copy"],
)
def test_hosts_without_newer_data_are_all_restored(host: HostFacts) -> None:
    found = verdict(host, emptied(1), emptied(2))
    assert (found.verdict, found.acts, found.survivor, found.joiners) == (Verdict.RESTORE, True, name(0), ())
    assert found.members == found.others == names(0, 1, 2)
    assert found.restore == replace(ALL, token="")


def test_a_serving_cluster_is_replaced_only_if_nothing_was_written_to_it() -> None:
    empty = [at_revision(healthy(n), 1) for n in THREE]
    assert verdict(*empty).acts
    assert not verdict(*(replace(facts, v2=V2(served=True)) for facts in empty)).acts
    assert not verdict(*(replace(facts, live_data=data(0, revision=1)) for facts in empty)).acts
    assert codes(verdict(*(at_revision(facts, 2) for facts in empty))) == ["restore-would-lose-data"]


@pytest.mark.parametrize(
    ("host", "text"),
    [
        (replace(stopped(0, older(0)), has_v2_data=True), "An ordinary recovery keeps it"),
        (stopped(0, replace(data(0, revision=1), unapplied_writes=0)), "not through the v3 API"),
        (healthy(0), "healthy at revision 50, which is 10 ahead"),
        (stopped(0), "Its data is at revision 50, which is 10 ahead"),
        (stopped(0, replace(data(0, revision=40), unapplied_writes=1)), "up to revision 41"),
        (stopped(0, data(0, revision=40)), "its WAL may have later writes"),
        (replace(stopped(0, older(0)), matches_snapshot=False), "cannot be compared"),
        (stopped(0, data(0, members(3, unstarted=[3]), revision=30)), "cannot be compared"),
        (stopped(0, replace(CORRUPT, busy=True)), "keeps writing"),
        (stopped(0, data(0, error="the write-ahead log cannot be read")), "without `--restore` can salvage it"),
        (replace(emptied(0), db_only_revision=41), "at revision 41"),
        (replace(emptied(0), nearby_data=(NearbyData("/mnt/member", data(0)),)), "/mnt/member is at revision 50"),
        (
            replace(stopped(0, unreadable("not mounted")), machine=machine(0, dangling_link="/mnt")),
            "If its disk is not mounted, mount it",
        ),
    ],
)
def test_newer_data_needs_accept_loss(host: HostFacts, text: str) -> None:
    found = verdict(host, emptied(1), emptied(2))
    assert (found.acts, codes(found)) == (False, ["restore-would-lose-data"])
    assert found.problems[0].decisions.accept_loss is not bool(host.machine.data_hidden)
    assert text in found.problems[0].summary
    accepted = verdict(host, emptied(1), emptied(2), given=ACCEPTING)
    assert (accepted.verdict, accepted.acts) == (Verdict.RESTORE, True)
    assert name(0) in accepted.loss


@pytest.mark.parametrize(
    ("host", "word"),
    [
        (at_revision(healthy(0), 31), "Possible"),
        (replace(stopped(0), matches_snapshot=False), "Certain"),
    ],
)
def test_a_restore_over_another_cluster_replaces_all_its_keys(host: HostFacts, word: str) -> None:
    [problem] = verdict(host, emptied(1), emptied(2)).problems
    assert "would replace all of the cluster's keys" in problem.summary
    assert "ahead" not in problem.summary
    accepted = verdict(host, emptied(1), emptied(2), given=ACCEPTING)
    assert accepted.loss.startswith(f"{word}. All keys of the present cluster are replaced.")
    assert "since the snapshot" not in accepted.loss


def test_a_higher_revision_alone_makes_no_loss_certain() -> None:
    """A bump and Requorum's own test keys raise it too."""
    assert verdict(healthy(0), emptied(1), emptied(2), given=ACCEPTING).loss.startswith("Possible. Every write since")


def test_lost_gives_up_only_data_that_cannot_be_read() -> None:
    without_wal = data(0, error="the write-ahead log cannot be read")
    assert verdict(stopped(0, replace(without_wal, db=None)), emptied(1), emptied(2), given=inventory(lost=[0])).acts
    refused = verdict(stopped(0, without_wal), emptied(1), emptied(2), given=inventory(lost=[0]))
    assert codes(refused) == ["restore-would-lose-data"]
    assert not verdict(stopped(0), emptied(1), emptied(2), given=inventory(lost=[0])).acts


def test_an_unreachable_host_must_be_declared_lost_and_is_left_out() -> None:
    assert codes(verdict(emptied(0), emptied(1), unreachable(2), given=ACCEPTING)) == ["host-not-declared-lost"]
    lost = inventory(lost=[2])
    assert codes(verdict(emptied(0), emptied(1), unreachable(2, alive=True), given=lost)) == ["host-login-failed"]
    listening = replace(emptied(0), listening_peer_urls=(peer(2),))
    assert codes(verdict(listening, emptied(1), unreachable(2), given=lost)) == ["host-still-running"]
    found = verdict(emptied(0), emptied(1), unreachable(2), given=lost)
    assert (found.restore, found.missing) == (replace(TWO, token=""), names(2))


def test_a_member_without_a_host_could_not_be_fenced() -> None:
    found = verdict(healthy(0), healthy(1), given=inventory(2, accept_loss=True))
    assert codes(found) == ["member-not-in-inventory"]


@pytest.mark.parametrize(
    ("given", "wanted"),
    [(inventory(rejoin=[1, 2]), (1, 2)), (inventory(survivor=2, rejoin=[0]), (0, 2)), (inventory(rejoin=[]), (0,))],
)
def test_hosts_that_may_not_rejoin_are_only_fenced(given: Inventory, wanted: tuple[int, ...]) -> None:
    found = verdict(*map(emptied, THREE), given=given)
    assert (found.members, found.others) == (names(*wanted), names(*THREE))


def test_without_a_snapshot_the_refusal_points_to_restore() -> None:
    [problem] = verdict(*map(emptied, THREE), of=None).problems
    assert "restore the cluster from a snapshot" in problem.remedy


def test_accept_loss_left_by_a_restore_gives_up_nothing_in_a_forced_start() -> None:
    listed = members(*THREE, learners=[1])
    hosts = (
        stopped(0, data(0, listed)),
        stopped(1, data(1, listed, last=(2, 120), commit=120, consistent=120, revision=60)),
        emptied(2),
    )
    assert codes(verdict(*hosts, of=None, given=ACCEPTING)) == ["survivor-behind"]
    assert verdict(*hosts, of=None, given=inventory(survivor=0, accept_loss=True)).acts


# Resuming

STAGED = [at_stage(emptied(0), Stage.STAGED), at_stage(emptied(1), Stage.PARTIAL), emptied(2)]
SWAPPED = [restored(0, serving=False, stage=Stage.INSTALLED), *(at_stage(emptied(n), Stage.STAGED) for n in (1, 2))]
STARTED = [restored(n, serving=False, stage=Stage.INSTALLED if n else Stage.STARTED) for n in THREE]
SERVING = [restored(n, serving=n < 2, stage=Stage.STARTED) for n in THREE]


@pytest.mark.parametrize(("hosts", "fenced"), [(STAGED, THREE), (SWAPPED, THREE), (STARTED, ()), (SERVING, ())])
def test_a_resumed_restore_keeps_its_token_and_members(hosts: list[HostFacts], fenced: tuple[int, ...]) -> None:
    found = verdict(*hosts, given=inventory(rejoin=[1]))
    assert (found.verdict, found.restore, found.members) == (Verdict.RESTORE, ALL, names(*THREE))
    assert found.others == names(*fenced)


@pytest.mark.parametrize(("hosts", "may_abort"), [(STAGED, True), (SWAPPED, True), (STARTED, False)])
def test_another_snapshot_or_none_is_refused(hosts: list[HostFacts], *, may_abort: bool) -> None:
    for snapshot, code in ((OTHER, "restore-other-snapshot"), (None, "restore-unfinished")):
        [problem] = verdict(*hosts, of=snapshot, given=ACCEPTING).problems
        assert (problem.code, "abort" in problem.remedy) == (code, may_abort)
        assert "--restore /backup/a.db" in problem.remedy


def test_with_quorum_an_ordinary_run_finishes_the_restore() -> None:
    found = verdict(*SERVING, of=None)
    assert (found.verdict, found.acts, found.joiners, found.others) == (Verdict.UNFINISHED, True, names(2), ())
    assert record_for(SERVING) == as_record(marker_of(ALL))


def test_data_that_returns_before_the_start_stops_the_resumed_restore() -> None:
    assert codes(verdict(*STAGED[:2], stopped(2))) == ["restore-would-lose-data"]


def test_a_member_that_goes_away_before_the_start_is_not_dropped() -> None:
    assert codes(verdict(*STAGED[:2], unreachable(2), given=inventory(lost=[2]))) == ["restore-host-missing"]


def test_a_member_that_has_run_is_never_restored_again_under_its_id() -> None:
    wiped = replace(emptied(2), marker=marker_of(ALL))
    assert verdict(*STARTED[:2], wiped).members == names(0, 1)
    found = verdict(*SERVING[:2], wiped)
    assert (found.restore, found.joiners, found.others) == (None, names(2), names(2))


def test_a_restore_voids_the_markers_of_earlier_recoveries_and_its_own_once_finished() -> None:
    for old in (recovery_marker(2), marker_of(TWO)):
        left = drop_finished_markers(survey(restored(0, TWO), restored(1, TWO), stopped(2, marker=old)))[name(2)]
        assert isinstance(left, HostFacts)
        assert left.marker is None
    interrupted = verdict(restored(0), restored(1), replace(restored(2), marker=marker_of(ALL)))
    assert (interrupted.verdict, interrupted.acts) == (Verdict.UNFINISHED, True)


# Afterwards


def test_repeating_a_finished_restore_does_nothing() -> None:
    found = verdict(*map(restored, THREE), given=ACCEPTING)
    assert (found.verdict, found.may_continue, found.plan(RestorePlan).is_already_restored) == (
        Verdict.HEALTHY,
        True,
        True,
    )
    assert verdict(*map(restored, THREE), of=OTHER, given=ACCEPTING).verdict is Verdict.RESTORE
    down = restored(0, serving=False), emptied(1), emptied(2)
    assert codes(verdict(*down, given=ACCEPTING)) == ["restore-already-done"]
    assert verdict(*down, of=None).verdict is Verdict.LOST


@pytest.mark.parametrize(
    "hosts",
    [
        [emptied(n) for n in THREE],
        [stopped(n, replace(data(n, cluster=ALL.cluster_id), db=None, error="corrupt")) for n in THREE],
        [at_revision(healthy(n, cluster=ALL.cluster_id), 1) for n in THREE],
    ],
    ids=["gone", "corrupt", "bootstrapped"],
)
def test_after_another_total_loss_the_same_snapshot_is_restored_with_a_new_token(hosts: list[HostFacts]) -> None:
    found = verdict(*(replace(facts, restored_by=marker_of(ALL)) for facts in hosts))
    assert (found.acts, found.restore) == (True, replace(ALL, token=""))


@pytest.mark.parametrize("restore", [TWO, replace(TWO, absent=())], ids=["declared-lost", "taken-out-of-the-inventory"])
@pytest.mark.parametrize(
    "old", [stopped(2, data(2, revision=900, last=(9, 999))), stopped(2, data(2, unwritten=True)), healthy(2)]
)
def test_an_old_member_that_returns_is_fenced_and_joins(old: HostFacts, restore: Restore) -> None:
    found = verdict(restored(0, restore), restored(1, restore), old, of=None)
    assert (found.verdict, found.acts) == (Verdict.UNFINISHED, True)
    assert found.stale_members == found.others == found.joiners == names(2)
    outage = verdict(restored(0, restore, serving=False), emptied(1), old, of=None)
    assert (outage.verdict, outage.survivor, outage.stale_members) == (Verdict.LOST, name(0), names(2))


def test_an_emptied_survivor_of_an_earlier_forced_start_joins() -> None:
    found = verdict(restored(0, TWO), restored(1, TWO), replace(emptied(2), forced_by=recovery_marker(2)), of=None)
    assert (found.acts, found.joiners) == (True, names(2))


@pytest.mark.parametrize(
    "host",
    [
        replace(stopped(2), restored_by=marker_of(TWO)),
        replace(stopped(2), forced_by=replace(recovery_marker(2), recovery="20270101T000000Z")),
    ],
    ids=["has-joined-since", "forced-since"],
)
def test_data_that_is_younger_than_the_restore_is_another_history(host: HostFacts) -> None:
    assert codes(verdict(restored(0, TWO), restored(1, TWO), host, of=None)) == ["split-history"]


def test_an_unrelated_cluster_on_a_new_host_is_still_foreign() -> None:
    unrelated = replace(stopped(3, data(3, members(3), cluster=7)), conf=conf(3, [3]))
    assert codes(verdict(*map(restored, THREE), unrelated, of=None, given=inventory(4))) == ["foreign-cluster"]


def test_a_reprovisioned_member_that_bootstraps_with_the_old_token_counts_as_empty() -> None:
    found = verdict(
        restored(0, serving=False), *(stopped(n, data(n, revision=1, unwritten=True)) for n in (1, 2)), of=None
    )
    assert (found.verdict, found.acts, found.survivor) == (Verdict.LOST, True, name(0))


# The hosts and the bump


@pytest.mark.parametrize(
    ("host", "wanted"),
    [
        (emptied(2), []),
        (replace(emptied(2), conf=conf(2, ETCD_NAME="m1")), ["member-name-duplicate"]),
        (replace(emptied(2), conf=conf(2, ETCD_INITIAL_ADVERTISE_PEER_URLS=peer(0))), ["peer-url-duplicate"]),
        (replace(emptied(2), conf=conf(2, ETCD_QUOTA_BACKEND_BYTES="1000")), ["quota-too-small"]),
        (replace(emptied(2), machine=machine(2, data_free=1 << 20)), ["data-no-space"]),
        (at_stage(replace(emptied(2), machine=machine(2, data_free=1 << 20)), Stage.STAGED), []),
        (replace(emptied(2), machine=machine(2, etcd_version="3.5.30")), ["etcd-version-mismatch"]),
        (replace(emptied(2), marker=marker_of(ALL), conf=conf(2, ETCD_NAME="new")), ["restore-member-changed"]),
    ],
)
def test_each_host_is_checked(host: HostFacts, wanted: list[str]) -> None:
    hosts = [emptied(0), emptied(1), host]
    assert [problem.code for problem in check_restorable(host, hosts, hosts[0], SNAPSHOT, [])] == wanted


def test_the_coordinator_is_no_duplicate_of_itself() -> None:
    assert check_restorable(emptied(0), [emptied(0)], emptied(0), SNAPSHOT, []) == []


@pytest.mark.parametrize("earlier", [0, MARGIN, 2 * CLOCK])
def test_the_bump_exceeds_the_clock_and_any_recorded_bump(earlier: int) -> None:
    hosts = [replace(emptied(0), restored_by=marker_of(replace(ALL, bump=earlier)))]
    amount = amount_for_restore(hosts, SNAPSHOT, parse_time(NOW))
    expected = earlier + MARGIN if earlier > CLOCK else CLOCK
    assert expected <= SNAPSHOT.revision + amount < expected + 1000


@pytest.mark.parametrize("lossless", [True, False])
def test_the_bump_is_fixed_once_the_restore_has_begun(lossless: bool) -> None:
    whole = replace(SNAPSHOT, replayed=Replayed())
    resumed = replace(restored(0), marker=replace(marker_of(ALL), lossless=lossless))
    assert recall_bump([resumed], replace(ALL, bump=5), whole).amount == 5
    unbumped = recall_bump([resumed], ALL, whole)
    assert (unbumped.amount, bool(unbumped.task)) == (0, not lossless)
    assert recall_bump([resumed, at_revision(healthy(1), 40)], ALL, whole).task


@pytest.mark.parametrize(
    ("tools", "revision", "expected"),
    [
        (["3.4.27", "3.5.10"], 30, True),
        (["3.5.16", "3.4.23"], 30, False),
        ([""], 30, False),
        (["3.5.16"], CLOCK, False),
    ],
)
def test_the_tools_bump_only_if_all_can_and_no_earlier_bump_is_undone(
    tools: list[str], revision: int, expected: bool
) -> None:
    assert can_bump_on_restore(replace(SNAPSHOT, revision=revision, last_record=30), tools) is expected
