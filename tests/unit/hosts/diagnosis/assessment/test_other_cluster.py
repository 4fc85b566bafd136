"""A cluster that emptied hosts have bootstrapped, next to the original data."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.diagnosis.assessment.origins import has_bootstrapped_since
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.nearby_data import ExtraWrites, NearbyData
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures.abort.rules import plan_rollback
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    CLUSTER,
    conf,
    data,
    emptied,
    inventory,
    leaderless,
    members,
    name,
    names,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.diagnosis.assessment.two_clusters import REFUSAL, new, old, serving
from tests.unit.hosts.diagnosis.choices import assert_choice, decided, keeping
from tests.unit.hosts.diagnosis.messages import advice, codes, proof

ACCEPTING = inventory(survivor=0, accept_loss=True)


def others(revision: int = 3) -> list[HostFacts]:
    return [serving(n, new(n, revision=revision)) for n in (1, 2)]


@pytest.mark.parametrize("revision", [3, 500])
def test_refusal_prints_the_two_flags_however_far_the_other_cluster_is(revision: int) -> None:
    evidence = f"{name(1)} started without data and has bootstrapped another cluster."
    assert_choice(survey(stopped(0, old(0)), *others(revision)), evidence, keeps=0, discards=[1, 2], code=REFUSAL[0])


def test_blank_cluster_is_discarded_without_a_decision() -> None:
    found = diagnose(inventory(), survey(stopped(0, old(0)), *others(revision=1)))
    assert (found.verdict, found.acts, found.survivor) == (Verdict.LOST, True, name(0))
    assert found.other_cluster == found.stopped_after_abort == names(1, 2)
    assert "No user has written to it." in found.loss


def test_blank_cluster_is_never_chosen() -> None:
    found = decided(survey(stopped(0, old(0)), *others(revision=1)), keeping(1))
    assert (found.may_continue, found.other_cluster) == (False, names(1, 2))


def test_only_flags_choose_a_bootstrapped_cluster_with_writes() -> None:
    hosts = survey(stopped(0, old(0)), *others())
    assert codes(diagnose(inventory(survivor=1, accept_loss=True), hosts)) == [REFUSAL]
    assert decided(hosts, Decisions(survivor=name(1))).problems[0].decisions == keeping(1)
    found = decided(hosts, keeping(1))
    assert (found.verdict, found.acts, found.other_cluster) == (Verdict.DEGRADED, True, names(0))


def test_naming_the_survivor_is_not_enough() -> None:
    assert REFUSAL in codes(diagnose(inventory(survivor=0), survey(stopped(0, old(0)), *others())))


@pytest.mark.parametrize("is_serving", [True, False])
def test_with_the_two_lines_the_survivor_is_forced(is_serving: bool) -> None:
    hosts = others() if is_serving else [stopped(n, new(n)) for n in (1, 2)]
    found = diagnose(ACCEPTING, survey(stopped(0, old(0)), *hosts))
    assert (found.verdict, found.acts, found.survivor) == (Verdict.LOST, True, name(0))
    assert found.other_cluster == found.others == found.joiners == names(1, 2)
    assert f"only on {name(1)}, {name(2)} is lost" in found.loss
    assert f"{name(1)} bootstrapped {'yes' if is_serving else 'no'} 3 " in " ".join(proof(found).split())
    assert (found.is_survivor_exposed, found.stopped_after_abort) == (False, ())


@pytest.mark.parametrize(("second", "is_exposed"), [(leaderless, True), (stopped, False)])
def test_running_survivor_is_protected_if_the_others_can_elect_a_leader(second, is_exposed) -> None:
    hosts = survey(leaderless(0, old(0)), leaderless(1, new(1)), second(2, new(2)))
    diagnosis = diagnose(ACCEPTING, hosts)
    assert (diagnosis.verdict, diagnosis.is_survivor_exposed) == (Verdict.LOST, is_exposed)


def test_running_survivor_is_protected() -> None:
    hosts = survey(leaderless(0, old(0)), *others())
    assert f"Decide soon: etcd is running on {name(0)}" in advice(diagnose(inventory(), hosts))
    found = diagnose(ACCEPTING, hosts)
    assert (found.verdict, found.is_survivor_exposed, found.stopped_after_abort) == (Verdict.LOST, True, names(1, 2))
    baseline = marker_for(others()[0], recovery_marker(), foreign=True).found
    assert baseline is not None
    assert not baseline.starts


def test_survivor_that_has_quorum_only_with_the_other_cluster_is_forced() -> None:
    hosts = survey(serving(0, old(0)), *others(500))
    assert codes(diagnose(inventory(), hosts)) == [REFUSAL]
    found = diagnose(ACCEPTING, hosts)
    assert (found.verdict, found.acts, found.is_survivor_exposed) == (Verdict.LOST, True, True)


@pytest.mark.parametrize("cluster", [CLUSTER, 0xC2])
@pytest.mark.parametrize("revision", [3, 500])
def test_cluster_of_one_does_not_make_the_survivor_stale(cluster: int, revision: int) -> None:
    hosts = survey(leaderless(0, old(0)), emptied(1), serving(2, new(2, [2], revision=revision, cluster=cluster)))
    assert codes(diagnose(inventory(), hosts))[0] == REFUSAL
    found = diagnose(ACCEPTING, hosts)
    assert (found.verdict, found.acts, found.other_cluster, found.stale_members) == (Verdict.LOST, True, names(2), ())


def test_cluster_of_one_next_to_the_original_quorum_is_replaced_without_forcing() -> None:
    found = diagnose(ACCEPTING, survey(serving(0, old(0)), serving(1, old(1)), serving(2, new(2, [2]))))
    assert (found.verdict, found.acts, found.removals) == (Verdict.DEGRADED, True, members(2))
    assert (found.members, found.other_cluster, found.is_survivor_exposed) == (names(0, 1), names(2), False)


def test_the_other_rules_still_apply() -> None:
    found = diagnose(ACCEPTING, survey(stopped(0, old(0)), unreachable(1), serving(2, new(2, [2]))))
    assert ("host-not-declared-lost", name(1)) in codes(found)
    hiding = others()[0]
    hiding = replace(hiding, machine=replace(hiding.machine, nearby_data=("/var/lib/etcd/member.bak",)))
    assert ("misplaced-data", name(1)) in codes(diagnose(ACCEPTING, survey(stopped(0, old(0)), hiding, others()[1])))


@pytest.mark.parametrize(("end", "advised"), [(120, name(1)), (200, "")])
def test_a_copy_is_called_the_newest_only_if_it_includes_those_beside_a_bootstrapped_cluster(end, advised) -> None:
    def with_copy(facts: HostFacts, number: int, last: int) -> HostFacts:
        copied = data(number, last=(2, last), commit=last, consistent=last, revision=last - 50)
        copies = (NearbyData("/old", copied, extra=ExtraWrites(last - 100)),)
        return replace(facts, machine=replace(facts.machine, nearby_data=("/old",)), left_behind=copies)

    empty = with_copy(emptied(1), 1, 150)
    bare = stopped(2, replace(new(2), is_bare_control_plane=True, is_kubernetes=True))
    hosts = survey(stopped(0, old(0)), replace(empty, nearby_data=empty.left_behind), with_copy(bare, 2, end))
    problems = [problem for problem in diagnose(inventory(), hosts).problems if problem.code == "misplaced-data"]
    assert [problem.decisions for problem in problems] == [Decisions(survivor=advised)] * 2


def test_survivor_is_never_started_next_to_a_member_whose_data_could_not_be_read() -> None:
    """A resumed recovery would otherwise take that member for the original quorum."""
    read, unread = others(500)
    survivor = stopped(0, old(0), marker=recovery_marker())
    hosts = survey(survivor, read, replace(unread, live_data=None))
    assert codes(diagnose(inventory(), hosts)) == [REFUSAL]
    found = diagnose(ACCEPTING, hosts)
    assert (found.verdict, found.to_start) == (Verdict.LOST, ())
    assert found.other_cluster == found.others == names(1, 2)


def test_lines_left_in_the_inventory_never_discard_the_original() -> None:
    """This time the named host is the one that was emptied, and its new cluster has even overtaken the original."""
    found = diagnose(ACCEPTING, survey(serving(0, new(0, [0], revision=500)), stopped(1, old(1)), stopped(2, old(2))))
    assert (found.may_continue, codes(found)[0]) == (False, REFUSAL)
    assert f"--survivor {name(1)}" in advice(found)


@pytest.mark.parametrize(
    "on_disk",
    [
        pytest.param(replace(old(1), first_start=2000), id="same history"),
        pytest.param(replace(new(1), first_start=1000), id="same origin, as after a forced start"),
        pytest.param(replace(data(1, samples={5: (2, 222)}), first_start=2000), id="no bootstrap in the WAL"),
        pytest.param(replace(new(1), db=new(1, revision=900).db), id="restored snapshot"),
        pytest.param(replace(new(1), error="unreadable"), id="damaged"),
    ],
)
def test_other_data_is_not_taken_for_such_a_cluster(on_disk: DataDir) -> None:
    assert not has_bootstrapped_since(stopped(1, on_disk), stopped(0, old(0)))


def test_unrelated_cluster_in_the_inventory_is_discarded_only_if_it_is_named() -> None:
    stranger = replace(serving(3, new(3, [3], cluster=0xC2)), conf=conf(3, [3]))
    hosts, flags = (
        survey(stopped(0, old(0)), emptied(1), emptied(2), stranger),
        keeping(0) | Decisions(replace=names(3)),
    )
    keys = inventory(4, survivor=0, accept_loss=True)
    for found in (diagnose(inventory(4), hosts), diagnose(keys, hosts), decided(hosts, keeping(0))):
        assert (found.may_continue, codes(found)) == (False, [("foreign-cluster", "")])
        assert found.problems[0].decisions == flags
        assert "its own inventory" in advice(found)
    assert not decided(hosts, Decisions(replace=names(3))).may_continue
    found = decided(hosts, flags)
    assert (found.acts, found.survivor, found.other_cluster) == (True, name(0), names(3))


def test_long_wal_needs_a_differing_record() -> None:
    long = stopped(0, replace(old(0), samples={64: (2, 1)}))
    assert not has_bootstrapped_since(others()[0], long)
    unrelated = [replace(facts, unrelated_to=frozenset(names(0))) for facts in others()]
    assert diagnose(ACCEPTING, survey(long, *unrelated)).other_cluster == names(1, 2)
    assert diagnose(ACCEPTING, survey(long, *others(revision=1))).other_cluster == names(1, 2)


def with_long_wal(n: int) -> HostFacts:
    """Return a stopped member whose surveyed segments begin long after the bootstrap."""
    on_disk = data(n, last=(2, 900), commit=900, consistent=900, revision=800, samples={864: (2, 1)})
    return stopped(n, replace(on_disk, log=replace(on_disk.log, first_index=850), first_start=1000))


def test_stopped_cluster_with_writes_is_not_taken_for_members_behind_a_long_wal() -> None:
    """No entry is in both WALs. Only the databases show that the histories differ."""
    bootstrapped = [replace(stopped(n, new(n, revision=51)), unrelated_to=frozenset(names(0))) for n in (1, 2)]
    hosts = survey(with_long_wal(0), *bootstrapped)
    assert_choice(hosts, "2 separate histories", keeps=0, discards=[1, 2], code=REFUSAL[0])


def test_member_far_behind_a_long_wal_is_started() -> None:
    diagnosis = decided(survey(stopped(0, old(0)), with_long_wal(1), with_long_wal(2)), Decisions())
    assert (diagnosis.verdict, diagnosis.to_start, diagnosis.others) == (Verdict.RESTARTABLE, names(1, 2, 0), ())


def test_abort_does_not_take_a_cluster_of_one_for_a_forced_start() -> None:
    survivor = stopped(0, old(0))
    marker = marker_for(survivor, replace(recovery_marker(), members=member_lines(survivor)))
    hosts = survey(replace(survivor, marker=marker), emptied(1), serving(2, new(2, [2])))
    assert plan_rollback(ACCEPTING, hosts).problems == ()
