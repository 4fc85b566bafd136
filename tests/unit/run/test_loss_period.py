"""The period in which writes can be missing follows from the members' service logs, and errs towards a longer one."""

from dataclasses import replace

import pytest

from requorum.audit.journal.records import Checkpoint, SeenMember
from requorum.common.times import parse_time
from requorum.offline.logs.contact import Event, Kind, join_logs, parse_contact
from requorum.remote.probes.wal_times import WalTimes
from requorum.run.loss import Loss, MissingWrites, Unread
from requorum.run.loss_period import find_missing_writes
from requorum.run.old_copies import Voter

A, B, C, D, E = range(0xA, 0xF)
TERM = 2
BREAK = 10_000
"""When the survivor notices. The cluster was bootstrapped at time 0."""
LAST = (TERM, 55)
CAMPAIGN = Event(BREAK + 1, Kind.CAMPAIGNED, term=TERM, index=55)
STOP = Event(BREAK - 2, Kind.ENDED)


def begins(leader: int) -> list[Event]:
    return [Event(0, Kind.BOOTSTRAPPED), Event(1, Kind.ELECTED, leader, TERM), Event(2, Kind.PUBLISHED)]


def leads() -> list[Event]:
    return [*begins(A), Event(BREAK, Kind.LOST_LEADER, A, TERM), CAMPAIGN]


def follows(*events: Event) -> list[Event]:
    return [*begins(B), *events, Event(BREAK, Kind.LOST_LEADER, B, TERM + 1), CAMPAIGN]


def survivor(own: list[Event], **facts) -> Voter:
    return replace(Voter("a", A, own, last=LAST), **facts)


def find(own: list[Event] | Voter, *logs: list[Event] | Voter, **options) -> MissingWrites:
    others = []
    for member, log in zip((B, C, D, E), logs or ([], []), strict=False):
        others.append(log if isinstance(log, Voter) else Voter(f"{member:x}", member, log))
    return find_missing_writes(own if isinstance(own, Voter) else survivor(own), others, BREAK + 60, **options)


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
        pytest.param([WITNESS[1:], WITNESS[1:]], False, id="cut at the election"),
        pytest.param([[*begins(A), replace(CAMPAIGN, index=56), STOP]] * 2, False, id="machine rolled back"),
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
    assert times(find(leads(), WITNESS, WITNESS, has_all_voters=False)) == (0, None)
    assert not find(begins(A), WITNESS, WITNESS).is_none
    assert not find([*begins(A), Event(BREAK, Kind.RESTARTED)], WITNESS, WITNESS).is_none
    assert not find([*leads(), Event(BREAK + 1, Kind.ELECTED, C, TERM + 1)], WITNESS, []).is_none


def test_follower_can_lack_writes_even_if_all_stopped_together() -> None:
    assert times(find(follows(), [*begins(B), STOP], [*begins(B), STOP])) == (0, BREAK)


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


def test_log_that_is_cut_before_the_election_does_not_hide_an_emptied_voter() -> None:
    assert find(leads()[1:], WITNESS, WITNESS).evidence.startswith("b had lost its data")


def test_elections_of_an_earlier_cluster_do_not_date_the_loss() -> None:
    earlier = [Event(-900, Kind.BOOTSTRAPPED), Event(-899, Kind.ELECTED, C, 9), Event(-800, Kind.ENDED)]
    stopped_before = [*earlier, Event(-9, Kind.BOOTSTRAPPED), Event(-8, Kind.ELECTED, C, 1), Event(-5, Kind.ENDED)]
    assert find(leads(), [*earlier, *WITNESS], stopped_before).is_none
    assert times(find(leads(), stopped_before, [])) == (0, None)


RESTART = [Event(BREAK + 5, Kind.LAUNCHED), Event(BREAK + 6, Kind.RESTARTED)]


@pytest.mark.parametrize(
    ("log", "started_at", "is_none"),
    [
        pytest.param(begins(A), 0, True, id="runs since before the election"),
        pytest.param([*WITNESS, *RESTART], BREAK + 5, True, id="its start is logged"),
        pytest.param(begins(A), 500, False, id="ends at a power loss"),
        pytest.param(WITNESS, BREAK + 5, False, id="ends before the start"),
        pytest.param([*begins(A), CAMPAIGN], 500, False, id="gap"),
    ],
)
def test_log_of_a_running_voter_must_reach_its_process(log: list[Event], started_at: int, is_none: bool) -> None:
    running = Voter("b", B, log, started_at)
    assert find(leads(), running, []).is_none is is_none
    if not is_none:
        assert times(find(leads(), running, begins(A))) == (0, None)


