"""What the diagnosis promises in any state of one to five hosts.

REQUORUM_EXAMPLES sets the number of states for each property, and REQUORUM_SEED draws other ones.
A failure prints its state in the notation of `model`. To keep that state as a test, paste it into EXAMPLES.
"""

import re
from collections.abc import Iterator
from dataclasses import replace
from itertools import product

import pytest
from hypothesis import given

from lab.drawn.messages import find_flaws
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.run.loss import Loss, Unread
from tests.unit.hosts.diagnosis.generated import fakes
from tests.unit.hosts.diagnosis.generated.adapter import Outcome, recover
from tests.unit.hosts.diagnosis.generated.fakes import name_of
from tests.unit.hosts.diagnosis.generated.model import Host, World
from tests.unit.hosts.diagnosis.generated.properties import (
    CANNOT_START,
    Violations,
    advice_that_gives_up_data_has_true_evidence,
    are_unrelated,
    check,
    drawn,
    first_commands,
    follow,
    has_outside_cause,
    is_original,
    is_whole,
    kept_writes,
    messages_are_complete_and_said_once,
    named,
    source_of,
    states,
)

EXAMPLES = (
    "current lagging:off empty PURGED",
    "current current:hidden current:hidden",
    "current:stopped current:hidden current:hidden",
    "current current:unlisted current:unlisted",
    "current current unrelated+writes",
    "forced unrelated+writes",
    "current current diverged CORRUPT NOSPACE",
    "current empty empty CORRUPT",
    "restored-default restored-default restored-default",
    "forced+writes forced+writes current:stopped PURGED BUSY",
    "current:stopped bootstrapped+writes bootstrapped+writes PURGED",
    "current:stopped reverted reverted",
    "diverged crashing:stopped",
    "forced forced+writes PURGED",
    "diverged current:stopped",
    "diverged current current:stopped",
    "current bootstrapped-alone current PURGED CORRUPT",
    "empty:unlisted cloned:stopped PURGED NOSPACE",
    "current current cloned:stopped reverted:unlisted cloned:unlisted",
    "restored+writes crashing:off crashing",
    "restored-default:stopped swapped swapped swapped",
    "restored+writes restored+writes current:stopped PURGED BUSY",
    "bootstrapped+writes bootstrapped+writes current:stopped PURGED BUSY",
)

BESIDE_LAGGING = [
    f"{third} lagging {kind} {options}".rstrip()
    for kind in (*CANNOT_START, "current:stopped", "current:off", "empty")
    for third in ("empty", "current:off", "bootstrapped")
    for options in ("", "PURGED RESUMED")
]
"""A member lags. The third host is gone, or has lost its data and gives that member a quorum."""


# What an operator may run


def choose(world: World, survivor: Host) -> Outcome:
    """Name a survivor, accept the loss, and declare every uninspected member lost. Name an unrelated cluster if asked to."""
    known = {peer.address for host in world.reached if host.can_start for peer in host.disk.peers}
    lost = [name_of(host) for host in world.hosts if host.is_listed and not host.is_reached]
    lost += [f"m{h.number}" for h in world.hosts if h.number in known and (not h.is_listed or h.kind == "unrelated")]
    outcome = recover(world.state, Decisions(tuple(sorted(lost)), name_of(survivor), accept_loss=True))
    strangers = {name_of(host) for host in world.reached if host.is_running and look_unrelated(host, survivor)}
    naming = Decisions(
        lost=tuple(strangers.intersection(outcome.asked.lost)),
        replace=tuple(strangers.intersection(outcome.asked.replace)),
    )
    return recover(world.state, outcome.given | naming)


def plans(world: World) -> Iterator[Outcome]:
    """Yield every outcome that acts, of the commands above and of each without `--accept-loss`."""
    outcomes = [one for first in first_commands(world) for one in (first, follow(world, first))]
    outcomes += [choose(world, host) for host in world.reached if host.has_usable_data]
    outcomes += [recover(world.state, replace(one.given, accept_loss=False)) for one in outcomes]
    return (one for one in dict.fromkeys(outcomes) if one.acts)


