"""Which history is kept, and when the operator has to decide. The comparison of the keys is a fake."""

from dataclasses import replace

import pytest

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.assessment.capabilities import HISTORIES, REPLACE, Capabilities
from requorum.hosts.diagnosis.assessment.histories import history_of, identity
from requorum.hosts.diagnosis.assessment.selection import compare_histories, select_history
from requorum.hosts.facts.host import Agreement
from requorum.run.diagnosis import RepairWork
from tests.unit.builders import (
    FIVE,
    STOPPED,
    THREE,
    conf,
    data,
    emptied,
    machine,
    members,
    name,
    names,
    node,
    process,
    recovery_marker,
    stopped,
    unit,
)
from tests.unit.hosts.diagnosis.choices import keeping
from tests.unit.hosts.diagnosis.rivals import (
    OTHER,
    THIRD,
    alarmed,
    asked,
    at_rest,
    blank,
    bootstrap,
    damaged,
    given,
    mixed_quorum,
    restored,
    select,
    serving,
    with_data,
)

CONFLICTING = ("ab", "ac", "ac")
CONTAINED = ("ab", "a", "a")
UNREADABLE = DataDir(None, None, "the WAL has a wrong checksum")


def naming(n):
    return Decisions(survivor=name(n))


def bootstrapped_at(start, n, cluster, among=THREE):
    """Return a stopped founding member, whose first request is from an etcd that was started at this time."""
    return with_data(at_rest(n, cluster, among=among, changes=bootstrap(among)), first_start=start)


# The recommendation


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        (UNDECIDED, 1),
        (Decisions(lost=names(1, 2)), 0),
        (Decisions(replace=names(1, 2)), 0),
        (Decisions(lost=names(2)), 1),
        (Decisions(lost=names(0, 1, 2)), 1),
    ],
    ids=str,
)
def test_if_every_choice_loses_writes_the_highest_revision_that_is_still_wanted_is_advised(flags, expected):
    hosts = [at_rest(0), at_rest(1, OTHER, revision=60), at_rest(2, OTHER, revision=60)]
    assert asked(select(*hosts, keys=CONFLICTING, flags=flags)) == keeping(expected)


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        pytest.param(damaged(at_rest(1, revision=60)), 1, id="damaged data with more writes"),
        pytest.param(damaged(at_rest(1, revision=40)), 0, id="damaged data that lags"),
        pytest.param(
            with_data(
                at_rest(1, revision=60), db=data(1, members(*THREE, learners=[1]), consistent=109, revision=60).db
            ),
            0,
            id="a learner with more writes",
        ),
    ],
)
def test_the_advised_survivor_is_a_voter_unless_naming_it_would_give_up_damaged_writes(second, expected):
    selection = select(at_rest(0), second, at_rest(2, OTHER, revision=20), keys=("ab", "ab", "ac"))
    assert selection.kept.names == names(0, 1)
    assert asked(selection) == keeping(expected)


def test_the_advice_keeps_the_survivor_that_the_operator_has_named():
    hosts = [at_rest(0), at_rest(1, OTHER), at_rest(2, OTHER, revision=40)]
    assert asked(select(*hosts, keys=CONFLICTING, flags=naming(2))) == keeping(2)


# A choice that loses no key


@pytest.mark.parametrize(
    "hosts",
    [
        pytest.param([at_rest(0), at_rest(1, OTHER)], id="the other is stopped"),
        pytest.param([serving(0), restored(at_rest(1, OTHER))], id="a quorum and a restore"),
        pytest.param([damaged(at_rest(0)), damaged(at_rest(1, OTHER))], id="both are damaged"),
        pytest.param(
            [damaged(with_data(at_rest(0), first_start=100)), bootstrapped_at(200, 1, OTHER)],
            id="the undamaged one was bootstrapped later",
        ),
    ],
)
def test_a_contained_history_that_nobody_can_want_is_discarded_without_a_question(hosts):
    selection = select(*hosts, keys=CONTAINED)
    assert (selection.kept.names, selection.discarded, selection.problems) == (names(0), hosts[1:], ())


@pytest.mark.parametrize(
    "hosts",
    [
        pytest.param([at_rest(0), restored(at_rest(1, OTHER))], id="the other was restored"),
        pytest.param([at_rest(0), restored(at_rest(1, OTHER)), at_rest(2, OTHER)], id="a host has joined the restore"),
        pytest.param([at_rest(0), restored(at_rest(1, OTHER)), blank(2, THIRD)], id="an empty cluster serves too"),
        pytest.param([alarmed(at_rest(0)), at_rest(1, OTHER)], id="the kept one has the CORRUPT alarm"),
        pytest.param([damaged(at_rest(0)), at_rest(1, OTHER)], id="the kept one needs a salvage"),
        pytest.param(
            [at_rest(0), replace(at_rest(1, OTHER), marker=recovery_marker(1))], id="a recovery has chosen the other"
        ),
        pytest.param(mixed_quorum(), id="the kept one has a quorum only with the other"),
    ],
)
def test_the_operator_names_the_survivor_if_a_contained_history_may_be_wanted(hosts):
    assert asked(select(*hosts, keys=CONTAINED)) == naming(0)
    assert select(*hosts, keys=CONTAINED, flags=naming(0)).problems == ()


