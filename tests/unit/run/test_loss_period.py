"""The period in which writes can be missing follows from the members' service logs, and errs towards a longer one."""

from __future__ import annotations

from dataclasses import replace

import pytest

from requorum.common.times import parse_time
from requorum.offline.logs.contact import Event, Kind, parse_contact
from requorum.run.loss import Loss, MissingWrites, Unread
from requorum.run.loss_period import Survivor, Voter, find_missing_writes

A, B, C, D, E = range(0xA, 0xF)
TERM = 2
BREAK = 10_000
"""When the survivor notices. The cluster was bootstrapped at time 0."""
ROUTINE = Event(9_700, Kind.ROUTINE)
STOP = Event(BREAK - 2, Kind.ENDED)


def begins(leader: int) -> list[Event]:
    return [Event(0, Kind.BOOTSTRAPPED), Event(1, Kind.ELECTED, leader, TERM), Event(2, Kind.PUBLISHED)]


def leads(*events: Event) -> list[Event]:
    return [*begins(A), ROUTINE, *events, Event(BREAK, Kind.STEPPED_DOWN), Event(BREAK, Kind.LOST_LEADER, A, TERM)]


def follows(*events: Event) -> list[Event]:
    return [*begins(B), ROUTINE, *events, Event(BREAK, Kind.LOST_LEADER, B, TERM + 1)]


def find(own: list[Event], *logs: list[Event], **options: bool) -> MissingWrites:
    others = [Voter(f"{member:x}", member, log) for member, log in zip((B, C, D, E), logs or ([], []), strict=False)]
    return find_missing_writes(Survivor(Voter("a", A, own), TERM), others, BREAK + 60, **options)


def times(missing: MissingWrites) -> tuple[float, float | None]:
    assert missing.period is not None, missing
    assert not missing.is_none
    until = missing.period.until
    return parse_time(missing.period.since).timestamp(), parse_time(until).timestamp() if until else None


WITNESS = [*begins(A), STOP]


@pytest.mark.parametrize(
    ("logs", "is_none"),
    [
        pytest.param([WITNESS, WITNESS], True, id="both"),
        pytest.param([WITNESS, []], True, id="one is no quorum"),
        pytest.param([WITNESS, WITNESS, [], []], True, id="two of five are no quorum"),
        pytest.param([WITNESS, [], [], []], False, id="three of five are"),
        pytest.param([[], []], False, id="no logs"),
        pytest.param([[STOP], [STOP]], False, id="rotated"),
        pytest.param([begins(A), begins(A)], False, id="power loss"),
        pytest.param([[*begins(A), Event(BREAK + 9, Kind.RESTARTED), STOP]] * 2, False, id="power loss and boot"),
        pytest.param([[*begins(A), Event(5, Kind.SUPPRESSED), STOP]] * 2, False, id="rate limit"),
        pytest.param([WITNESS, [Event(9_000, Kind.ELECTED, C, TERM + 1)]], False, id="any later leader"),
        pytest.param([[Event(-9, Kind.ELECTED, C, 7), *WITNESS]] * 2, True, id="terms before a restore"),
    ],
)
def test_last_leader_lacks_nothing_if_complete_logs_show_no_successor(logs: list[list[Event]], is_none: bool) -> None:
    assert find(leads(), *logs).is_none is is_none


def test_none_needs_the_whole_membership_and_the_end_of_the_survivors_own_log() -> None:
    assert times(find(leads(), WITNESS, WITNESS, has_all_voters=False)) == (BREAK - 2, None)
    assert not find(begins(A), WITNESS, WITNESS).is_none
    assert not find([*begins(A), Event(BREAK, Kind.RESTARTED)], WITNESS, WITNESS).is_none
    assert not find([*leads(), Event(BREAK + 1, Kind.ELECTED, C, TERM + 1)], WITNESS, []).is_none


def test_follower_can_lack_writes_even_if_all_stopped_together() -> None:
    assert times(find(follows(), [*begins(B), STOP], [*begins(B), STOP])) == (1, BREAK)


def test_leader_of_emptied_members_is_no_successor() -> None:
    anew = [Event(BREAK + 5, Kind.BOOTSTRAPPED), Event(BREAK + 9, Kind.ELECTED, B, 3), Event(BREAK + 20, Kind.ENDED)]
    assert find(leads(), [*WITNESS, *anew], [*WITNESS, *anew]).is_none
    # An emptied member can also vote for one that has its data.
    assert not find(leads(), [*WITNESS, *anew[1:]], [*WITNESS, *anew]).is_none


