"""Kubernetes cannot start a quorum of the members that a rebuild has left out."""

from contextlib import closing
from dataclasses import replace
from itertools import combinations

import pytest

from requorum.common.decisions import Decisions
from requorum.run.change import ChangeFailedError
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.lock import LockState
from requorum.statefulset.access.session import Session
from requorum.statefulset.changes.fence import SetRange, WithdrawPod
from requorum.statefulset.changes.marker import RemoveMarker, WriteMarker
from requorum.statefulset.facts.fence import FENCE, Fence
from requorum.statefulset.rules.diagnose import find_faults
from requorum.statefulset.rules.fence import describe_fence, is_earlier_cluster
from tests.unit.statefulset.builders import (
    EMPTY,
    PLAIN,
    PODS,
    TARGET,
    absent,
    marker,
    member,
    pod,
    rebuilding,
    serving,
    survey,
    volume,
    workload,
)
from tests.unit.statefulset.fake_api import FakeApi
from tests.unit.statefulset.fake_inspector import diagnose, refusal, work_of
from tests.unit.statefulset.pod_changes import POLICY, apply

TWO = Fence("r1", ("etcd-1", "etcd-2"), size=3, cluster_id="c1")
OLD = {number: volume(number, cluster_id=0xC0, revision=900) for number in (1, 2)}
ALONE = volume(0, voters=1)


def unreachable(number):
    return absent(number, pod=pod(number), node_error="no route to host")


def fenced(*replicas, fence=TWO, scale=1):
    return survey(*replicas, of=workload(metadata={"annotations": {FENCE: fence.text()}}, spec={"replicas": scale}))


def rebuild_without(lost, size=3, policy="Parallel", **fields):
    replicas = [unreachable(number) if number in lost else absent(number) for number in range(size)]
    cluster = survey(*replicas, of=workload(spec={"replicas": size, "podManagementPolicy": policy}), **fields)
    decisions = Decisions(lost=tuple(f"etcd-{number}" for number in lost))
    return cluster, work_of(diagnose(cluster, decisions=decisions, request="replay to latest"))


