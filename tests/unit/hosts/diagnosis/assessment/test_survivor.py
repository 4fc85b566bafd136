"""A member that cannot be forced has more data than the survivor."""

from dataclasses import replace
from typing import Any

import pytest

from requorum.common.decisions import Decisions
from requorum.common.problems import Evidence
from requorum.etcd.api.responses import Member
from requorum.etcd.storage.data_dir import Crash
from requorum.etcd.storage.uncommitted import Tail
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.assessment.survivor import candidates, choose_survivor
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory
from requorum.inventory.decisions import with_decisions
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    FIVE,
    data,
    emptied,
    inventory,
    leaderless,
    members,
    name,
    names,
    node,
    survey,
    unreachable,
)
from tests.unit.hosts.diagnosis.choices import keeping
from tests.unit.hosts.diagnosis.messages import advice, codes, proof

LAGGING: dict[str, Any] = {"last": (2, 50), "commit": 50, "consistent": 50, "revision": 20}


def with_data(n: int, listed: tuple[Member, ...] = members(*FIVE), **more: Any) -> HostFacts:
    return leaderless(n, data(n, listed, **more))


def with_unreadable_tail(n: int) -> HostFacts:
    """Return a member with commit index 90 and an entry of an unknown kind above it."""
    found = data(n, members(*FIVE), last=(2, 99), commit=90, consistent=90, revision=60)
    return leaderless(n, replace(found, tail=Tail(91, 99, unread="log entry 95: x")))


def with_learner() -> tuple[Inventory, list[HostFacts | UnreachableHost]]:
    """Return a cluster with one of two voters left, and a learner that is ahead of it."""
    listed = members(0, 1, 2, learners=[2])
    return inventory(3, lost=[1]), [
        with_data(0, listed, **LAGGING),
        unreachable(1),
        with_data(2, listed, last=(2, 99), revision=60),
    ]


def with_lagging_member(other: HostFacts) -> tuple[Inventory, list[HostFacts | UnreachableHost]]:
    lagging = with_data(0, **LAGGING)
    return inventory(5, lost=[2, 3, 4]), [lagging, other, unreachable(2), unreachable(3), unreachable(4)]


def removed() -> HostFacts:
    return leaderless(1, data(1, members(0, 2, 3, 4), last=(2, 99), revision=60, removed=(node(1),)))


@pytest.mark.parametrize(
    ("declared", "hosts", "more", "refusal"),
    [
        (
            *with_lagging_member(with_data(1, last=(2, 99), revision=60, stale=True)),
            1,
            "Its WAL contains stale entries",
        ),
        (
            *with_lagging_member(with_unreadable_tail(1)),
            1,
            "Its uncommitted WAL entries cannot be read (log entry 95: x)",
        ),
        (*with_lagging_member(removed()), 1, "It was removed"),
        (*with_learner(), 2, "It is a learner"),
    ],
    ids=["stale", "unread tail", "removed", "learner"],
)
def test_newer_data_of_an_ineligible_member_is_not_dropped_without_consent(
    declared: Inventory, hosts: list[HostFacts | UnreachableHost], more: int, refusal: str
) -> None:
    found = diagnose(declared, survey(*hosts))
    assert (found.verdict, found.may_continue) == (Verdict.UNPROVEN, False)
    shortfall = f"{name(0)} lacks 40 revisions and 49 WAL entries that {name(more)} has."
    assert f"{name(0)} is the best member that can be forced, but {name(more)} has more data.\n{shortfall}" in proof(
        found
    )
    assert f"{name(more)} cannot be the survivor. {refusal}" in proof(found)
    assert f"rerun with `--survivor {name(0)} --accept-loss`" in advice(found)
    assert f"To keep the data of {name(more)} (revision 60)" in advice(found)
    assert found.problems[0].decisions == Decisions(survivor=name(more), accept_loss=True)
    assert found.problems[0].evidence is Evidence.DAMAGED_DATA
    assert f"{name(0)} cannot be the survivor" not in proof(found)
    assert ("set `keep_tail: false`" in advice(found)) == ("cannot be read" in refusal)
    named = replace(declared, etcd=replace(declared.etcd, survivor=name(0)))
    again = diagnose(named, survey(*hosts))
    assert (again.verdict, again.may_continue) == (Verdict.UNPROVEN, False)
    assert f"The inventory selects {name(0)}, but {name(more)} has more data" in proof(again)
    assert f"To use {name(0)}, rerun" not in advice(again), "that would choose the same member"
    accepted = diagnose(replace(named, etcd=replace(named.etcd, accept_loss=True)), survey(*hosts))
    assert (accepted.verdict, accepted.survivor, accepted.acts) == (Verdict.LOST, name(0), True)
    assert accepted.loss.startswith(
        f"Certain. {shortfall}\nThey are lost, as `accept_loss: true` allows.\nEvery acknowledged write"
    )
    assert "No candidate has more data" not in proof(accepted)


