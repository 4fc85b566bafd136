"""What the diagnosis promises in any state of one to five hosts.

REQUORUM_EXAMPLES sets the number of states for each property, and REQUORUM_SEED draws other ones.
A failure prints its state in the notation of `model`. To keep that state as a test, paste it into EXAMPLES.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import product

import pytest
from hypothesis import HealthCheck, Phase, given, seed, settings
from hypothesis import strategies as st

from lab.drawn.messages import find_flaws
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Evidence
from requorum.run.loss import Loss, Unread
from tests.unit.diagnosis.generated import fakes
from tests.unit.diagnosis.generated.adapter import Outcome, recover
from tests.unit.diagnosis.generated.fakes import name_of
from tests.unit.diagnosis.generated.model import CONDITIONS, OPTIONS, ORIGINAL, SEPARATE, Host, World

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

CANNOT_START = ("damaged", "damaged-wal", "no-wal", "crashing")
BESIDE_LAGGING = [
    f"{third} lagging {kind} {options}".rstrip()
    for kind in (*CANNOT_START, "current:stopped", "current:off", "empty")
    for third in ("empty", "current:off", "bootstrapped")
    for options in ("", "PURGED RESUMED")
]
"""A member lags. The third host is gone, or has lost its data and gives that member a quorum."""

GIVES_UP = re.compile("--(survivor|lost|replace|accept-loss|restore|to-revision|rescue)")

Violations = Iterator[tuple[Outcome, str]]


def states() -> st.SearchStrategy[str]:
    """Draw each state as one value. With a draw for each choice, Hypothesis spends most examples on near-duplicates."""
    return st.binary(min_size=22, max_size=22).map(decode_state)


def decode_state(choices: bytes) -> str:
    """Return a state in which a host is reached. Its hosts share a few faults, as they do after one accident."""
    remaining, reached = iter(choices), ["running", "stopped"]

    def pick(values):
        """A lower byte gives an earlier value, so a state shrinks towards one healthy host."""
        return values[next(remaining) * len(values) // 256]

    count = pick([1, 2, 2, 3, 3, 3, 3, 3, 3, 4, 5, 5])
    options = [one for one in OPTIONS if pick([False] * (1 if one == "PURGED" else 5) + [True])]
    kinds = [*ORIGINAL, *ORIGINAL, *SEPARATE, *(f"{kind}+writes" for kind in SEPARATE)]
    faults = [pick(kinds) for _ in range(4)][: pick([1, 2, 3, 4])]
    hosts = [(pick(["current", *faults]), pick([*sorted(reached * 8), *CONDITIONS, "off"])) for _ in range(count)]
    if not any(condition in reached for _, condition in hosts):
        hosts[0] = hosts[0][0], "running"
    return " ".join([*(f"{kind}:{condition}".removesuffix(":running") for kind, condition in hosts), *options])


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


def first_commands(world: World) -> Iterator[Outcome]:
    yield recover(world.state, UNDECIDED)
    for host in world.reached:
        if host.has_usable_data:
            yield recover(world.state, Decisions(survivor=name_of(host)))


def follow(world: World, outcome: Outcome) -> Outcome:
    return recover(world.state, outcome.given | outcome.asked)


def plans(world: World) -> Iterator[Outcome]:
    """Yield every outcome that acts, of the commands above and of each without `--accept-loss`."""
    outcomes = [one for first in first_commands(world) for one in (first, follow(world, first))]
    outcomes += [choose(world, host) for host in world.reached if host.has_usable_data]
    outcomes += [recover(world.state, replace(one.given, accept_loss=False)) for one in outcomes]
    return (one for one in dict.fromkeys(outcomes) if one.acts)


# What an outcome means for the real hosts


def named(world: World, *names: str) -> list[Host]:
    return [host for host in world.hosts if name_of(host) in names]


def are_unrelated(one: Host, other: Host) -> bool:
    return one is not other and "unrelated" in (one.kind, other.kind)


def look_unrelated(one: Host, other: Host) -> bool:
    """Two clusters of one whose settings list only themselves have nothing in common either."""
    return are_unrelated(one, other) or (one is not other and one.kind == other.kind == "bootstrapped-alone")


def has_outside_cause(world: World) -> bool:
    """Return whether etcd runs where it can be neither inspected nor fenced, or no reached host has data to keep."""
    is_hidden = any(host.is_running and not host.is_reached for host in world.hosts)
    return is_hidden or not any(host.has_usable_data for host in world.hosts)


def is_salvage_due(world: World, outcome: Outcome) -> bool:
    """Return whether the run salvages a host that etcd cannot be forced on. The rehearsals cover what follows."""
    return outcome.salvages and all(
        host.disk.member.is_learner or host.kind == "removed" or not host.can_start
        for host in named(world, outcome.given.survivor) or filter(lambda one: one.has_usable_data, world.reached)
    )


def source_of(world: World, outcome: Outcome) -> Host:
    """Return the host whose data the cluster will have: a member that serves, or else the one with the newest log."""
    members = [host for host in named(world, outcome.survivor, *outcome.members) if host.disk]
    return max(members, key=lambda host: (bool(host.leader), host.disk.last, name_of(host) == outcome.survivor))


def kept_writes(world: World, outcome: Outcome) -> set[str]:
    """Return the source's writes. One that it has skipped is kept as long as a member that stays has it."""
    source = source_of(world, outcome).disk
    staying = {key for host in named(world, *outcome.members) if host.disk for key in host.disk.writes}
    # Without an alarm, stopped members are compared only if their revisions differ (docs/design/diagnosis.md, Limits).
    is_visible = (
        source_of(world, outcome).leader
        or "CORRUPT" in world.options
        or any(
            host.is_readable and host.disk and host.disk.log == source.log and not host.disk.skipped
            for host in world.reached
        )
    )
    return set(source.writes) | (staying & {source.skipped} if is_visible else {source.skipped})