# What an outcome means for the real hosts


def look_unrelated(one: Host, other: Host) -> bool:
    """Two clusters of one whose settings list only themselves have nothing in common either."""
    return are_unrelated(one, other) or (one is not other and one.kind == other.kind == "bootstrapped-alone")


def is_salvage_due(world: World, outcome: Outcome) -> bool:
    """Return whether the run salvages a host that etcd cannot be forced on. The rehearsals cover what follows."""
    return outcome.salvages and all(
        host.disk.member.is_learner or host.kind == "removed" or not host.can_start
        for host in named(world, outcome.given.survivor) or filter(lambda one: one.has_usable_data, world.reached)
    )


# The properties


def any_usable_host_can_be_chosen(world: World) -> Violations:
    for host in world.reached:
        if host.has_usable_data and not has_outside_cause(world):
            outcome = choose(world, host)
            if is_salvage_due(world, outcome):
                continue
            if outcome.codes:
                yield outcome, "the choice is refused"
            elif not is_whole(world, outcome):
                yield outcome, "the cluster does not become whole"
            elif not set(host.disk.committed) <= kept_writes(world, outcome):
                yield outcome, "the chosen host's writes are not kept"


def a_refusal_has_flags_or_an_outside_cause(world: World) -> Violations:
    for outcome in first_commands(world):
        if outcome.codes and outcome.given | outcome.asked == outcome.given and not has_outside_cause(world):
            yield outcome, "the refusal offers no flags"


def two_commands_are_enough(world: World) -> Violations:
    for first in first_commands(world):
        second = follow(world, first)
        if second.given | second.asked != second.given:
            yield second, "the printed command needs a further decision"
        elif has_outside_cause(world) or is_salvage_due(world, second):
            continue
        elif second.codes and second != first:
            yield second, "the printed command is refused"
        elif not second.codes and not is_whole(world, second):
            yield second, "the cluster does not become whole"


def no_needless_loss_has_to_be_accepted(world: World) -> Violations:
    """The facts can show that nothing is lost if all data is readable at every revision, and no member skipped a write."""
    is_comparable = all(host.is_reached and host.is_readable and host.kind != "diverged" for host in world.hosts)
    if not is_comparable or "COMPACTED" in world.options:
        return
    writes = {key for host in world.hosts if host.disk for key in host.disk.writes}
    for first in first_commands(world):
        second = follow(world, first)
        survivors = named(world, second.given.survivor or second.survivor)
        if is_salvage_due(world, second):  # A member without a vote cannot show that it has every write.
            continue
        if first.asked.accept_loss and any(
            host.has_usable_data and writes <= set(host.disk.writes) for host in survivors
        ):
            yield first, "the survivor has every write"


def no_write_is_dropped_without_a_flag(world: World) -> Violations:
    """Every damaged member of the model has a readable WAL or database. Neither a quorum nor `--lost` overrules that."""
    for plan in plans(world):
        for host in named(world, *plan.members, *plan.others, *plan.joiners):
            is_accepted = plan.given.accept_loss or name_of(host) in plan.given.replace
            if host.disk and not is_accepted and not set(host.disk.committed) <= kept_writes(world, plan):
                yield plan, "committed writes are dropped"


def the_printed_command_keeps_readable_writes(world: World) -> Violations:
    """It may give them up only if they have to be weighed against writes that clients have made since."""
    second = follow(world, recover(world.state, UNDECIDED))
    if not second.acts or not is_original(world):
        return
    kept = kept_writes(world, second)
    for host in world.reached:
        if host.disk and set(host.disk.committed) - kept and kept <= set(host.disk.writes):
            yield second, f"the writes of {name_of(host)} are given up for nothing"