# The comparison


def test_a_member_whose_wal_ends_before_the_forced_start_has_no_write_to_lose():
    removals = tuple(ConfChange(100 + n, "remove", node(n), "", (), 2, forced=True) for n in (1, 2))
    forced = history_of(at_rest(0, revision=60, among=[0], changes=removals))
    assert compare_histories(forced, [history_of(at_rest(1))], None).losing == []
    assert compare_histories(forced, [history_of(at_rest(1, revision=51))], None).losing == [name(1)]


def test_a_copy_is_reported_as_such_beside_a_third_history():
    selection = select(serving(0), stopped(1, data(0)), at_rest(2, OTHER), keys=CONFLICTING)
    assert [problem.code for problem in selection.problems] == ["cloned-member"]


# A stopped survivor beside a quorum whose members differ


def quorum(*, differences=(), errors=()):
    """Return three of five members. The last may differ from the others, or report an alarm."""
    hosts = [replace(serving(n, among=FIVE), agreement=Agreement(names(0, 1, 2), 50)) for n in THREE]
    api = replace(hosts[2].api, status=replace(hosts[2].api.status, errors=errors))
    if differences:
        return [*hosts[:2], replace(hosts[2], agreement=Agreement(names(2), 50, differences=differences))]
    return [*hosts[:2], replace(hosts[2], api=api)]


@pytest.mark.parametrize("running", [quorum(differences=("/a",)), quorum(errors=("alarm:CORRUPT",))])
def test_members_that_differ_do_not_stand_for_a_stopped_survivor(running):
    hosts = [*running, at_rest(3, among=FIVE), at_rest(4, among=FIVE)]
    selection = select(*hosts, flags=naming(3))
    assert selection.kept.names == names(3)
    assert asked(selection) == keeping(3)
    for flags in (UNDECIDED, naming(0)):
        assert select(*hosts, flags=flags).kept.names == names(*FIVE)


@pytest.mark.parametrize("survivor", [at_rest(3, among=FIVE), alarmed(at_rest(3, among=FIVE))])
def test_a_quorum_that_agrees_is_not_discarded_for_one_of_its_stopped_members(survivor):
    assert select(*quorum(), survivor, flags=keeping(3)).kept.names == names(0, 1, 2, 3)


def test_a_copy_that_is_chosen_over_differing_members_is_still_known_as_a_copy():
    copy = stopped(3, data(0, members(*FIVE)))
    assert select(*quorum(differences=("/a",)), copy, flags=naming(3)).kept.is_copy


# Hosts that take no part in the choice


def marked(facts, repair, details):
    """Return a host with the marker of a recovery that keeps etcd-0 and has begun a repair."""
    work = RepairWork(repair, (), tuple(details.items()))
    return replace(facts, marker=replace(recovery_marker(), repairs=(work,)))


def test_a_member_that_is_being_replaced_is_left_out_only_while_the_quorum_lasts():
    ahead = at_rest(2, OTHER, revision=60)
    replacing = {f"{node(2):x}": name(2)}
    running = [marked(serving(n, among=THREE), REPLACE, replacing) for n in (0, 1)]
    assert select(*running, ahead).problems == ()
    assert select(marked(at_rest(0), REPLACE, replacing), ahead).problems
    assert asked(select(*running, ahead, flags=naming(2))) == keeping(2)


def test_an_emptied_host_is_no_history_even_if_it_is_named():
    selection = select(at_rest(0), at_rest(1, OTHER), emptied(2), flags=keeping(2))
    assert selection.kept.names == names(0)
    assert asked(selection) == keeping(0)


def test_data_on_an_unmounted_disk_is_not_discarded_with_a_history():
    hidden = replace(stopped(2, UNREADABLE), machine=machine(2, has_wal=False, unmounted=("/var/lib/etcd",)))
    selection = select(at_rest(0, revision=60), at_rest(1, OTHER), hidden, flags=keeping(1))
    assert [facts.name for facts in selection.discarded] == [name(0)]


def test_unreadable_data_counts_until_its_host_is_declared_lost():
    hosts = [restored(at_rest(0, among=[0])), stopped(1, UNREADABLE)]
    assert asked(select(*hosts, keys=CONFLICTING)) == keeping(0)
    assert select(*hosts, keys=CONFLICTING, flags=Decisions(lost=names(1))).problems == ()


# A resumed recovery