@pytest.mark.parametrize(
    "ending", ["the log is cut short", "error from daemon in stream: Error grabbing logs: invalid character '\\x00'"]
)
def test_log_whose_end_was_not_read_shows_nothing(ending: str) -> None:
    line = "2027-01-04T17:23:31+0000 raft.node: b elected leader a at term 2"
    assert len(parse_contact(line)) == 1
    assert parse_contact(f"{line}\n{ending}") == ()


def test_logs_of_two_containers_are_joined_only_without_a_gap() -> None:
    assert join_logs([WITNESS, RESTART]) == (*WITNESS, *RESTART)
    assert join_logs([begins(A), [CAMPAIGN]]) == (CAMPAIGN,)


@pytest.mark.parametrize(
    ("own", "since"),
    [
        pytest.param(leads(), 0, id="leader that may have been paused"),
        pytest.param([*begins(A), Event(BREAK, Kind.ELECTED, B, 3), CAMPAIGN], 0, id="deposed leader"),
        pytest.param(
            [Event(0, Kind.RESTARTED), Event(1, Kind.ELECTED, B, 1), Event(700, Kind.ELECTED, A, TERM), CAMPAIGN],
            699,
            id="elected later",
        ),
        pytest.param(follows(), 0, id="follower"),
        pytest.param([*begins(B)[:2], Event(700, Kind.PUBLISHED), CAMPAIGN], 0, id="applies late"),
    ],
)
def test_period_from_the_survivors_log_alone(own: list[Event], since: int) -> None:
    assert times(find(own)) == (since, None)


STOPPED_LEADER = [*begins(A), Event(BREAK, Kind.STOPPING), Event(BREAK, Kind.ENDED)]
UNTOUCHED = WalTimes(created=0.5, modified=9_000, changed=9_000)
UNPACKED = WalTimes(created=BREAK + 3, modified=9_000, changed=BREAK + 3)
STARTED_ON = WalTimes(created=None, modified=BREAK + 6, changed=BREAK + 6)


@pytest.mark.parametrize(
    "own",
    [
        pytest.param(survivor(leads()), id="has asked for votes"),
        pytest.param(survivor(leads()[:-1], started_at=0), id="still running"),
        pytest.param(
            survivor([*leads(), Event(BREAK + 2, Kind.ENDED), *RESTART], wal_times=STARTED_ON), id="restarted"
        ),
        pytest.param(survivor([*leads(), Event(BREAK + 2, Kind.ENDED)], wal_times=UNPACKED), id="complete copy"),
    ],
)
def test_none_if_the_wal_is_the_one_that_the_leader_wrote_last(own: Voter) -> None:
    assert find(own, WITNESS, WITNESS).is_none


@pytest.mark.parametrize(
    "own",
    [
        pytest.param(survivor(STOPPED_LEADER, wal_times=UNPACKED), id="unpacked"),
        pytest.param(survivor(STOPPED_LEADER), id="no file times"),
        pytest.param(survivor(leads(), last=(TERM, 54)), id="shorter than its log says"),
        pytest.param(
            survivor([*STOPPED_LEADER, *RESTART, replace(CAMPAIGN, at=BREAK + 8)], wal_times=STARTED_ON),
            id="started on the copy",
        ),
        pytest.param(survivor([*begins(B), Event(BREAK, Kind.ENDED)], wal_times=UNPACKED), id="follower"),
    ],
)
def test_what_may_be_an_old_copy_gives_neither_none_nor_a_period(own: Voter) -> None:
    for witness in (WITNESS, [*begins(A), Event(9_500, Kind.ELECTED, B, 3), STOP]):
        missing = find(own, witness, witness)
        assert (missing.is_none, missing.period) == (False, None)


