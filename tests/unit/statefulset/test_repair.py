"""With quorum, a member is replaced only if the serving cluster has all of its data."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.api.responses import Member, MemberList
from requorum.remote.probes.disk import Room
from requorum.run.verdict import Verdict
from requorum.statefulset.facts.log import ContainerLog
from requorum.statefulset.facts.marker import Replacement
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.diagnose import find_faults
from requorum.statefulset.rules.work import Work
from tests.unit.statefulset.builders import (
    ARGUMENTS,
    CLUSTER_ID,
    EMPTY,
    PODS,
    REVISION,
    absent,
    crashing,
    listing,
    marker,
    member,
    serving,
    survey,
    volume,
    workload,
)
from tests.unit.statefulset.fake_inspector import diagnose, refusal, work_of

ONE_DOWN = survey(serving(0), serving(1), crashing(2))
HEALTHY = survey(*map(serving, range(3)))


def beside_new_quorum(revision, **fields):
    """Two emptied pods have bootstrapped a cluster with the old ID. etcd-2 has the real data."""
    return survey(serving(0, revision=revision), serving(1, revision=revision), crashing(2), **fields)


def test_a_healthy_cluster_needs_no_work():
    diagnosis = diagnose(HEALTHY)
    assert diagnosis.verdict is Verdict.HEALTHY
    assert work_of(diagnosis) == Work(kept=PODS)


@pytest.mark.parametrize(
    "broken",
    [
        pytest.param(EMPTY, id="empty"),
        pytest.param(volume(2, member_id=0xDEAD), id="an earlier ID"),
        pytest.param(volume(1), id="the ID of another member"),
        pytest.param(volume(2, damage=("Its WAL is truncated.",)), id="damaged"),
        pytest.param(volume(2, listing=listing(stored_id="")), id="an empty member_id"),
        pytest.param(volume(2, listing=listing(has_removal_log=True)), id="member_removal.log"),
    ],
)
def test_only_the_broken_member_is_replaced(broken):
    diagnosis = diagnose(ONE_DOWN, {2: broken})
    work = work_of(diagnosis)
    assert diagnosis.verdict is Verdict.DEGRADED
    assert work.replaced == work.restarted == ("etcd-2",)
    assert not work.stops_all


def test_a_removed_member_is_replaced():
    cluster = survey(serving(0, listed=(0, 1)), serving(1, listed=(0, 1)), crashing(2))
    [replacement] = work_of(diagnose(cluster)).replacements
    assert replacement.pod == "etcd-2"
    assert "removed" in replacement.reason


def test_a_new_member_needs_room_beside_the_old_files():
    refusal(diagnose(ONE_DOWN, {2: Volume(listing(room=Room(1 << 20)))}), "data-no-space")


@pytest.mark.parametrize("revision", [1, 5])
def test_a_new_quorum_does_not_displace_a_damaged_database(revision):
    damaged = volume(2, revision=0, has_writes=True, last=(2, 410), damage=("Its database is damaged.",))
    problem = refusal(diagnose(beside_new_quorum(revision), {2: damaged}), "split-history")
    assert problem.decisions.survivor not in ("etcd-0", "etcd-1"), "the advised command discards the real data"


def test_a_new_quorum_does_not_displace_a_member_whose_replacement_has_begun():
    begun = marker(replacements=(Replacement("etcd-2", "It has been removed.", "a2"),))
    assert work_of(diagnose(beside_new_quorum(1, marker=begun))).rebuild.sources == ("etcd-2",)


def test_a_quorum_without_any_write_is_discarded_unasked():
    rebuild = work_of(diagnose(beside_new_quorum(1))).rebuild
    assert (rebuild.sources, rebuild.discarded) == (("etcd-2",), ("etcd-0", "etcd-1"))


@pytest.mark.parametrize("accept_loss", [False, True])
def test_a_quorum_without_any_write_cannot_be_chosen_over_the_data(accept_loss):
    diagnosis = diagnose(beside_new_quorum(1), decisions=Decisions(survivor="etcd-0", accept_loss=accept_loss))
    assert refusal(diagnosis, "survivor-not-eligible").decisions == Decisions(survivor="etcd-2")


def test_it_can_be_chosen_over_damage_that_shows_no_write():
    damaged = {2: volume(2, revision=0, has_writes=True, damage=("Its database is damaged.",))}
    refusal(diagnose(beside_new_quorum(1), damaged, Decisions(survivor="etcd-0")), "split-history")
    chosen = Decisions(survivor="etcd-0", accept_loss=True)
    assert work_of(diagnose(beside_new_quorum(1), damaged, chosen)).replaced == ("etcd-2",)


@pytest.mark.parametrize("revision", [5, REVISION + 100])
def test_no_survivor_is_advised_if_each_side_has_other_writes(revision):
    diagnosis = diagnose(beside_new_quorum(revision), other_history=("etcd-2",))
    assert not refusal(diagnosis, "split-history").decisions


@pytest.mark.parametrize("revision", [1, 5])
def test_choosing_the_failed_member_rebuilds_from_its_data(revision):
    chosen = Decisions(survivor="etcd-2", accept_loss=revision > 1)
    rebuild = work_of(diagnose(beside_new_quorum(revision), decisions=chosen, other_history=("etcd-2",))).rebuild
    assert rebuild.sources == ("etcd-2",)
    assert rebuild.pods == PODS


def test_choosing_the_new_quorum_names_the_loss():
    chosen = Decisions(survivor="etcd-0", accept_loss=True)
    diagnosis = diagnose(beside_new_quorum(5), decisions=chosen, other_history=("etcd-2",))
    assert work_of(diagnosis).replaced == ("etcd-2",)
    assert "etcd-2" in diagnosis.loss


def test_ready_pods_with_different_data_need_a_survivor():
    diagnosis = diagnose(survey(serving(0, revision=2), serving(1, revision=2), serving(2)))
    problem = refusal(diagnosis, "split-history")
    assert "etcd-2: revision 400" in problem.summary
    assert "--survivor" in problem.remedy
    assert not problem.decisions


@pytest.mark.parametrize(
    "cluster",
    [
        beside_new_quorum(5),
        survey(serving(0, revision=2), serving(1, revision=2), serving(2)),
        survey(absent(0), absent(1), absent(2)),
    ],
    ids=["one history serves", "both serve", "none serves"],
)
def test_a_choice_says_once_for_each_history_what_keeping_it_loses(cluster):
    summary = refusal(diagnose(cluster, other_history=("etcd-2",)), "split-history").summary
    assert [line for line in summary.splitlines() if "Keeping" in line] == [
        "- Keeping etcd-0 loses 1 key that only etcd-2 has: /etcd-2.",
        "- Keeping etcd-2 loses 1 key that only etcd-0 has: /etcd-0.",
    ]


def test_a_requested_replacement_must_leave_a_quorum():
    assert work_of(diagnose(HEALTHY, decisions=Decisions(replace=("etcd-1",)))).replaced == ("etcd-1",)
    refusal(diagnose(ONE_DOWN, decisions=Decisions(replace=("etcd-1",))), "quorum-depends-on-replaced-member")


def test_a_member_without_a_pod_is_removed_only_if_it_is_declared_lost():
    cluster = survey(*(serving(number, listed=(0, 1, 2, 3)) for number in range(3)))
    refusal(diagnose(cluster), "member-not-in-inventory")
    assert work_of(diagnose(cluster, decisions=Decisions(lost=("a3",)))).removals == (0xA3,)


def test_a_full_quota_is_repaired_unless_the_current_keys_fill_it():
    cluster = survey(*(serving(number, alarms=("memberID:160 alarm:NOSPACE",)) for number in range(3)))
    assert work_of(diagnose(cluster)) == Work(frees_space=True, kept=PODS)
    refusal(diagnose(cluster, {0: volume(0, live_size=2 << 30)}), "quota-full")


def test_a_member_that_crashes_on_data_without_a_visible_fault_is_replaced():
    cluster = survey(serving(0), serving(1), crashing(2, log=ContainerLog(crash="tocommit(9) is out of range")))
    assert work_of(diagnose(cluster)).replaced == ("etcd-2",)


def test_a_member_that_fails_for_an_unknown_reason_is_replaced_only_on_request():
    refusal(diagnose(ONE_DOWN), "member-exits")
    diagnosis = diagnose(ONE_DOWN, decisions=Decisions(replace=("etcd-2",)))
    assert [(replacement.pod, replacement.old_id) for replacement in work_of(diagnosis).replacements] == [
        ("etcd-2", "a2")
    ]
    assert diagnosis.loss.startswith("None")


@pytest.mark.parametrize(("old_id", "replaced"), [("a1", ("etcd-1",)), ("dead", ())], ids=["not yet", "already"])
def test_a_repeated_request_replaces_a_member_once(old_id, replaced):
    cluster = replace(HEALTHY, marker=marker(replacements=(Replacement("etcd-1", "You have asked for that.", old_id),)))
    assert work_of(diagnose(cluster, decisions=Decisions(replace=("etcd-1",)))).replaced == replaced


def test_one_serving_member_is_evidence_of_a_quorum():
    work = work_of(diagnose(survey(serving(0), absent(1), absent(2))))
    assert work == Work(start=("etcd-1", "etcd-2"), kept=PODS)


def test_the_loss_of_a_member_without_a_pod_is_unknown():
    cluster = survey(*(serving(number, listed=(0, 1, 2, 3)) for number in range(3)))
    assert diagnose(cluster, decisions=Decisions(lost=("a3",))).loss.startswith(
        "Possible. The data of the member a3 was not read"
    )
    refusal(diagnose(cluster, decisions=Decisions(lost=("a4",))), "member-not-in-inventory")


@pytest.mark.parametrize("known", [ARGUMENTS[:2], ARGUMENTS[1:]], ids=["no peer URL", "no name"])
def test_a_member_is_not_offered_as_lost_if_it_may_be_that_of_a_failed_pod(known):
    opaque = workload(command=["/entrypoint"], args=known)
    faults = find_faults(survey(serving(0, opaque), serving(1, opaque), crashing(2, opaque), of=opaque))
    assert "config-setting-missing" not in [problem.code for problem in faults], "its peer URL has the pod's name"
    by_address = MemberList(
        CLUSTER_ID, (member(0), member(1), Member(0xA2, "c", ("http://192.0.2.3:2380",), (), False))
    )
    replicas = [replace(serving(number, opaque), members=by_address) for number in (0, 1)]
    codes = [problem.code for problem in find_faults(survey(*replicas, crashing(2, opaque), of=opaque))]
    assert "config-setting-missing" in codes
    assert "member-not-in-inventory" not in codes
