"""Without quorum, the mildest way is taken, and no loss goes unconfirmed."""

from dataclasses import replace

import pytest

from requorum.common.consent import LossKind
from requorum.common.decisions import Decisions
from requorum.remote.probes.disk import Room
from requorum.remote.probes.space import SEGMENT
from requorum.run.verdict import Verdict
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.rebuild import check_no_greater_loss
from requorum.statefulset.rules.work import Forecast, Work
from tests.unit.statefulset.builders import (
    EMPTY,
    PODS,
    REVISION,
    absent,
    crashing,
    leaderless,
    listing,
    pod,
    rebuilding,
    serving,
    survey,
    volume,
    workload,
)
from tests.unit.statefulset.fake_inspector import diagnose, refusal, work_of

STOPPED = survey(*map(absent, range(3)))
TWO_EMPTY = {1: EMPTY, 2: EMPTY}
COMPLETE = Forecast("the volumes", REVISION, key_count=100, size=1 << 20, highest_revision=REVISION)
LOSSY = replace(COMPLETE, revision=390, losses=("Some writes are lost.",), needs=frozenset([LossKind.REBUILD]))


@pytest.mark.parametrize("size", [1, 3, 5])
def test_intact_members_are_only_started(size):
    cluster = survey(*map(absent, range(size)))
    diagnosis = diagnose(cluster)
    assert diagnosis.verdict is Verdict.RESTARTABLE
    assert work_of(diagnosis) == Work(start=tuple(cluster.replicas), kept=tuple(cluster.replicas))


def test_a_first_pod_that_waits_for_the_later_ones_causes_no_rebuild():
    """With `OrderedReady`, the controller creates no further pod until the first is ready, which takes a quorum."""
    ordered = workload(spec={"podManagementPolicy": "OrderedReady"})
    diagnosis = diagnose(survey(leaderless(0, ordered), absent(1, ordered), absent(2, ordered), of=ordered))
    assert diagnosis.verdict is Verdict.RESTARTABLE
    assert work_of(diagnosis) == Work(start=("etcd-1", "etcd-2"), kept=PODS)


def test_an_intact_majority_starts_without_the_emptied_member():
    work = work_of(diagnose(STOPPED, {0: EMPTY}))
    assert work.rebuild is None
    assert work.start == ("etcd-1", "etcd-2")
    assert work.replaced == ("etcd-0",)


@pytest.mark.parametrize(("size", "sources"), [(3, ("etcd-0",)), (5, ("etcd-0", "etcd-1"))])
def test_a_minority_is_restored_into_every_volume(size, sources):
    cluster = survey(*map(crashing, range(size)))
    diagnosis = diagnose(cluster, dict.fromkeys(range(len(sources), size), EMPTY))
    rebuild = work_of(diagnosis).rebuild
    assert diagnosis.verdict is Verdict.LOST
    assert rebuild.sources == sources
    assert rebuild.pods == tuple(cluster.replicas)


def test_a_bootstrapped_majority_without_writes_is_not_started():
    work = work_of(diagnose(STOPPED, {0: volume(0, revision=1, last=(9, 20)), 1: volume(1, revision=1, last=(9, 20))}))
    assert work.rebuild.sources == ("etcd-2",)


def test_a_damaged_volume_that_is_ahead_is_salvaged():
    ahead = volume(2, revision=REVISION + 50, damage=("Its WAL is missing.",))
    advised = refusal(diagnose(STOPPED, {2: ahead}), "damaged-member-ahead").decisions
    assert advised == Decisions(survivor="etcd-2")
    assert "etcd-2" in work_of(diagnose(STOPPED, {2: ahead}, advised)).rebuild.sources


def test_two_histories_need_a_survivor():
    refusal(diagnose(STOPPED, other_history=("etcd-2",)), "split-history")
    diagnosis = diagnose(STOPPED, decisions=Decisions(survivor="etcd-2", accept_loss=True), other_history=("etcd-2",))
    assert work_of(diagnosis).rebuild.sources == ("etcd-2",)
    assert "etcd-0, etcd-1" in diagnosis.loss


def test_a_volume_that_cannot_be_mounted_must_be_declared_lost():
    cluster = survey(leaderless(0), crashing(1), absent(2, pod=pod(2), node_error="no route to host"))
    advised = refusal(diagnose(cluster, {1: EMPTY}), "host-not-declared-lost").decisions
    assert advised == Decisions(lost=("etcd-2",))
    work = work_of(diagnose(cluster, {1: EMPTY}, advised))
    assert work.rebuild.pods == work.restarted == ("etcd-0", "etcd-1")