@pytest.mark.parametrize("named", [None, 0])
def test_unreadable_tail_need_not_cost_the_entries_below_it(named: int | None) -> None:
    declared, hosts = with_lagging_member(with_unreadable_tail(1))
    declared = replace(declared, etcd=replace(declared.etcd, survivor=named if named is None else name(named)))
    select = "" if named is None else f", and rerun with `--survivor {name(1)}`"
    first = diagnose(declared, survey(*hosts)).advice[0]
    assert first.startswith(
        f"To make {name(1)} the survivor, set `keep_tail: false` under `etcd:` in the inventory{select}."
    )
    edited = replace(declared, etcd=replace(declared.etcd, survivor=None, keep_tail=False))
    found = diagnose(edited, survey(*hosts))
    assert (found.verdict, found.survivor, found.acts) == (Verdict.LOST, name(1), True)
    assert found.loss.startswith(
        f"Possible. The uncommitted WAL entries of {name(1)} are lost, because of `keep_tail: false`"
    )


def test_keep_tail_is_not_offered_if_it_would_not_change_the_survivor() -> None:
    """Without its tail that member ends at entry 90, and the other has committed entry 95."""
    declared, (_, other, *rest) = with_lagging_member(with_unreadable_tail(1))
    found = diagnose(declared, survey(with_data(0, last=(2, 95), commit=95, consistent=95, revision=62), other, *rest))
    assert codes(found) == [("survivor-behind", "")]
    assert found.problems[0].decisions == keeping(0), "a salvage would have an older database"
    assert "set `keep_tail: false`" not in advice(found)


def test_advice_does_not_promise_no_loss_if_an_ineligible_member_has_more() -> None:
    """The named survivor is behind the best eligible member, which is itself behind an ineligible one."""
    six = members(*FIVE, 5)
    low: dict[str, Any] = {"last": (2, 90), "commit": 90, "consistent": 90}
    hosts = [with_data(0, six), with_data(1, six, **low), with_data(2, six, last=(2, 120), stale=True)]
    found = diagnose(inventory(6, survivor=1), survey(*hosts, *(emptied(n) for n in (3, 4, 5))))
    assert f"{name(2)} has more data" in proof(found)
    assert (
        f"To use {name(0)}, rerun with `--survivor {name(0)} --accept-loss`. It has the most data of the members"
        in advice(found)
    )


def test_the_advised_flags_override_a_lost_declaration() -> None:
    _, hosts = with_lagging_member(with_data(1, last=(2, 99), stale=True))
    lost = inventory(5, lost=[0, 2, 3, 4])
    [problem] = diagnose(lost, survey(*hosts)).problems
    advised = Decisions(survivor=name(0), accept_loss=True)
    assert f"`{advised}`" in problem.remedy
    found = diagnose(with_decisions(lost, advised), survey(*hosts))
    assert (found.acts, found.survivor) == (True, name(0))
    assert "as `--accept-loss` allows" in found.loss


def test_shortfall_mentions_an_older_term() -> None:
    found = diagnose(
        inventory(5, survivor=1),
        survey(with_data(0, last=(3, 100)), with_data(1, last=(2, 200)), *(emptied(n) for n in (2, 3, 4))),
    )
    assert "lacks 0 revisions and 0 WAL entries" in proof(found)
    assert "Its WAL ends in term 2, the other in term 3" in proof(found)