def test_disk_that_may_have_been_rolled_back_vouches_only_for_its_last_write() -> None:
    assert times(find(survivor(STOPPED_LEADER, wal_times=UNTOUCHED), WITNESS, WITNESS)) == (8_999, BREAK)
    restarted = [Event(9_500, Kind.RESTARTED), Event(9_501, Kind.ELECTED, B, TERM), Event(9_502, Kind.PUBLISHED)]
    follower = [*begins(B), Event(9_400, Kind.ENDED), *restarted, Event(BREAK, Kind.ENDED)]
    assert find(survivor(follower, wal_times=UNTOUCHED)).period is None
    assert times(find(survivor(follower, wal_times=WalTimes(0.5, 9_900, 9_900)))) == (9_500, None)


def test_clock_that_was_set_never_makes_the_period_begin_later() -> None:
    succeeded = [*begins(A), Event(9_000, Kind.ELECTED, B, 3), Event(9_100, Kind.ENDED)]
    assert times(find(leads(), Voter("b", B, succeeded, clock_offset=-30), [])) == (8_999, None)
    assert times(find(leads(), Voter("b", B, succeeded, clock_offset=30), [])) == (8_969, None)
    missing = find(leads(), [*succeeded, Event(8_000, Kind.LAUNCHED)], [])
    assert missing == MissingWrites("The clock of b has been set back, so the logs cannot date the loss.")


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
    own = Voter("a", 0xD105B0880F2973A0, events, started_at=events[0].at, last=(8, 607))
    since, _ = times(find_missing_writes(own, [], thawed + 10))
    assert since == parse_time("2027-01-04T17:23:30.000000Z").timestamp()


def test_period_is_closed_only_by_the_end_of_every_other_voter() -> None:
    stopped, lost = [*begins(B), STOP], Event(BREAK, Kind.LOST_LEADER, B, 3)
    assert times(find(follows(), stopped, begins(B)))[1] is None
    assert times(find(follows(), stopped, [*begins(B), lost]))[1] is None
    assert times(find(follows(), stopped, [*begins(B), lost, Event(BREAK + 30, Kind.RESTARTED)]))[1] == BREAK + 32


@pytest.mark.parametrize(
    "own",
    [
        pytest.param([], id="no log"),
        pytest.param(follows()[-2:], id="rotated"),
        pytest.param([*begins(B), Event(BREAK, Kind.RESTARTED)], id="power loss"),
        pytest.param(
            follows(Event(9_990, Kind.RESTARTED), Event(9_991, Kind.ELECTED, B, TERM)), id="has not caught up"
        ),
    ],
)
def test_unknown_without_evidence(own: list[Event]) -> None:
    missing = find(own)
    assert (missing.period, missing.is_none) == (None, False)
    assert str(FORCED.with_missing(missing)).startswith("Unknown. ")


def test_long_period_is_stated_with_its_length_and_date() -> None:
    own = survivor([Event(61, Kind.ELECTED, A, TERM), Event(65, Kind.LOST_LEADER, A, TERM)], started_at=60)
    long, short = (find_missing_writes(own, [], now).period for now in (3 * 86_400 + 99, 99))
    assert long is not None
    assert short is not None
    assert long.headline == "Up to 3 days of writes: those after about 1970-01-01 00:01:00 UTC may be missing"
    assert short.headline == "Writes after about 00:01:00 UTC may be missing"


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
        pytest.param([], 9_000, 8_999, id="no log"),
        pytest.param(follows(), BREAK + 30, 0, id="clock ahead"),
    ],
)
def test_lease_dates_the_last_entry(own: list[Event], renewed_at: int, since: int) -> None:
    assert times(find(own, renewed_at=renewed_at)) == (since, None)


def parse(*lines: str) -> list[Event]:
    return list(parse_contact("\n".join(f"1970-01-01T02:50:00+0000 host {line}" for line in lines)))


@pytest.mark.parametrize(
    "first_line",
    [
        "systemd[1]: Starting etcd...",
        "etcd[5]: etcd Version: 3.4.23",
        'etcd[5]: {"level":"info","msg":"Running: ","args":["etcd"]}',
        'etcd[5]: 1970-01-01T02:50:00.000Z\tinfo\tetcdmain/etcd.go:64\tRunning: \t{"args": ["etcd"]}',
    ],
)
def test_failed_start_after_a_power_loss_does_not_complete_a_log(first_line: str) -> None:
    failed_start = parse(first_line, "systemd[1]: etcd.service: Main process exited, code=exited, status=1/FAILURE")
    assert not find(leads(), [*begins(A), *failed_start], []).is_none
    assert find(leads(), [*WITNESS, *failed_start], []).is_none