def resumed(*, fenced=(1, 2)):
    """Return the hosts of a recovery that has decided to keep etcd-0 and to discard the cluster of the other two."""
    others = [replace(at_rest(n, OTHER), unit=unit(STOPPED, fenced=n in fenced)) for n in (1, 2)]
    details = {facts.name: identity(facts) for facts in others}
    return [marked(facts, HISTORIES, details) for facts in (at_rest(0), *others)]


def forced(survivor):
    return replace(survivor, forced_by=survivor.marker)


def test_discarded_data_is_compared_again_until_the_recovery_has_continued():
    assert select(*resumed(), keys=CONTAINED).problems == ()
    selection = select(*resumed(), keys=("ab", "acd", "acd"))
    assert asked(selection) == keeping(0)
    assert "recommended" not in selection.problems[0].remedy  # The discarded data was not considered for that.


def test_discarded_data_is_compared_again_if_one_of_its_fences_is_gone():
    survivor, *others = resumed(fenced=[1])
    assert select(forced(survivor), *others, keys=CONFLICTING).losing == list(names(1, 2))
    survivor, *others = resumed()
    assert select(forced(survivor), *others, keys=CONFLICTING).settled == tuple(others)


def test_discarded_data_is_not_compared_again_once_some_was_moved_aside():
    survivor, first, second = resumed()
    moved = replace(first, data=None, machine=machine(1, has_wal=False, data_aside=frozenset({first.marker.recovery})))
    selection = select(survivor, moved, second, keys=CONFLICTING)
    assert (selection.settled, selection.problems) == ((second,), ())


def test_a_run_does_not_ask_again_about_data_that_it_has_compared_after_the_fence():
    other = at_rest(1, OTHER)
    selection = select_history(given(), [at_rest(0), other], Capabilities(discarded={other.name: identity(other)}))
    assert (selection.settled, selection.problems) == ((other,), ())


def test_unreadable_data_is_no_longer_discarded_once_it_is_gone():
    capabilities = Capabilities(discarded={name(1): identity(stopped(1, UNREADABLE))})
    assert select_history(given(), [at_rest(0), emptied(1)], capabilities).discarded == []


def test_a_discarded_cluster_is_not_kept_because_the_survivor_is_unreachable():
    other = serving(1, OTHER)
    selection = select(marked(other, HISTORIES, {other.name: identity(other)}))
    assert selection.kept is None
    assert [facts.name for facts in selection.discarded] == [name(1)]
    assert (selection.bootstrapped, selection.exposed) == ([], [])


def test_naming_one_discarded_host_chooses_its_whole_history_again():
    selection = select(*resumed(), keys=CONFLICTING, flags=keeping(1))
    assert (selection.kept.names, selection.losing, selection.problems) == (names(1, 2), [name(0)], ())


# Unrelated clusters


def standalone(facts, n, **settings):
    """Return a host whose settings name no other member."""
    return replace(facts, conf=conf(n, among=[n], **settings))


def with_default_urls(facts, n):
    return standalone(facts, n, ETCD_INITIAL_CLUSTER="default=http://localhost:2380")


OURS = standalone(serving(0), 0)
THEIRS = standalone(at_rest(1, OTHER, among=[1]), 1)


@pytest.mark.parametrize(
    ("hosts", "keys", "flags"),
    [
        pytest.param([OURS, THEIRS], ("a", "b"), naming(0), id="stopped"),
        pytest.param([OURS, replace(THEIRS, processes=(process(),))], CONFLICTING, keeping(0), id="running"),
        pytest.param(
            [with_default_urls(OURS, 0), with_default_urls(THEIRS, 1)], ("a", "b"), naming(0), id="both list localhost"
        ),
    ],
)
def test_an_unrelated_cluster_is_discarded_only_by_name(hosts, keys, flags):
    selection = select(*hosts, keys=keys, flags=flags)
    assert [problem.code for problem in selection.problems] == ["foreign-cluster"]
    assert asked(selection) == keeping(0) | Decisions(replace=names(1))
    assert f"The cluster on {name(1)} has no ID or address in common" in selection.problems[0].summary
    assert select(*hosts, keys=keys, flags=asked(selection)).problems == ()


@pytest.mark.parametrize(
    ("other", "keys", "flags", "expected"),
    [
        pytest.param(THEIRS, ("a", ""), naming(0), UNDECIDED, id="it has no key"),
        pytest.param(THEIRS, ("a", "b"), keeping(0), UNDECIDED, id="it is stopped and its loss is accepted"),
        pytest.param(THEIRS, CONFLICTING, naming(0), keeping(0), id="a common key"),
        pytest.param(standalone(at_rest(1, OTHER), 1), ("a", "b"), naming(0), keeping(0), id="a common member"),
        pytest.param(standalone(serving(1), 1), ("a", "b"), naming(0), keeping(0), id="a common cluster ID"),
    ],
)
def test_another_cluster_needs_no_name_if_it_is_related_or_harmless_to_discard(other, keys, flags, expected):
    selection = select(OURS, other, keys=keys, flags=flags)
    assert selection.discarded == [other]
    assert asked(selection) == expected
