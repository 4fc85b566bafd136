"""Emptied kubeadm nodes that boot again: the first bootstraps a cluster, the second crashes and the last rejoins."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.nearby_data import ExtraWrites, NearbyData
from requorum.hosts.procedures.decision import give_verdict
from requorum.hosts.procedures.restore.rules import diagnose_restore
from requorum.hosts.recovery.run import Run
from requorum.inventory import Inventory
from requorum.inventory.decisions import with_decisions
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    data,
    emptied,
    inventory,
    leaderless,
    members,
    name,
    names,
    node,
    peer,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.diagnosis.assessment.kubeadm_nodes import bare, kubeadm
from tests.unit.hosts.diagnosis.assessment.two_clusters import REFUSAL, bootstrap, new, serving
from tests.unit.hosts.diagnosis.messages import advice, codes, proof
from tests.unit.hosts.procedures.restore.restores import SNAPSHOT

GROWN = (*bootstrap([0]), *(ConfChange(20 * n, "add", node(n), f"m{n}", (peer(n),), term=2) for n in (1, 2)))


def diagnosed(*hosts: HostFacts | UnreachableHost, using: Inventory | None = None) -> HostDiagnosis:
    return diagnose(using or inventory(), survey(*(kubeadm(f) if isinstance(f, HostFacts) else f for f in hosts)))


def original(n: int, **more: object) -> DataDir:
    found = data(n, **{"changes": GROWN, "samples": {5: (2, 111)}, **more})  # type: ignore[arg-type]
    return replace(found, first_start=1000, user_keys=("/registry/configmaps/kube-system/kubeadm-config",))


def crashing(n: int) -> HostFacts:
    """Return a node whose etcd has created a database, and has exited before it created a WAL."""
    facts = emptied(n)
    return replace(facts, machine=replace(facts.machine, data_entries=("member",)))


def rejoined(**more: object) -> DataDir:
    found = original(2, last=(3, 100), **more)
    assert found.log is not None
    return replace(found, log=replace(found.log, empty_vote_term=3))


def elected() -> DataDir:
    return original(0, last=(3, 100))


@pytest.mark.parametrize("survivor", [1, 2])
@pytest.mark.parametrize("first", [serving(0, bare()), stopped(0, bare()), serving(0, new(0, [0], revision=1))])
def test_bare_cluster_on_the_first_node_needs_no_inventory_lines(first: HostFacts, survivor: int) -> None:
    found = diagnosed(first, leaderless(survivor, original(survivor)), crashing(3 - survivor))
    assert (found.verdict, found.acts, found.survivor) == (Verdict.LOST, True, name(survivor))
    assert (found.other_cluster, found.joiners, found.settling) == (names(0), names(0, 3 - survivor), False)
    assert f"The other cluster on {name(0)} is discarded. No user has written to it." in found.loss
    assert "accept_loss" not in found.loss


def test_it_is_recognized_next_to_a_wal_that_has_moved_on() -> None:
    long_lived = original(1, changes=(), samples={9000: (7, 1)}, last=(7, 9000), commit=9000, consistent=9000)
    found = diagnosed(serving(0, bare()), leaderless(1, long_lived), crashing(2))
    assert (found.verdict, found.acts, found.other_cluster) == (Verdict.LOST, True, names(0))


def test_an_abort_never_starts_it_again() -> None:
    assert diagnosed(serving(0, bare()), stopped(1, original(1)), crashing(2)).stopped_after_abort == names(0)


def test_nodes_that_list_only_themselves_each_bootstrap_a_cluster() -> None:
    own = [replace(new(n, [n], revision=300, cluster=0xD0 + n), is_bare_control_plane=True) for n in (1, 2)]
    found = diagnosed(leaderless(0, original(0)), serving(1, own[0]), serving(2, own[1]))
    assert (found.verdict, found.acts, found.survivor) == (Verdict.LOST, True, name(0))
    assert found.other_cluster == found.joiners == names(1, 2)


def test_a_wrong_clock_does_not_make_it_the_original() -> None:
    found = diagnosed(serving(0, replace(bare(), first_start=5)), leaderless(1, original(1)), crashing(2))
    assert (found.verdict, found.acts, found.survivor) == (Verdict.LOST, True, name(1))


def test_a_users_write_keeps_the_refusal() -> None:
    written = replace(bare(), is_bare_control_plane=False, user_keys=("/registry/secrets/default/new",))
    hosts = (serving(0, written), leaderless(1, original(1)), crashing(2))
    found = diagnosed(*hosts)
    assert (found.verdict, codes(found)[0]) == (Verdict.UNPROVEN, REFUSAL)
    assert "A user may have written to it: /registry/secrets/default/new." in proof(found)
    assert f"--survivor {name(1)} --accept-loss" in advice(found)
    assert diagnosed(*hosts, using=inventory(survivor=1, accept_loss=True)).acts


@pytest.mark.parametrize("first", [serving(0, bare()), stopped(0, bare())], ids=["serving", "stopped"])
def test_its_refusal_begins_with_the_renamed_data(first: HostFacts) -> None:
    damaged = replace(original(0), db=None, error="the database cannot be read")
    copy = NearbyData("/var/lib/etcd/member.bak", damaged, extra=ExtraWrites(40, has_diverged=True))
    found = diagnosed(replace(first, left_behind=(copy,)), using=inventory(1))
    assert [code for code, _ in codes(found)] == ["data-left-behind", "empty-control-plane"]
    assert "cp -aT /var/lib/etcd/member.bak" in advice(found)


def test_the_other_nodes_come_before_a_restore_if_the_inventory_has_only_this_one() -> None:
    [problem] = diagnosed(serving(0, bare()), using=inventory(1)).problems
    [command] = [line for line in problem.remedy.splitlines() if line.startswith(" ")]
    assert problem.code == "empty-control-plane"
    assert "init --from-host" in command


def test_it_is_never_the_survivor_even_if_named() -> None:
    named = inventory(survivor=0, accept_loss=True)
    found = diagnosed(serving(0, bare()), leaderless(1, original(1)), crashing(2), using=named)
    assert (found.may_continue, codes(found)) == (False, [("survivor-not-eligible", "")])


@pytest.mark.parametrize("lost", [(), (1, 2)])
def test_it_is_not_healthy_while_the_other_nodes_are_unreachable(lost: tuple[int, ...]) -> None:
    found = diagnosed(serving(0, bare()), unreachable(1), unreachable(2), using=inventory(lost=lost))
    assert (found.verdict, codes(found)[0]) == (Verdict.UNPROVEN, ("empty-control-plane", name(0)))


@pytest.mark.parametrize("first", [serving(0, bare()), stopped(0, bare())])
def test_emptied_nodes_do_not_join_it(first: HostFacts) -> None:
    found = diagnosed(first, crashing(1), crashing(2))
    assert (found.may_continue, codes(found)[0]) == (False, ("empty-control-plane", name(0)))
    assert "--restore" in advice(found)


@pytest.mark.parametrize("first", [serving(0, bare()), stopped(0, bare())])
def test_a_restore_loses_nothing_with_it(first: HostFacts) -> None:
    hosts = survey(*map(kubeadm, (first, crashing(1), crashing(2))))
    found = diagnose_restore(inventory(), hosts, SNAPSHOT)
    assert (found.verdict, found.acts) == (Verdict.RESTORE, True)


def test_next_to_the_original_quorum_it_is_replaced_without_forcing() -> None:
    found = diagnosed(serving(0, bare()), serving(1, original(1)), serving(2, original(2)))
    assert (found.verdict, found.acts, found.removals) == (Verdict.DEGRADED, True, members(0))


def test_quorum_restored_by_the_last_node_is_given_up_for_a_bump() -> None:
    found = diagnosed(serving(0, elected()), crashing(1), serving(2, rejoined()))
    assert (found.verdict, found.acts, found.survivor, found.rejoined) == (Verdict.LOST, True, name(0), names(2))
    assert (found.joiners, found.settling) == (names(1, 2), False)
    assert "No member responds" not in proof(found)


def rejoined_first() -> DataDir:
    """Return the data of a first node that wrote its bootstrap entry, and then voted for the survivor."""
    found = original(0, last=(3, 100))
    return replace(found, log=replace(found.log, blank_vote_term=3))


def test_quorum_restored_by_the_first_node_is_given_up_for_a_bump() -> None:
    found = diagnosed(serving(0, rejoined_first()), serving(1, original(1, last=(3, 100))), crashing(2))
    assert (found.verdict, found.acts, found.survivor, found.rejoined) == (Verdict.LOST, True, name(1), names(0))


def test_healthy_cluster_to_which_both_nodes_have_returned_is_given_up_for_a_bump() -> None:
    found = diagnosed(serving(0, rejoined_first()), serving(1, original(1, last=(3, 100))), serving(2, rejoined()))
    assert (found.verdict, found.acts, found.survivor, found.rejoined) == (Verdict.LOST, True, name(1), names(0, 2))


@pytest.mark.parametrize(("last", "verdict"), [(100, Verdict.LOST), (80, Verdict.RESTARTABLE)])
def test_once_they_are_stopped_the_survivor_must_have_what_both_committed(last: int, verdict: Verdict) -> None:
    survivor = original(1, last=(3, last), commit=last, consistent=last, revision=last // 2)
    marked = {"marker": recovery_marker()}
    found = diagnosed(
        stopped(0, rejoined_first(), **marked), stopped(1, survivor, **marked), stopped(2, rejoined(), **marked)
    )
    assert found.verdict is verdict


def test_that_verdict_outlasts_the_fences() -> None:
    marker = recovery_marker()
    found = diagnosed(stopped(0, elected(), marker=marker), crashing(1), stopped(2, rejoined(), marker=marker))
    assert (found.verdict, found.acts, found.survivor) == (Verdict.LOST, True, name(0))


def test_both_at_once() -> None:
    found = diagnosed(serving(0, bare()), serving(1, original(1, last=(3, 100))), serving(2, rejoined()))
    assert (found.verdict, found.acts, found.survivor) == (Verdict.LOST, True, name(1))
    assert (found.other_cluster, found.rejoined) == (names(0), names(2))


@pytest.mark.parametrize(("version", "bump"), [("3.6.0", None), ("3.5.16", False)])
def test_without_a_bump_the_quorum_stays_and_the_loss_is_stated(version: str, bump: bool | None) -> None:
    hosts = (kubeadm(f, version) for f in (serving(0, elected()), crashing(1), serving(2, rejoined())))
    hosts = (replace(f, machine=replace(f.machine, missing=("setpriv",))) for f in hosts)  # no sandbox, no etcdutl
    found = diagnose(replace(inventory(), etcd=replace(inventory().etcd, bump_revision=bump)), survey(*hosts))
    assert (found.verdict, found.acts, found.removals) == (Verdict.DEGRADED, True, members(1))
    assert "Restart every client" in found.loss


def test_an_ordinary_quorum_is_never_forced() -> None:
    added_since = (*GROWN[::2], ConfChange(90, "add", node(1), "m1", (peer(1),), term=3))
    for last in (original(2, last=(3, 100)), rejoined(changes=added_since)):
        found = diagnosed(serving(0, elected()), crashing(1), serving(2, last))
        assert (found.verdict, found.rejoined) == (Verdict.DEGRADED, ())
    assert not diagnosed(serving(0, elected()), stopped(1, original(1)), serving(2, rejoined())).acts
    assert not diagnosed(serving(0, elected()), unreachable(1), serving(2, rejoined())).acts


def test_a_rejoined_node_with_more_committed_entries_is_not_discarded() -> None:
    behind = original(0, last=(3, 80), commit=80, consistent=80, revision=40)
    assert diagnosed(stopped(0, behind), crashing(1), stopped(2, rejoined())).verdict is Verdict.RESTARTABLE


def test_the_survey_waits_for_a_node_that_is_about_to_rejoin_or_bootstrap() -> None:
    assert diagnosed(emptied(0), crashing(1), leaderless(2, original(2))).settling
    assert diagnosed(leaderless(0, original(0)), crashing(1), emptied(2)).settling
    assert diagnosed(leaderless(0, elected()), crashing(1), leaderless(2, rejoined())).settling
    assert not diagnosed(leaderless(0, original(0)), emptied(1), crashing(2)).settling


def verdict_of(folder: Path, *hosts: HostFacts, using: Inventory | None = None) -> HostDiagnosis:
    """Return what a run makes of the diagnosis."""
    run = Run("plan", using or inventory(), folder, "20261219T180000Z", "eve@desk", 1, ())
    run.survey = survey(*map(kubeadm, hosts))
    run.adopt_recovery()
    return give_verdict(run)


@pytest.mark.parametrize("key", [None, 0], ids=["without a key", "with the inventory's key"])
def test_a_restored_quorum_that_takes_writes_is_forced_only_with_the_flag(key: int | None, tmp_path: Path) -> None:
    hosts = (serving(0, elected()), crashing(1), serving(2, rejoined()))
    refusal = verdict_of(tmp_path, *hosts, using=inventory(survivor=key))
    [problem] = refusal.problems
    assert (refusal.verdict, refusal.acts) == (Verdict.UNPROVEN, False)
    assert (problem.code, problem.decisions) == ("force-not-requested", Decisions(survivor=name(0)))

    forced = verdict_of(tmp_path, *hosts, using=with_decisions(inventory(), problem.decisions))
    assert (forced.verdict, forced.acts, forced.survivor) == (Verdict.LOST, True, name(0))


def test_a_confirmed_force_is_resumed_without_the_flag(tmp_path: Path) -> None:
    survivor = replace(serving(0, elected()), marker=recovery_marker())
    resumed = verdict_of(tmp_path, survivor, crashing(1), serving(2, rejoined()))
    assert (resumed.verdict, resumed.acts) == (Verdict.LOST, True)


def test_a_bare_control_plane_is_replaced_without_the_flag(tmp_path: Path) -> None:
    diagnosis = verdict_of(tmp_path, serving(0, bare()), leaderless(1, original(1)), crashing(2))
    assert (diagnosis.verdict, diagnosis.acts) == (Verdict.LOST, True)