def is_whole(world: World, outcome: Outcome) -> bool:
    """Return whether every reached host ends as a member. An unrelated machine and a host declared lost need not."""
    if not (outcome.acts or outcome.verdict == "healthy"):
        return False
    source, placed = source_of(world, outcome), {*outcome.members, *outcome.joiners, *outcome.given.lost}
    return all(
        name_of(host) in placed or are_unrelated(host, source) or (host.leader and host.leader is source.leader)
        for host in world.reached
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


def is_original(world: World) -> bool:
    """Return whether nobody has made another history on purpose."""
    kinds = ("current", "lagging", "empty", "bootstrapped", *CANNOT_START)
    return all(host.kind in kinds and not host.has_later_writes for host in world.hosts)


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


def no_loss_is_stated_only_with_evidence_from_every_host(world: World) -> Violations:
    for plan in plans(world):
        if not plan.loss.startswith("None"):
            continue
        writes = {key for host in world.reached if host.disk for key in host.disk.committed}
        if is_original(world) and any(host.has_usable_data and host.kind != "bootstrapped" for host in world.reached):
            writes |= world.acknowledged
        if any(host.is_listed and not host.is_reached for host in world.hosts):
            yield plan, "no loss is stated, although a host was not read"
        elif not writes <= kept_writes(world, plan):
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


def advice_that_gives_up_data_has_true_evidence(world: World) -> Violations:
    """The model says which evidence there can be. Intact hosts that were all reached provide none."""
    possible = set()
    if any(not host.is_reached or host.kind == "unrelated" for host in world.hosts):
        possible.add(Evidence.UNREACHABLE_HOST)
    if any(host.kind not in ("current", "lagging") or host.cause == "unmounted" for host in world.hosts):
        possible |= {Evidence.DAMAGED_DATA, Evidence.MISSING_DATA, Evidence.CONFLICTING_DATA}
    if "CORRUPT" in world.options:
        possible.add(Evidence.CONFLICTING_DATA)
    for outcome in first_commands(world):
        requested = {Evidence.OPERATOR_REQUEST} if outcome.given else set()
        for problem in outcome.problems:
            advice = f"{problem.remedy} {problem.decisions}"
            if GIVES_UP.search(advice) and problem.evidence not in possible | requested:
                yield outcome, f"{problem.code} gives up data with the evidence {problem.evidence}"


def find_bad_messages(outcomes: Iterable[Outcome]) -> Violations:
    for outcome in outcomes:
        yield from ((outcome, flaw) for text in (outcome.output, *outcome.messages) for flaw in find_flaws(text))


def messages_are_complete_and_said_once(world: World) -> Violations:
    return find_bad_messages(one for first in first_commands(world) for one in (first, follow(world, first)))


PROPERTIES = (
    any_usable_host_can_be_chosen,
    a_refusal_has_flags_or_an_outside_cause,
    two_commands_are_enough,
    no_needless_loss_has_to_be_accepted,
    no_write_is_dropped_without_a_flag,
    the_printed_command_keeps_readable_writes,
    readable_writes_are_counted_before_they_are_given_up,
    no_loss_is_stated_only_with_evidence_from_every_host,
    members_that_stay_have_one_history,
    nothing_is_forced_next_to_another_quorum,
    an_unrelated_cluster_is_touched_only_if_named,
    messages_are_complete_and_said_once,
    advice_that_gives_up_data_has_true_evidence,
)


def describe(state: str, outcome: Outcome, fault: str) -> str:
    parts = (
        {"problems": outcome.codes, "asks for": outcome.asked.flags}
        if outcome.codes
        else {"keeps": outcome.members, "joins": outcome.joiners}
    )
    result = "; ".join([outcome.verdict, *(f"{label} {' '.join(words)}" for label, words in parts.items() if words)])
    return f'"{state}" with [{outcome.given}]: {fault} ({result})'.replace(".example.com", "")


def check(find_violations, state: str) -> None:
    for outcome, fault in find_violations(World(state)):
        raise AssertionError(describe(state, outcome, fault))


def drawn(test):
    """Apply the settings with which states are drawn."""
    limits = settings(
        max_examples=int(os.environ.get("REQUORUM_EXAMPLES", "50")),
        database=None,
        deadline=None,
        # The mutation tests load a profile that does not shrink.
        phases=[phase for phase in (Phase.generate, Phase.shrink) if phase in settings.default.phases],
        report_multiple_bugs=False,
        suppress_health_check=[HealthCheck.too_slow],
    )
    return seed(os.environ.get("REQUORUM_SEED", "1"))(limits(test))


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
@pytest.mark.parametrize("given", [UNDECIDED, Decisions(lost=("etcd-2.example.com",))])
def test_damaged_data_that_is_ahead_is_salvaged(kind, third, given):
    state = f"{third} lagging {kind} PURGED"
    first = recover(state, given)
    assert first.asked == Decisions(survivor="etcd-2.example.com")
    assert re.search(r"loses 10 (keys|writes) that only", " ".join(first.messages))
    assert follow(World(state), first).salvages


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
    either = (False, True)
    parts = (
        ("", "It is kept."),
        (None, *Unread),
        ("",),
        ("", "It has quorum."),
        ((), ("etcd-1",)),
        ((), ("- It loses a key.",)),
        ((), ("It was lost.",)),
        (None, "So is more."),
        either,
    )
    assert [flaw for values in product(*parts) for flaw in find_flaws(str(Loss(*values)))] == []


def test_hosts_without_usable_data_share_a_reason():
    assert "etcd-0.example.com, etcd-2.example.com: Its data is gone." in recover("empty damaged empty").output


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