def test_campaign_names_the_last_entry() -> None:
    (event,) = parse("etcd[9]: a [logterm: 2, index: 55] sent MsgPreVote request to b at term 3")
    assert (event.kind, event.term, event.index) == (Kind.CAMPAIGNED, 2, 55)


CHECK = Checkpoint("check", 9_000, cluster_id=7, term=TERM, index=50, revision=40, members=(SeenMember("m", A, 0),))
CHECKED = survivor(follows(), place="m", cluster_id=7, revision=45, wal_times=WalTimes(1, BREAK, BREAK))
NEXT_TERM = (TERM + 1, 55)


def start_of(own: Voter, *checkpoints: Checkpoint, **options) -> float | None:
    missing = find(own, checkpoints=checkpoints, **options)
    assert not missing.is_none
    return times(missing)[0] if missing.period else None


@pytest.mark.parametrize(
    "facts",
    [
        pytest.param({}, id="follower"),
        pytest.param({"events": leads()}, id="leader whose peers are dead"),
        pytest.param({"events": []}, id="rotated log"),
        pytest.param({"events": [], "last": (TERM, 50), "wal_times": WalTimes(1, 5, 5)}, id="idle cluster"),
        pytest.param(
            {"events": [*begins(B), Event(9_500, Kind.ELECTED, C, TERM + 1)], "last": NEXT_TERM}, id="new leader"
        ),
    ],
)
def test_period_begins_at_the_last_checkpoint_that_the_survivor_has_reached(facts: dict) -> None:
    earlier = replace(CHECK, at=5_000, index=30)
    unreached = replace(CHECK, at=9_900, index=56)
    assert start_of(replace(CHECKED, **facts), earlier, unreached, CHECK) == 8_999


@pytest.mark.parametrize(
    ("facts", "recorded"),
    [
        pytest.param({}, {"index": 56}, id="lagged"),
        pytest.param({}, {"revision": 46}, id="lower revision"),
        pytest.param({}, {"term": TERM + 1}, id="stale leader with a longer WAL"),
        pytest.param({"cluster_id": 8}, {}, id="another cluster"),
        pytest.param({"place": "n"}, {}, id="another cluster with the same IDs"),
        pytest.param({}, {"members": (SeenMember("m", B, 0),)}, id="did not serve then"),
        pytest.param({"revision": 10**9 + 45}, {}, id="bumped since"),
        pytest.param({}, {"at": BREAK + 61}, id="dated in the future"),
        pytest.param({"wal_times": WalTimes(1, 8_000, 8_000)}, {}, id="data from before a restore"),
        pytest.param({"wal_times": None}, {}, id="no file times"),
        pytest.param({}, {"members": (SeenMember("m", A, 7_000),)}, id="machine rolled back to before a restore"),
        pytest.param({"last": NEXT_TERM, "events": []}, {}, id="higher term without a log"),
        pytest.param({"last": NEXT_TERM, "events": [Event(5, Kind.ELECTED, B, 3)]}, {}, id="higher term before it"),
        pytest.param({"events": [Event(9_500, Kind.BOOTSTRAPPED)]}, {}, id="bootstrapped since"),
        pytest.param({"events": [], "wal_times": WalTimes(1, BREAK, BREAK + 9)}, {}, id="copy put back"),
    ],
)
def test_checkpoint_of_other_data_is_no_evidence(facts: dict, recorded: dict) -> None:
    own = replace(CHECKED, **facts)
    assert find(own, checkpoints=[replace(CHECK, **recorded)]) == find(own)


def test_checkpoint_does_not_cover_members_that_have_continued_on_their_own() -> None:
    assert start_of(CHECKED, CHECK, has_all_voters=False) == 0


def test_later_evidence_outweighs_a_checkpoint() -> None:
    assert start_of(CHECKED, CHECK, renewed_at=9_990) == 9_989
    assert start_of(CHECKED, CHECK, renewed_at=100) == 8_999
