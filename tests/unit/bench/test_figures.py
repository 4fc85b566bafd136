"""How the benchmarks turn their observations into figures."""

import argparse
from dataclasses import replace

import pytest

from bench import steps, stores, topologies
from bench.rounds import Leg, in_turns
from bench.writes import full_membership, gaps
from lab import LabError
from requorum.audit.journal.file import Entry
from requorum.audit.journal.records import CommandRan, StepBegan, StepEnded

BARE = Leg(10, 1, 20_000_000, 0, ())


def test_time_without_writes_has_the_first_write_and_every_later_gap() -> None:
    before, after = 99.0, 120.0
    times = [104.25, before, 104, 104.5, 107, 107.25, after]
    assert gaps(times, began=100, seconds=10) == ((0, 4), (4.5, 2.5), (7.25, 2.75))


def test_full_membership_is_the_first_write_of_the_last_member() -> None:
    assert full_membership([[104, 120], [99, 112, 113], [107, 119]], began=100) == 12


def test_a_recovery_without_a_write_has_no_figure() -> None:
    with pytest.raises(LabError, match="no write"):
        gaps([99, 111], began=100, seconds=10)


@pytest.mark.parametrize(
    ("text", "name", "size"),
    [
        ("200", "200 keys", 824_000),
        ("200MB", "200 MB", 2e8),
        ("8gb", "8 GB", 8e9),
        ("0.5 GB", "0.5 GB", 5e8),
        ("usual", "10,000 objects", 53e6),
        ("small", "500,000 small keys", 55e6),
        ("leases:10000", "10,000 leases", 1.6e6),
    ],
)
def test_stores(text: str, name: str, size: float) -> None:
    store = stores.parse(text)
    assert (store.name, store.database_bytes) == (name, pytest.approx(size, rel=0.01))


@pytest.mark.parametrize("text", ["", "0", "0MB", "1.5", "2TB", "-1", "small:0", "large"])
def test_invalid_stores(text: str) -> None:
    with pytest.raises(argparse.ArgumentTypeError, match="such as 200MB"):
        stores.parse(text)


def test_the_order_alternates_and_each_leg_keeps_its_side() -> None:
    order = []

    def leg(name: str, seconds: float) -> Leg:
        order.append(name)
        return replace(BARE, seconds=seconds)

    rounds = list(in_turns(lambda: leg("bare", 10), lambda: leg("ours", 15), 2))
    assert order == ["bare", "ours", "ours", "bare"]
    assert [one.ratio() for one in rounds] == [1.5, 1.5]


def test_overlapping_steps_keep_their_own_times_and_commands() -> None:
    def command(step: str, milliseconds: int) -> CommandRan:
        return CommandRan(step, "host", "true", 0, milliseconds, "", "")

    def ended(step: str) -> StepEnded:
        return StepEnded(step, "host", "passed", "")

    records = [
        (1, command("", 500)),
        (2, StepBegan("a", "host")),
        (3, StepBegan("b", "host")),
        (4, command("a", 1500)),
        (4, ended("b")),
        (6, ended("a")),
        (7, StepBegan("c", "host")),
        (8, ended("c")),
    ]
    entries = [Entry(0, f"1970-01-01T00:01:0{at}.000000Z", 1, record, "") for at, record in records]
    assert [(one.step, one.start, one.seconds, one.remote) for one in steps.of_journal(entries, 60, 10)] == [
        (steps.START, 0, 1, 0),
        (steps.SURVEY, 1, 1, 0.5),
        ("a", 2, 4, 1.5),
        ("b", 3, 1, 0),
        ("c", 7, 1, 0),
        (steps.END, 8, 2, 0),
        (steps.BETWEEN, 2, 1, 0),
    ]


def test_overlapping_restarts_count_once() -> None:
    periods = {"test_restart_api[a]": (1, 4), "test_restart_api[b]": (2, 5), "test_fence[a]": (5, 9)}
    entries = [
        Entry(0, f"1970-01-01T00:01:0{at}.000000Z", 1, record, "")
        for step, (start, end) in periods.items()
        for at, record in ((start, StepBegan(step, "host")), (end, StepEnded(step, "host", "passed", "")))
    ]
    assert topologies.restart_seconds(entries) == 4
