"""Members that were added and have never started."""

from dataclasses import replace

import pytest

from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.hazards.misplaced_data import COPY_PREFIX
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.unstarted import has_unplaced_member
from requorum.hosts.facts.marker import Baseline
from requorum.hosts.procedures.abort.rules import plan_rollback
from requorum.run.loss import Unread
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    data,
    emptied,
    healthy,
    inventory,
    leaderless,
    machine,
    member,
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
from tests.unit.hosts.diagnosis.messages import advice, codes, proof

NAMED = f"a9 was added at {peer(9)} and has never started."
NOT_LISTED = [("member-not-in-inventory", "")]
GROWING = members(0, 9, unstarted=[9])
ADDITION = ConfChange(100, "add", node(9), "", (peer(9),))


def on_3_5(found: DataDir) -> DataDir:
    assert found.db is not None
    return replace(found, db=replace(found.db, term=2))


def test_member_that_cost_the_quorum_is_dropped_and_the_intended_host_joins() -> None:
    found = diagnose(inventory(2), survey(leaderless(0, data(0, GROWING)), emptied(1)))
    assert (found.verdict, found.acts, found.joiners, found.missing) == (Verdict.LOST, True, names(1), ())
    assert (found.unstarted, found.unknown_members) == ((member(9, started=False),), ())
    assert "No write is unaccounted for" in found.loss
    assert NAMED in proof(found)


def test_a_copy_that_was_put_back_may_still_lack_writes() -> None:
    copy = data(0, GROWING)
    host = replace(leaderless(0, copy), machine=machine(0, data_entries=("member", f"{COPY_PREFIX}{copy.last[1]}-r1")))
    assert diagnose(inventory(2), survey(host, emptied(1))).possible_loss.unread is Unread.UNKNOWN


def test_uncommitted_addition_is_dropped_too() -> None:
    adding = data(0, members(0, 1, 2), changes=(ADDITION,))
    found = diagnose(inventory(), survey(stopped(0, adding), emptied(1), emptied(2)))
    assert ("unstarted-member-unverified", "") in codes(found)
    pair = data(0, members(0, 1), changes=(ADDITION,))
    found = diagnose(inventory(2, survivor=0, accept_loss=True), survey(stopped(0, pair), emptied(1)))
    assert (found.verdict, found.unstarted) == (Verdict.LOST, (member(9, started=False),))


@pytest.mark.parametrize(("learners", "verdict"), [([], Verdict.DEGRADED), ([9], Verdict.UNFINISHED)])
def test_with_quorum_it_is_removed_and_is_not_missing(learners: list[int], verdict: Verdict) -> None:
    listed = members(0, 1, 2, 9, unstarted=[9], learners=learners)
    found = diagnose(inventory(), survey(*(healthy(n, listed) for n in range(3))))
    assert (found.verdict, found.acts, found.removals) == (verdict, True, listed[3:])
    assert (found.missing, found.unknown_members, found.others) == ((), (), ())
    assert NAMED in proof(found)
    assert "promoted" not in proof(found)


def test_host_that_was_added_with_a_wrong_port_joins_under_its_own_url() -> None:
    wrong = replace(member(2, started=False), peer_urls=("http://10.0.0.12:2379",))
    listed = (*members(0, 1), wrong)
    found = diagnose(inventory(), survey(healthy(0, listed), healthy(1, listed), emptied(2)))
    assert (found.acts, found.removals, found.others, found.joiners) == (True, (wrong,), names(2), names(2))


def test_host_that_was_added_correctly_keeps_its_entry() -> None:
    listed = members(0, 1, 2, unstarted=[2])
    found = diagnose(inventory(), survey(healthy(0, listed), healthy(1, listed), emptied(2)))
    assert (found.removals, found.joiners) == ((), names(2))


def test_unstarted_learner_is_named_without_quorum() -> None:
    listed = members(0, 1, 2, 9, unstarted=[9], learners=[9])
    found = diagnose(inventory(), survey(stopped(0, data(0, listed)), emptied(1), emptied(2)))
    assert (found.verdict, found.acts) == (Verdict.LOST, True)
    assert f"Learner {NAMED}" in proof(found)


def test_member_whose_url_accepts_connections_is_not_dropped() -> None:
    alone = replace(leaderless(0, data(0, GROWING)), listening_peer_urls=(peer(9),))
    assert codes(diagnose(inventory(1), survey(alone))) == NOT_LISTED
    listed = members(0, 1, 9, unstarted=[9])
    serving = replace(healthy(0, listed), listening_peer_urls=(peer(9),))
    assert codes(diagnose(inventory(2), survey(serving, healthy(1, listed)))) == NOT_LISTED


def test_unreachable_host_at_its_address_must_still_be_declared_lost() -> None:
    found = diagnose(inventory(2), survey(leaderless(0, data(0, members(0, 1, unstarted=[1]))), unreachable(1)))
    assert codes(found) == [("host-not-declared-lost", name(1))]


def test_start_in_the_wal_counts_although_the_database_lacks_the_name() -> None:
    announced = replace(data(0, GROWING), announced=frozenset({node(9)}))
    assert codes(diagnose(inventory(1), survey(leaderless(0, announced)))) == NOT_LISTED


def test_database_of_3_5_needs_the_addition_in_the_wal() -> None:
    assert codes(diagnose(inventory(1), survey(leaderless(0, on_3_5(data(0, GROWING)))))) == NOT_LISTED
    added = on_3_5(data(0, GROWING, changes=(replace(ADDITION, index=90),)))
    assert diagnose(inventory(1), survey(leaderless(0, added))).verdict is Verdict.LOST


def test_member_that_could_have_continued_with_the_lost_ones_needs_accept_loss() -> None:
    listed = members(0, 1, 2, 9, unstarted=[9])
    hosts = survey(stopped(0, data(0, listed)), emptied(1), emptied(2))
    refused = diagnose(inventory(), hosts)
    assert ("unstarted-member-unverified", "") in codes(refused)
    assert f"`--survivor {name(0)} --accept-loss`" in advice(refused)
    accepted = diagnose(inventory(survivor=0, accept_loss=True), hosts)
    assert (accepted.verdict, accepted.missing) == (Verdict.LOST, ())
    assert "If member a9 has started after all" in accepted.loss


def test_two_of_four_voters_are_in_every_quorum() -> None:
    listed = members(0, 1, 2, 9, unstarted=[9])
    found = diagnose(inventory(), survey(stopped(0, data(0, listed)), stopped(1, data(1, listed)), emptied(2)))
    assert (found.verdict, found.acts) == (Verdict.LOST, True)
    assert found.possible_loss.assess(()).extent == "none"


def test_abort_needs_no_host_for_it() -> None:
    survivor = leaderless(0, data(0, GROWING))
    baseline = Baseline("activating", "enabled", False, True, True, survivor.conf.sha256)
    marker = replace(recovery_marker(), members=member_lines(survivor), found=baseline)
    assert plan_rollback(inventory(1), survey(replace(survivor, marker=marker))).problems == ()


def test_only_a_url_that_no_host_advertises_is_probed() -> None:
    assert has_unplaced_member([leaderless(0, data(0, GROWING))])
    assert has_unplaced_member([leaderless(0, data(0, members(0), changes=(ADDITION,)))])
    assert not has_unplaced_member([leaderless(0, data(0, members(0, 1, unstarted=[1]))), emptied(1)])