def test_a_readable_volume_is_not_dropped_because_it_is_declared_lost():
    assert refusal(diagnose(STOPPED, TWO_EMPTY, Decisions(lost=("etcd-0",))), "member-declared-lost").host == "etcd-0"


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"room": Room(1 << 20)}, "data-no-space"),
        ({"work_room": Room(1 << 20)}, "snapshot-no-space"),
        ({"version": "3.6.4", "can_restore": False}, "etcdutl-missing"),
        ({"version": "3.3.27"}, "etcd-version-unsupported"),
    ],
)
def test_a_rebuild_that_could_not_finish_does_not_begin(fields, code):
    holder = replace(volume(0), listing=listing(**fields))
    assert refusal(diagnose(STOPPED, TWO_EMPTY | {0: holder}), code).host == "etcd-0"


TOO_SMALL = Volume(listing(room=Room(1 << 20)))
STUCK = survey(absent(0), absent(1), absent(2, pod=pod(2, waiting="ContainerCreating")))


@pytest.mark.parametrize(
    ("cluster", "unfit", "code"),
    [
        (STOPPED, TOO_SMALL, "data-no-space"),
        (STOPPED, Volume(listing(work_room=Room(1 << 20))), "snapshot-no-space"),
        (STUCK, EMPTY, "pod-not-started"),
    ],
)
def test_a_pod_without_data_does_not_hold_up_a_rebuild(cluster, unfit, code):
    work = work_of(diagnose(cluster, {1: EMPTY, 2: unfit}))
    assert [(problem.code, problem.host) for problem in work.left_out] == [(code, "etcd-2")]
    assert (work.rebuild.pods, work.fenced, work.unread) == (("etcd-0", "etcd-1"), ("etcd-2",), ())


def test_a_pod_is_left_out_only_if_it_has_no_writes_and_cannot_vote():
    refusal(diagnose(STUCK, {1: EMPTY}), "pod-not-started")
    refusal(diagnose(STOPPED, {2: TOO_SMALL}), "data-no-space")  # The others would only be started.
    refusal(diagnose(STOPPED, {1: EMPTY, 2: TOO_SMALL}, request="restore of ab"), "data-no-space")


def test_pods_that_could_bootstrap_a_cluster_are_left_out_only_behind_a_fence():
    volumes = {0: TOO_SMALL, 1: TOO_SMALL}
    assert work_of(diagnose(replace(STOPPED, has_ordinals=True), volumes)).fenced == ("etcd-0", "etcd-1")
    refusal(diagnose(replace(STOPPED, has_ordinals=False), volumes), "data-no-space")


@pytest.mark.parametrize(
    ("evidence", "code"),
    [
        ({"predicted": LOSSY}, "replay-would-lose-data"),
        ({"predicted": replace(LOSSY, sha256="ab"), "request": "restore of ab"}, "restore-would-lose-data"),
    ],
)
def test_a_known_loss_must_be_accepted(evidence, code):
    advised = refusal(diagnose(STOPPED, TWO_EMPTY, **evidence), code).decisions
    accepted = diagnose(STOPPED, TWO_EMPTY, advised, **evidence)
    assert work_of(accepted).stops_all
    assert "Some writes are lost." in accepted.loss


@pytest.mark.parametrize(
    ("confirmed", "stopped"),
    [
        pytest.param(COMPLETE, replace(COMPLETE, revision=399), id="an earlier revision"),
        pytest.param(COMPLETE, replace(COMPLETE, losses=("Some writes are lost.",)), id="a new loss"),
        pytest.param(LOSSY, replace(LOSSY, highest_revision=500), id="more discarded writes"),
        pytest.param(LOSSY, replace(LOSSY, key_count=60), id="fewer keys at the same revision"),
    ],
)
def test_a_greater_loss_after_the_stop_ends_the_run(confirmed, stopped):
    problems = check_no_greater_loss(confirmed, stopped, was_serving=False)
    assert [problem.code for problem in problems] == ["verdict-changed"]


def test_the_confirmed_loss_and_later_writes_that_are_kept_do_not_end_it():
    later = replace(COMPLETE, revision=410, highest_revision=410, key_count=90)
    assert check_no_greater_loss(COMPLETE, later, was_serving=True) == []
    assert check_no_greater_loss(LOSSY, LOSSY, was_serving=False) == []


def test_repeating_a_restore_discards_no_later_writes():
    restored = workload(metadata={"annotations": {"requorum/restored": "restore of ab as cluster c1 at revision 400"}})
    unchanged = survey(*map(serving, range(3)), of=restored)
    assert work_of(diagnose(unchanged, request="restore of ab")) == Work(kept=PODS)
    written = survey(*(serving(number, revision=401) for number in range(3)), of=restored)
    refusal(diagnose(written, decisions=Decisions(accept_loss=True), request="restore of ab"), "restore-already-done")