def removing(ends: list[tuple[int, int]]) -> tuple[HostFacts | UnreachableHost, ...]:
    """Return hosts that lost power right after entry 101 removed member 0. No disk has that entry as committed."""
    gone = ConfChange(101, "remove", node(0), "", (), 2)
    logs = (
        with_data(n, members(*FIVE), last=end, commit=100, changes=(gone,) * (end[1] > 100))
        for n, end in enumerate(ends)
    )
    return (*logs, unreachable(2), unreachable(3), unreachable(4))


@pytest.mark.parametrize(
    ("ends", "survivor"),
    [
        ([(2, 110), (2, 110)], 1),
        ([(2, 110), (2, 109)], 1),
        ([(3, 110), (2, 105)], 1),
        ([(2, 110), (2, 99)], 0),
    ],
)
def test_wal_is_ranked_by_what_a_forced_start_can_keep(ends: list[tuple[int, int]], survivor: int) -> None:
    found = diagnose(inventory(5, lost=[2, 3, 4]), survey(*removing(ends)))
    assert (found.verdict, found.survivor) == (Verdict.LOST, name(survivor))
    unkeepable = f"The WAL of {name(0)} continues to entry 110 of term {ends[0][0]}, but entry 101 removes {name(0)}"
    assert (unkeepable in found.loss) == (survivor == 1 and ends[0] > ends[1])
    assert (f"The survivor is {name(survivor)}. No candidate has more data." in found.proof) != (
        unkeepable in found.loss
    )


def test_named_survivor_with_a_truncated_tail_is_refused_until_the_loss_is_accepted() -> None:
    declared = inventory(5, lost=[2, 3, 4], survivor=0)
    found = diagnose(declared, survey(*removing([(2, 110), (2, 109)])))
    assert f"{name(0)} lacks 0 revisions and 9 WAL entries that {name(1)} has" in proof(found)
    accepted = diagnose(
        replace(declared, etcd=replace(declared.etcd, accept_loss=True)), survey(*removing([(2, 110), (2, 109)]))
    )
    assert accepted.survivor == name(0)
    assert f"The last 10 WAL entries of {name(0)} are lost. The first of them removes it" in accepted.loss


def test_loss_mentions_a_longer_wal_when_tails_are_discarded() -> None:
    declared = inventory(5, lost=[2, 3, 4])
    declared = replace(declared, etcd=replace(declared.etcd, keep_tail=False))
    settled, longer = with_data(0, last=(2, 101), commit=101), with_data(1, last=(2, 110), commit=100)
    found = diagnose(declared, survey(settled, longer, unreachable(2), unreachable(3), unreachable(4)))
    assert found.survivor == name(0)
    unkeepable = (
        f"The WAL of {name(1)} continues to entry 110 of term 2, but `keep_tail: false` discards its entries above 100"
    )
    assert unkeepable in found.loss
    assert f"The survivor is {name(0)}. No candidate can keep more data." in found.proof


def of_seven(n: int, end: int, revision: int, **more: Any) -> HostFacts:
    """Return a member of a cluster of seven that has committed and applied its whole WAL."""
    return with_data(n, members(*range(7)), last=(2, end), commit=end, consistent=end, revision=revision, **more)


def diagnosed(flags: Decisions, *hosts: HostFacts, keep_tail: bool = True) -> HostDiagnosis:
    """Return the diagnosis of a cluster of seven, whose other hosts are lost."""
    lost = range(len(hosts), 7)
    declared = inventory(7, lost=lost)
    declared = replace(declared, etcd=replace(declared.etcd, keep_tail=keep_tail))
    return diagnose(with_decisions(declared, flags), survey(*hosts, *map(unreachable, lost)))


@pytest.mark.parametrize("keep_tail", [True, False])
def test_lagging_survivor_is_refused_in_favour_of_the_member_that_has_everything(keep_tail: bool) -> None:
    found = diagnosed(Decisions(survivor=name(0)), of_seven(0, 90, 45), of_seven(1, 100, 50), keep_tail=keep_tail)
    [problem] = found.problems
    assert (problem.code, problem.decisions) == ("survivor-behind", Decisions(survivor=name(1)))
    assert problem.evidence is Evidence.OPERATOR_REQUEST
    assert f"{name(0)} lacks 5 revisions and 10 WAL entries that {name(1)} has." in problem.summary
    assert f"{name(0)}: last entry 90 of term 2, commit index 90, consistent index 90, revision 45." in problem.summary
    assert f"{name(1)}: last entry 100 of term 2, commit index 100" in problem.summary
    assert "That avoids this loss." in problem.remedy
    assert "salvage" not in problem.remedy
    assert "keep_tail" not in problem.remedy