def test_members_that_were_replaced_earlier_can_elect_a_successor() -> None:
    replaced = [*WITNESS[:3], Event(50, Kind.ENDED), Event(60, Kind.BOOTSTRAPPED), Event(61, Kind.ELECTED, A, TERM)]
    log = [*replaced, Event(9_000, Kind.ELECTED, B, 3), STOP]
    assert times(find(leads(), log, log)) == (8_999, BREAK)


def test_leader_that_an_emptied_member_has_elected_shows_nothing() -> None:
    own = [Event(-500, Kind.ELECTED, B, 1), *leads()[1:]]
    assert find(own, WITNESS, WITNESS) == MissingWrites(
        "b had lost its data when it helped to elect the last leader of a."
    )


@pytest.mark.parametrize(
    ("own", "since"),
    [
        pytest.param(leads(), BREAK - 2, id="leader"),
        pytest.param(leads(Event(BREAK - 9, Kind.TIMED_OUT, B)), BREAK - 2, id="leader loses one after the other"),
        pytest.param(leads(Event(BREAK - 2, Kind.DELAYED)), 9_699, id="frozen leader"),
        pytest.param([*begins(A), Event(BREAK, Kind.ELECTED, B, 3)], 1, id="deposed leader"),
        pytest.param([*begins(A), Event(BREAK, Kind.LOST_LEADER, A, 3)], 1, id="leader is asked for its vote"),
        pytest.param(follows(), 1, id="follower"),
        pytest.param(follows(Event(BREAK - 2, Kind.TIMED_OUT, B)), 1, id="frozen follower"),
        pytest.param(follows(Event(BREAK - 9, Kind.ROUTINE), Event(BREAK - 8, Kind.DELAYED)), 1, id="backlog"),
        pytest.param(follows(*(Event(at, Kind.DELAYED) for at in range(9_690, BREAK, 9))), 1, id="slow disk"),
        pytest.param([*begins(B), Event(700, Kind.STOPPING), Event(BREAK, Kind.RESTARTED)], 1, id="stopped"),
        pytest.param([*begins(A), ROUTINE, Event(BREAK, Kind.STOPPING)], 9_699, id="frozen leader is stopped"),
        pytest.param(leads(Event(BREAK - 9, Kind.DROPPED, B)), 9_699, id="leader drops messages"),
        pytest.param([*begins(B), ROUTINE, Event(BREAK, Kind.ENDED)], 1, id="killed"),
        pytest.param([*begins(B), ROUTINE, Event(BREAK, Kind.RESTARTED)], 1, id="power loss"),
        pytest.param(
            follows(Event(9_800, Kind.STOPPING), Event(9_990, Kind.RESTARTED), Event(9_991, Kind.ELECTED, B, TERM)),
            1,
            id="has not caught up",
        ),
    ],
)
def test_period_from_the_survivors_log_alone(own: list[Event], since: int) -> None:
    assert times(find(own)) == (since, None)


FROZEN_FOLLOWER = """\
2027-01-04T17:23:30+0000 restarting member d105b0880f2973a0 in cluster 5fa3a7d478a1bf0c at commit index 532
2027-01-04T17:23:31+0000 raft.node: d105b0880f2973a0 elected leader e836e3e56edc49e7 at term 8
2027-01-04T17:23:31+0000 published {Name:etcd-2.example.com} to cluster 5fa3a7d478a1bf0c
2027-01-04T17:23:40+0000 saved snapshot at index 607
"""
"""Lines of etcd 3.4.23. It was frozen from about 17:23:42 to 17:24:03, while its peers acknowledged writes and died."""


def test_follower_that_logs_no_sign_of_a_freeze_is_not_trusted() -> None:
    thawed = parse_time("2027-01-04T17:24:03.000000Z").timestamp()
    events = (*parse_contact(FROZEN_FOLLOWER), Event(thawed + 3, Kind.LOST_LEADER, 0xE836E3E56EDC49E7, 9))
    survivor = Survivor(Voter("a", 0xD105B0880F2973A0, events), last_term=8, election_seconds=2.5)
    since, _ = times(find_missing_writes(survivor, [], thawed + 10))
    assert since == parse_time("2027-01-04T17:23:30.000000Z").timestamp()


def test_later_leader_begins_the_period_if_it_is_earlier_than_the_survivors_last_line() -> None:
    frozen = leads(Event(BREAK - 2, Kind.DELAYED))
    assert times(find(frozen, [], [Event(9_650, Kind.ELECTED, C, 3)])) == (9_649, None)
    assert times(find(frozen, [], [Event(9_950, Kind.ELECTED, C, 3)])) == (9_699, None)