@pytest.mark.parametrize(
    ("confirmed", "was_serving", "may_continue"),
    [(LOSSY, True, True), (LOSSY, False, False), (replace(LOSSY, losses=()), True, False)],
    ids=["it was confirmed", "no client could write", "no loss was confirmed"],
)
def test_a_confirmed_loss_covers_the_writes_until_a_serving_cluster_stops(confirmed, was_serving, may_continue):
    stopped = replace(LOSSY, highest_revision=500)
    assert (check_no_greater_loss(confirmed, stopped, was_serving=was_serving) == []) == may_continue


def test_a_restore_that_has_reached_its_last_stage_is_not_begun_again():
    cluster = survey(*map(serving, range(3)), marker=rebuilding("starting", request="restore of ab"))
    assert not work_of(diagnose(cluster, request="restore of ab")).stops_all
    assert work_of(diagnose(cluster, request="restore of cd")).stops_all


def test_a_restore_replaces_every_history_and_counts_what_the_newest_loses():
    volumes = {1: volume(1, revision=REVISION + 5)}
    evidence = {"request": "restore of ab", "predicted": replace(LOSSY, sha256="ab"), "other_history": ("etcd-2",)}
    diagnosis = diagnose(STOPPED, volumes, Decisions(accept_loss=True), **evidence)
    assert diagnosis.verdict is Verdict.RESTORE
    assert "Keeping the snapshot loses 1 key that only etcd-1 has" in diagnosis.loss


@pytest.mark.parametrize(("ahead", "is_salvaged"), [(0, False), (1, True)])
def test_a_start_is_enough_if_an_intact_wal_has_the_writes_of_a_damaged_volume(ahead, is_salvaged):
    damaged = volume(2, revision=REVISION + 5 + ahead, damage=("Its WAL is missing.",))
    volumes = {1: volume(1, unapplied_writes=5), 2: damaged}
    decisions = Decisions(survivor="etcd-2" if is_salvaged else "")
    assert work_of(diagnose(STOPPED, volumes, decisions)).stops_all == is_salvaged


def test_no_majority_is_counted_while_the_member_list_may_be_changing():
    assert work_of(diagnose(STOPPED, {1: volume(1, is_changing_members=True)})).stops_all


@pytest.mark.parametrize("emptied", [{}, {2: EMPTY}], ids=["three", "two"])
def test_data_from_another_namespace_is_rebuilt_with_the_new_peer_urls(emptied):
    members = tuple(replace(listed, peer_urls=(f"http://{listed.name}.old:2380",)) for listed in volume(0).members)
    volumes = {number: volume(number, members=members) for number in range(3)}
    assert work_of(diagnose(STOPPED, volumes | emptied)).stops_all


@pytest.mark.parametrize("emptied", [{}, TWO_EMPTY], ids=["start", "rebuild"])
def test_a_voter_without_a_pod_must_be_declared_lost(emptied):
    volumes = {number: volume(number, voters=4) for number in range(3)} | emptied
    refusal(diagnose(STOPPED, volumes), "member-not-in-inventory")
    assert work_of(diagnose(STOPPED, volumes, Decisions(lost=("a3",)))).stops_all == bool(emptied)


def test_a_pod_without_a_claim_joins_after_the_rebuild():
    work = work_of(diagnose(STOPPED, {1: EMPTY, 2: Volume()}))
    assert (work.rebuild.pods, work.replaced) == (("etcd-0", "etcd-1"), ("etcd-2",))


def test_a_restore_needs_a_volume():
    diagnosis = diagnose(STOPPED, dict.fromkeys(range(3), Volume()), request="restore of ab", predicted=COMPLETE)
    assert '{"spec": {"replicas": 3}}' in refusal(diagnosis, "claim-pending").remedy


@pytest.mark.parametrize(("staged", "fits"), [(0, False), (1, True)])
def test_the_files_of_an_interrupted_restore_count_as_free_space(staged, fits):
    almost = Room(COMPLETE.size + 2 * SEGMENT - 1)
    holder = replace(volume(0), listing=listing(room=almost, staged=staged))
    assert diagnose(STOPPED, TWO_EMPTY | {0: holder}).may_continue == fits


def test_a_lossy_restore_first_offers_to_keep_the_data():
    diagnosis = diagnose(STOPPED, TWO_EMPTY, predicted=replace(LOSSY, sha256="ab"), request="restore of ab")
    remedy = refusal(diagnosis, "restore-would-lose-data").remedy
    assert remedy.index("plan without a snapshot") < remedy.index("--accept-loss")