def test_salvage_is_not_offered_if_the_further_entries_have_changed_no_key() -> None:
    [problem] = diagnosed(Decisions(), of_seven(0, 90, 50), of_seven(1, 100, 50, stale=True)).problems
    assert (problem.code, problem.decisions) == ("survivor-behind", keeping(0))
    assert "salvage" not in problem.remedy


def test_forced_start_is_preferred_to_a_salvage_of_the_same_revision() -> None:
    hosts = of_seven(0, 80, 45), of_seven(1, 90, 50), of_seven(2, 100, 50, stale=True)
    [problem] = diagnosed(Decisions(survivor=name(0)), *hosts).problems
    assert (problem.code, problem.decisions) == ("survivor-behind", keeping(1))


def test_insisting_on_data_that_cannot_be_forced_asks_for_a_salvage_of_that_data() -> None:
    """`--accept-loss` was given for the data of host 1. It must not allow a forced start on host 0, which has less."""
    hosts = of_seven(0, 80, 40), of_seven(1, 90, 45, stale=True), of_seven(2, 100, 50, stale=True)
    found = diagnosed(keeping(1), *hosts)
    assert (found.acts, codes(found)) == (False, [("no-eligible-survivor", "")])
    assert found.problems[0].decisions == keeping(1)


@pytest.mark.parametrize("end", [90, 100])
def test_named_member_that_cannot_be_forced_gives_way_to_one_that_has_all_its_data(end: int) -> None:
    hosts = of_seven(0, 80, 50), of_seven(1, end, 50, stale=True), of_seven(2, 100, 50)
    [problem] = diagnosed(Decisions(survivor=name(1)), *hosts).problems
    assert (problem.code, problem.decisions) == ("survivor-not-eligible", Decisions(survivor=name(2)))
    found = diagnosed(keeping(1), *hosts)
    assert (found.acts, found.survivor) == (True, name(2))


def test_crashing_member_is_never_forced_and_the_reason_is_given() -> None:
    crashing = of_seven(0, 100, 50)
    crashing = replace(crashing, data=replace(crashing.data, crash=Crash("panic: invalid page type")))
    found = diagnosed(Decisions(), crashing, of_seven(1, 100, 50))
    assert (found.acts, found.survivor) == (True, name(1))
    assert f"{name(0)} cannot be the survivor. etcd crashes on its data." in found.proof


def test_accepted_loss_includes_a_discarded_tail_of_the_newer_member() -> None:
    newer = with_data(1, members(*range(7)), last=(2, 110), commit=100, consistent=100)
    found = diagnosed(keeping(0), of_seven(0, 90, 45), newer, keep_tail=False)
    assert (found.acts, found.survivor) == (True, name(0))
    assert f"{name(0)} lacks 5 revisions and 10 WAL entries" in found.loss
    assert f"The WAL of {name(1)} continues to entry 110" in found.loss


def after_election(revision: int = 50) -> HostFacts:
    """Return a member whose last entry, 101, is the first of term 3."""
    return with_data(1, members(*range(7)), last=(3, 101), commit=101, consistent=101, revision=revision)


@pytest.mark.parametrize(
    ("others", "fault", "is_refused"),
    [
        ([after_election()], "It crashes.", False),
        ([after_election(revision=51)], "It crashes.", True),
        ([after_election(), of_seven(2, 105, 55, stale=True)], "It crashes.", True),
        ([after_election()], "", True),
    ],
    ids=["no write", "higher revision", "a third member has writes", "the newer member can be forced"],
)
def test_only_the_election_entry_of_a_faulty_member_is_dropped_without_consent(
    others: list[HostFacts], fault: str, is_refused: bool
) -> None:
    newest, *rest = candidates([of_seven(0, 100, 50), *others], keep_tail=True)
    ranked = [replace(newest, fault=fault), *rest]
    choice = choose_survivor(inventory(7, survivor=0), ranked, names(0, 1, 2), is_behind=False)
    assert [problem.code for problem in choice.problems] == ["survivor-behind"] * is_refused
    assert (choice.survivor is None) == is_refused