def test_period_is_closed_only_by_the_end_of_every_other_voter() -> None:
    stopped, lost = [*begins(B), STOP], Event(BREAK, Kind.LOST_LEADER, B, 3)
    assert times(find(follows(), stopped, begins(B)))[1] is None
    assert times(find(follows(), stopped, [*begins(B), lost]))[1] is None
    assert times(find(follows(), stopped, [*begins(B), lost, Event(BREAK + 30, Kind.RESTARTED)]))[1] == BREAK + 32


@pytest.mark.parametrize(
    "own", [[], follows()[-1:], [Event(BREAK, Kind.RESTARTED)], [Event(BREAK, Kind.LOST_LEADER, B, 9)]]
)
def test_unknown_without_evidence(own: list[Event]) -> None:
    missing = find(own)
    assert (missing.period, missing.is_none) == (None, False)
    assert str(FORCED.with_missing(missing)).startswith("Unknown. ")


def test_long_period_is_stated_with_its_length_and_date() -> None:
    survivor = Survivor(Voter("a", A, [*begins(B), Event(61, Kind.PUBLISHED), Event(65, Kind.STOPPING)]), TERM)
    long, short = (find_missing_writes(survivor, [], now).period for now in (3 * 86_400 + 99, 99))
    assert long is not None
    assert short is not None
    assert long.headline == "Up to 3 days of writes: those after about 1970-01-01 00:01:00 UTC, if there were any"
    assert short.headline == "Writes after about 00:01:00 UTC, if there were any"


FORCED = Loss("Every acknowledged write in the WAL of a is kept.", Unread.UNKNOWN, extent="none")


@pytest.mark.parametrize(
    ("missing", "extent"), [(find(leads(), WITNESS, []), "none"), (find(follows()), "unknown"), (find([]), "unknown")]
)
def test_plan_does_not_depend_on_the_logs(missing: MissingWrites, extent: str) -> None:
    loss = FORCED.with_missing(missing)
    assessed = loss.assess(["a"])
    assert assessed is not None
    assert (assessed.extent, assessed.period) == (extent, missing.period)
    assert loss.stable_lines == FORCED.stable_lines


@pytest.mark.parametrize(
    "loss", [replace(FORCED, other_histories="Another is lost."), replace(FORCED, earlier=("All are lost.",))]
)
@pytest.mark.parametrize("missing", [find(leads(), WITNESS, []), find(follows())])
def test_other_losses_have_no_period_and_are_not_none(loss: Loss, missing: MissingWrites) -> None:
    assessed = loss.with_missing(missing).assess(["a"])
    assert assessed is not None
    assert (assessed.extent, assessed.period) == ("unknown", None)


@pytest.mark.parametrize(
    ("own", "renewed_at", "since"),
    [
        pytest.param(follows(), 9_000, 8_999, id="lagging without a sign"),
        pytest.param(follows(Event(BREAK - 2, Kind.DELAYED)), 9_990, 9_989, id="frozen"),
        pytest.param([], 9_000, 8_999, id="no log"),
        pytest.param(follows(), BREAK + 30, 1, id="clock ahead"),
    ],
)
def test_lease_dates_the_last_entry(own: list[Event], renewed_at: int, since: int) -> None:
    survivor = Survivor(Voter("a", A, own), TERM, renewed_at=renewed_at)
    assert times(find_missing_writes(survivor, [], BREAK + 60)) == (since, None)


def parse(*lines: str) -> list[Event]:
    return list(parse_contact("\n".join(f"1970-01-01T02:50:00+0000 host {line}" for line in lines)))


@pytest.mark.parametrize("first_line", ["systemd[1]: Starting etcd...", "etcd[5]: etcd Version: 3.4.23"])
def test_failed_start_after_a_power_loss_does_not_complete_a_log(first_line: str) -> None:
    failed_start = parse(first_line, "systemd[1]: etcd.service: Main process exited, code=exited, status=1/FAILURE")
    assert not find(leads(), [*begins(A), *failed_start], []).is_none
    assert find(leads(), [*WITNESS, *failed_start], []).is_none


@pytest.mark.parametrize(("last_index", "is_none"), [(55, True), (54, False)])
def test_wal_that_is_shorter_than_its_log_says_is_an_old_copy(last_index: int, is_none: bool) -> None:
    own = [*leads(), *parse("etcd[9]: a [logterm: 2, index: 55] sent MsgVote request to b at term 3")]
    survivor = Survivor(Voter("a", A, own), TERM, last_index=last_index)
    missing = find_missing_writes(survivor, [Voter("b", B, WITNESS), Voter("c", C)], BREAK + 600)
    assert (missing.is_none, missing.period) == (is_none, None)


def test_housekeeping_does_not_show_that_a_follower_kept_up() -> None:
    assert find(follows()[-2:]).period is None