def readable_writes_are_counted_before_they_are_given_up(world: World) -> Violations:
    if not is_original(world) or "COMPACTED" in world.options:
        return
    for plan in plans(world):
        for host in world.reached:
            dropped = set(host.disk.committed) - kept_writes(world, plan) if host.disk else set()
            if dropped and not re.search(rf"\b{len(dropped)} (key|write|revision)", " ".join(plan.messages)):
                yield plan, f"the number of writes that {name_of(host)} loses, {len(dropped)}, is not shown"


def no_loss_is_stated_only_if_every_write_is_kept(world: World) -> Violations:
    for plan in plans(world):
        if not plan.loss.startswith("None"):
            continue
        writes = {key for host in world.reached if host.disk for key in host.disk.committed}
        if is_original(world) and any(host.has_usable_data and host.kind != "bootstrapped" for host in world.reached):
            writes |= world.acknowledged
        if any(host.is_listed and not host.is_reached for host in world.hosts):
            writes |= world.acknowledged  # The unread host may have all of them, whatever the others have become.
        if not writes <= kept_writes(world, plan):
            yield plan, "no loss is stated, but writes are lost"


def members_that_stay_have_one_history(world: World) -> Violations:
    for plan in plans(world):
        source = source_of(world, plan)
        for host in named(world, *plan.members):
            if not host.can_start:
                yield plan, "a member stays that cannot start"
            elif host is not source and (
                host.disk.member == source.disk.member or not host.disk.can_follow(source.disk)
            ):
                yield plan, "a member stays that cannot follow the others"


def nothing_is_forced_next_to_another_quorum(world: World) -> Violations:
    for plan in (one for one in plans(world) if one.forces):
        survivor = source_of(world, plan)
        if any(
            host.can_start
            and host is not survivor
            and name_of(host) not in plan.others
            and not are_unrelated(host, survivor)
            for host in world.reached
        ):
            yield plan, "a reached member is not fenced"
        away = [host for host in world.hosts if not host.is_reached]
        open_ = {h.number for h in away if h.is_running or {name_of(h), f"m{h.number}"}.isdisjoint(plan.given.lost)}
        if survivor.disk.is_majority(peer for peer in survivor.disk.voters if peer.address in open_):
            yield plan, "an uninspected majority may be running"
        known = {peer.address for peer in survivor.disk.peers}
        for host in away:
            is_known = host.leader and (host.is_listed or host.address in known) and not are_unrelated(host, survivor)
            if is_known and host.disk.is_majority(one.disk.member for one in away if one.leader is host.leader):
                yield plan, "an uninspected quorum is running"


def an_unrelated_cluster_is_touched_only_if_named(world: World) -> Violations:
    for plan in plans(world):
        for host in world.reached:
            if host.kind == "unrelated" and host.leader and host.disk.writes:
                name, flags = name_of(host), plan.given
                is_touched = name in (*plan.others, *plan.joiners) or host.disk.member.id in plan.removals
                # If no other host has data, nothing shows that this is not the cluster to recover.
                is_joined = name in plan.members and any(one.has_usable_data for one in named(world, *plan.joiners))
                if (is_touched or is_joined) and name not in (flags.survivor, *flags.lost, *flags.replace):
                    yield plan, "an unrelated cluster is changed"


PROPERTIES = (
    any_usable_host_can_be_chosen,
    a_refusal_has_flags_or_an_outside_cause,
    two_commands_are_enough,
    no_needless_loss_has_to_be_accepted,
    no_write_is_dropped_without_a_flag,
    the_printed_command_keeps_readable_writes,
    readable_writes_are_counted_before_they_are_given_up,
    no_loss_is_stated_only_if_every_write_is_kept,
    members_that_stay_have_one_history,
    nothing_is_forced_next_to_another_quorum,
    an_unrelated_cluster_is_touched_only_if_named,
    messages_are_complete_and_said_once,
    advice_that_gives_up_data_has_true_evidence,
)


@pytest.mark.parametrize("find_violations", PROPERTIES)
@drawn
@given(state=states())
def test_drawn_states(find_violations, state):
    check(find_violations, state)