@pytest.mark.parametrize("policy", ["Parallel", "OrderedReady"])
@pytest.mark.parametrize("size", [2, 3, 5])
def test_whichever_pods_are_lost_the_range_has_no_old_quorum(size, policy):
    for count in range(1, size):
        for lost in combinations(range(size), count):
            _, work = rebuild_without(lost, size, policy)
            in_range = [number for number in range(size) if f"etcd-{number}" not in work.fenced]
            old = [number for number in in_range if f"etcd-{number}" not in work.rebuild.pods]
            assert in_range == list(range(in_range[0], in_range[-1] + 1))
            assert set(work.fenced).isdisjoint(work.rebuild.pods)
            assert not old or (policy == "Parallel" and count <= size // 2)
            assert len(work.rebuild.fetched) == size - count


def test_a_lost_minority_in_the_middle_costs_no_other_member():
    assert rebuild_without([1])[1].kept == ("etcd-0", "etcd-2")


def test_without_ordinals_the_missing_fence_is_announced():
    cluster, work = rebuild_without([0, 1], has_ordinals=False)
    assert work.fenced == ()
    assert "NOT FENCED" in describe_fence(cluster, work)


def test_a_resumed_rebuild_sets_the_fence():
    begun = rebuilding("installing")
    begun = replace(begun, rebuild=replace(begun.rebuild, pods=("etcd-2",)))
    assert work_of(diagnose(survey(absent(0), absent(1), absent(2), marker=begun))).fenced == ("etcd-0", "etcd-1")


def test_returned_volumes_are_replaced_and_their_loss_is_stated():
    diagnosis = diagnose(fenced(serving(0, listed=(0,)), absent(1), absent(2)), OLD)
    work = work_of(diagnosis)
    assert (work.replaced, work.fenced, work.moves_fence) == (TWO.pods, (), True)
    assert "only etcd-1, etcd-2 had are discarded" in diagnosis.loss


def test_the_fence_does_not_choose_a_cluster_that_it_was_not_set_for():
    cluster = fenced(serving(0, listed=(0,)), absent(1), absent(2), fence=replace(TWO, cluster_id="c7"))
    refusal(diagnose(cluster, OLD), "split-history")


@pytest.mark.parametrize(("lost", "replaced", "still_fenced"), [(2, ("etcd-1",), ("etcd-2",)), (1, (), TWO.pods)])
def test_the_range_never_grows_over_a_pod_that_is_still_lost(lost, replaced, still_fenced):
    others = [unreachable(number) if number == lost else absent(number) for number in (1, 2)]
    diagnosis = diagnose(fenced(serving(0, listed=(0,)), *others), OLD, Decisions(lost=(member(lost).name,)))
    assert (work_of(diagnosis).replaced, work_of(diagnosis).fenced) == (replaced, still_fenced)


def test_an_old_majority_is_not_started_in_place_of_a_stopped_survivor():
    work = work_of(diagnose(fenced(absent(0), absent(1), absent(2)), OLD | {0: ALONE}))
    assert (work.start, work.replaced) == (("etcd-0",), TWO.pods)


def test_going_back_to_the_fenced_data_is_a_loss():
    refusal(diagnose(fenced(absent(0), absent(1), absent(2)), OLD | {0: EMPTY}), "replay-would-lose-data")


def test_a_stopped_cluster_that_the_fence_was_not_set_for_needs_a_choice():
    bootstrapped = volume(0, voters=1, cluster_id=0xC7, revision=3)
    refusal(diagnose(fenced(absent(0), absent(1), absent(2)), OLD | {0: bootstrapped}), "split-history")


@pytest.mark.parametrize("survivor", [absent(0), unreachable(0)], ids=["emptied", "lost"])
def test_the_old_cluster_is_not_adopted_silently_after_a_lifted_fence(survivor):
    cluster = fenced(survivor, serving(1), serving(2), fence=replace(TWO, cluster_id="c2"), scale=3)
    refusal(diagnose(cluster, {0: EMPTY}, Decisions(lost=("etcd-0",))), "replay-would-lose-data")


def test_a_check_reports_the_fence_and_a_recovery_sets_a_lifted_one_again():
    replicas = (serving(0, listed=(0,)), unreachable(1), unreachable(2))
    assert [problem.code for problem in find_faults(fenced(*replicas))] == ["pod-fenced"] * 2
    lifted = fenced(*replicas, scale=3)
    assert "fence-lifted" in [problem.code for problem in find_faults(lifted)]
    work = work_of(diagnose(lifted, decisions=Decisions(lost=TWO.pods)))
    assert (work.fenced, work.moves_fence) == (TWO.pods, True)


def run(api, *changes, deleted_claims=False):
    with closing(Session(Kubectl(TARGET, None, api), None, "run r1")) as session:
        session.lock.take(LockState(), is_breaking=False)
        apply(session, WriteMarker("", PLAIN, marker(deleted_claims=deleted_claims)), *changes, RemoveMarker("", PLAIN))
        return session.kubectl.workload()


@pytest.mark.parametrize("ordinals", [{}, {"ordinals": {"start": 0}}, {"ordinals": {"start": 4}}])
def test_claims_are_retained_behind_the_fence_and_the_spec_comes_back(ordinals):
    original = workload(spec={POLICY: {"whenScaled": "Delete"}, **ordinals})
    api = FakeApi(original)
    *lost, survivor = original.pods_in_range
    fence = Fence("r1", tuple(lost), 3, original.original_start)
    narrowed = run(api, SetRange("", original, 3, fence), deleted_claims=True)
    assert narrowed.pods_in_range == (survivor,)
    assert not narrowed.deletes_claims_when_scaled
    restored = run(api, SetRange("", narrowed, 3, None), deleted_claims=narrowed.fence.deleted_claims)
    assert (restored.spec, restored.annotations) == (original.spec, {})


def test_a_server_that_ignores_ordinals_is_not_patched():
    api = FakeApi(workload(spec={"replicas": 0}))
    api.unknown_fields.add("ordinals")
    with pytest.raises(ChangeFailedError, match="would start etcd-0"):
        run(api, SetRange("", PLAIN, 3, Fence("r1", ("etcd-0", "etcd-1"), 3)))
    assert {version["spec"]["replicas"] for version in api.versions} == {0}


def test_a_pod_on_an_unreachable_node_loses_its_labels():
    api = FakeApi(PLAIN, pod(2))
    api.unreachable.add("etcd-2")
    run(api, WithdrawPod("etcd-2", PLAIN))
    assert api.pods["etcd-2"]["metadata"].keys() & {"labels", "deletionTimestamp"} == {"deletionTimestamp"}


def test_a_resumed_recovery_ends_without_the_pods_that_it_has_fenced():
    cluster = fenced(serving(0, listed=(0,)), unreachable(1), unreachable(2))
    work = work_of(diagnose(replace(cluster, marker=marker())))
    assert (work.lost, work.fenced, work.replaced) == (TWO.pods, TWO.pods, ())
    refusal(diagnose(replace(cluster, marker=replace(marker(), recovery="r5"))), "node-unreachable")


def test_fenced_pods_that_serve_alone_are_the_old_cluster_even_if_the_new_id_is_unknown():
    cluster = fenced(absent(0), serving(1), serving(2), fence=replace(TWO, cluster_id=""), scale=3)
    refusal(diagnose(cluster, {0: EMPTY}), "replay-would-lose-data")


def test_fenced_pods_that_have_joined_the_new_cluster_cause_no_rebuild():
    work = work_of(diagnose(fenced(*map(serving, range(3)), scale=3)))
    assert (work.rebuild, work.kept, work.fenced, work.moves_fence) == (None, PODS, (), True)


def test_the_operator_can_choose_the_fenced_data_at_the_cost_of_the_later_writes():
    cluster = fenced(absent(0), absent(1), absent(2))
    chosen = Decisions(survivor="etcd-1")
    refusal(diagnose(cluster, OLD | {0: ALONE}, chosen), "replay-would-lose-data")
    rebuild = work_of(diagnose(cluster, OLD | {0: ALONE}, chosen | Decisions(accept_loss=True))).rebuild
    assert (rebuild.sources, rebuild.discarded) == (TWO.pods, ("etcd-0",))


def test_the_limits_of_a_fence_are_stated():
    description = describe_fence(*rebuild_without([1, 2]))
    assert "narrowed to etcd-0, so that it cannot start etcd-1, etcd-2" in description
    assert "Anything that sets the replicas lifts the fence" in description
    assert "NOT FENCED" not in description


@pytest.mark.parametrize(("data_dir", "may_erase"), [("/data/etcd", False), ("/bitnami/etcd/data", True)])
def test_the_risks_of_an_old_member_inside_the_range_are_stated(data_dir, may_erase):
    deployed = workload(args=[f"--data-dir={data_dir}"])
    cluster = survey(*(absent(number, deployed) for number in range(3)), of=deployed)
    description = describe_fence(cluster, rebuild_without([1])[1])
    assert "can start etcd-1 again, but the old members have no quorum" in description
    assert "stale data" in description
    assert ("may erase the data of etcd-1" in description) == may_erase


def test_a_resumed_recovery_does_not_give_up_a_member_that_it_has_not_fenced():
    cluster = replace(fenced(absent(0), unreachable(1), unreachable(2)), marker=marker())
    work = work_of(diagnose(cluster, {0: ALONE}))
    assert (work.start, work.lost) == (("etcd-0",), TWO.pods)


def test_a_fenced_pod_that_serves_alone_with_the_old_id_is_the_old_cluster():
    cluster = fenced(absent(0), serving(1, listed=(1,)), absent(2), fence=replace(TWO, cluster_id="c2"), scale=3)
    assert is_earlier_cluster(cluster, cluster.serving)