@pytest.mark.parametrize("state", EXAMPLES)
@pytest.mark.parametrize("find_violations", PROPERTIES)
def test_examples(find_violations, state):
    check(find_violations, state)


@pytest.mark.parametrize("state", BESIDE_LAGGING)
def test_a_lagging_member_beside_each_fault(state):
    for find_violations in PROPERTIES:
        check(find_violations, state)


@pytest.mark.parametrize("kind", CANNOT_START)
@pytest.mark.parametrize("third", ["empty", "bootstrapped"])
def test_damaged_data_that_is_ahead_is_salvaged(kind, third):
    state = f"{third} lagging {kind} PURGED"
    first = recover(state, UNDECIDED)
    assert first.asked == Decisions(survivor="etcd-2.example.com")
    assert re.search(r"loses 10 (keys|writes) that only", " ".join(first.messages))
    assert follow(World(state), first).salvages


@pytest.mark.parametrize("kind", CANNOT_START)
@pytest.mark.parametrize("third", ["empty", "bootstrapped"])
def test_damaged_data_of_a_lost_host_is_salvaged_without_starting_it(kind, third):
    first = recover(f"{third} lagging {kind} PURGED", Decisions(lost=("etcd-2.example.com",)))
    assert first.asked == UNDECIDED, "`--survivor` would start the host"
    assert re.search(r"(?s)loses 10 (keys|writes) that only.*--to-revision.latest", " ".join(first.messages))


@pytest.mark.parametrize("option", ["", "PURGED"])
@pytest.mark.parametrize(
    ("state", "members", "joiners", "forces"),
    [
        ("current lagging current", 3, 0, False),
        ("current current damaged", 2, 1, False),
        ("current:stopped lagging:stopped current:stopped", 3, 0, False),
        ("empty current empty", 1, 2, True),
        ("forced+writes current:stopped lagging:stopped", 1, 2, False),
    ],
)
def test_ordinary_states_need_no_flag(state, option, members, joiners, forces):
    """The properties about plans would hold trivially if the fake hosts were always refused."""
    outcome = recover(f"{state} {option}")
    assert (outcome.codes, len(outcome.members), len(outcome.joiners), outcome.forces) == ((), members, joiners, forces)


def test_no_combination_of_losses_has_an_empty_part():
    parts = {
        "known": ("", "It is kept."),
        "unread": (None, *Unread),
        "notes": ("",),
        "why_none": ("", "It has quorum."),
        "uninspected": ((), ("etcd-1",)),
        "given_up": ((), ("- It loses a key.",)),
        "earlier": ((), ("It was lost.",)),
        "other_histories": (None, "So is more."),
        "has_replaced_writes": (False, True),
    }
    losses = [Loss(**dict(zip(parts, values, strict=True))) for values in product(*parts.values())]
    assert [flaw for loss in losses for flaw in find_flaws(str(loss))] == []


def test_hosts_without_usable_data_share_a_reason():
    assert "etcd-0, etcd-2: Its data is gone." in recover("empty damaged empty").output


def test_a_salvage_leaves_out_the_other_history(monkeypatch):
    left_out, refuse = [], fakes._nothing_to_replay
    monkeypatch.setattr(fakes, "_nothing_to_replay", lambda *arguments: (left_out.append(arguments[3]), refuse()))
    original, emptied = map(name_of, World(state := "crashing:stopped bootstrapped-alone+writes").hosts)
    assert recover.__wrapped__(state).asked == Decisions(survivor=original, accept_loss=True)
    assert set(left_out) == {(emptied,)}


def test_a_member_that_serves_from_a_database_ahead_of_its_log_is_not_healthy(monkeypatch):
    assert recover.__wrapped__("restored-alone").verdict == "healthy"
    read = fakes.FakeHosts.data

    def ahead(hosts, name):
        data = read(hosts, name)
        return replace(data, db=replace(data.db, consistent_index=500), error="its database is ahead of its WAL")

    monkeypatch.setattr(fakes.FakeHosts, "data", ahead)
    assert recover.__wrapped__("restored-alone").salvages
