"""How the benchmarks turn their observations into figures."""

from __future__ import annotations

import argparse
import json
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import pytest

from bench import publish, recovery_command, sizes, steps, targets, topologies
from bench.recovery_rounds import RecoveryLeg
from bench.rounds import Round, in_turns
from bench.timed import PROJECT
from bench.writes import full_membership, gaps
from lab import LabError
from requorum.audit.journal.file import Entry
from requorum.audit.journal.records import CommandRan, StepBegan, StepEnded

BARE = RecoveryLeg(10, 1, 20_000_000, 0, (), 4, 5, (), 6, 9, 100_000_000, 50_000_000, (), 1, 2, 3)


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
    [("200", "200 keys", 824_000), ("200MB", "200 MB", 2e8), ("8gb", "8 GB", 8e9), ("0.5 GB", "0.5 GB", 5e8)],
)
def test_sizes(text: str, name: str, size: float) -> None:
    found = sizes.parse(text)
    assert (found.name, found.bytes) == (name, pytest.approx(size, rel=0.01))


@pytest.mark.parametrize("text", ["", "0", "0MB", "1.5", "2TB", "-1"])
def test_invalid_sizes(text: str) -> None:
    with pytest.raises(argparse.ArgumentTypeError, match="such as 200MB"):
        sizes.parse(text)


def test_the_order_alternates_and_each_leg_keeps_its_side() -> None:
    order = []

    def leg(name: str, seconds: float) -> RecoveryLeg:
        order.append(name)
        return replace(BARE, seconds=seconds)

    rounds = list(in_turns(lambda: leg("bare", 10), lambda: leg("ours", 15), 2))
    assert order == ["bare", "ours", "ours", "bare"]
    assert [one.ratio() for one in rounds] == [1.5, 1.5]


@pytest.mark.parametrize(
    ("size", "ours", "missed"),
    [
        ("200", {"seconds": 14, "without_writes": 4.5}, []),
        ("200", {"seconds": 14.1, "without_writes": 4.6}, ["without_writes", "seconds"]),
        ("200MB", {"seconds": 14, "without_writes": 4}, []),
        ("200MB", {"seconds": 14.1, "without_writes": 4.1}, ["without_writes", "seconds"]),
        ("2GB", {"seconds": 14.1, "without_writes": 3.1}, ["without_writes", "seconds"]),
        ("2GB", {"without_writes": 3, "etcd_memory_serving": 61_000_000}, ["etcd_memory_serving"]),
    ],
)
def test_targets_depend_on_the_size(size: str, ours: dict[str, Any], missed: list[str]) -> None:
    found = targets.figures(sizes.parse(size), [Round(BARE, replace(BARE, **ours))])
    assert [one.name for one in found if not one.is_met] == missed


@pytest.mark.parametrize(
    ("case", "ours", "missed"),
    [
        ("dead", {"first_write": 7.5, "seconds": 30}, []),
        ("dead", {"first_write": 7.6}, ["first_write_against_best"]),
        ("bump", {"without_writes": 6, "seconds": 17}, []),
        ("bump", {"without_writes": 6.1, "seconds": 17.1}, ["without_writes", "seconds"]),
    ],
)
def test_targets_depend_on_the_case(case: str, ours: dict[str, Any], missed: list[str]) -> None:
    rounds = [Round(replace(BARE, first_write=seconds), replace(BARE, **ours)) for seconds in (5, 3, 4)]
    assert [one.name for one in targets.figures(sizes.parse("200"), rounds, case) if not one.is_met] == missed


def test_the_cpu_time_is_that_of_the_control_node_and_the_hosts() -> None:
    figures = targets.figures(sizes.parse("200"), [Round(BARE, replace(BARE, cpu=4, hosts_cpu=6))])
    [cpu] = [figure for figure in figures if figure.name == "total_cpu"]
    assert (cpu.floor, cpu.runbook, cpu.ratio) == (4, 10, 2.5)


def test_a_bump_is_measured_at_every_size() -> None:
    assert [size.name for size in recovery_command.default_sizes("bump")] == ["200 keys", "200 MB", "2 GB"]
    assert [size.name for size in recovery_command.default_sizes("dead")] == ["200 keys"]


def test_one_round_above_the_memory_limit_misses_it() -> None:
    rounds = [Round(BARE, replace(BARE, without_writes=3, memory=size * 10**6)) for size in (20, 20, 201)]
    assert [one.name for one in targets.figures(sizes.parse("2GB"), rounds) if not one.is_met] == ["memory"]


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


def result(text: str, seconds: float, etcd: str = "3.4.23", case: str = "empty") -> dict[str, Any]:
    size = sizes.parse(text)
    figures = [asdict(one) for one in targets.figures(size, [Round(BARE, replace(BARE, seconds=seconds))])]
    one = {"name": size.name, "keys": size.keys, "database_bytes": size.bytes, "wal_bytes": 0, "link": "no delay"}
    one["rounds"] = [{"runbook": {"traffic": {"received": 3e6}}}]
    setup = {"etcd": etcd, "members": 3, "machine": {"cores": 2, "memory": 2**30}}
    return {**setup, "sizes": [{**one, "case": case, "figures": figures}]}


def test_publishing_replaces_only_the_results_and_has_a_row_per_case_and_size() -> None:
    page = (PROJECT / "docs/performance.md").read_text(encoding="utf-8")
    setups = publish.merge(
        [result("200", 9, case="dead"), result("2GB", 20), result("200", 11), result("200", 15, etcd="3.2.21")]
    )
    text = publish.with_results(page, setups)
    written = text.partition(publish.BEGIN)[2].partition(publish.END)[0]
    rows = [
        line.strip("| ").split(" | ") for line in written.splitlines() if line.startswith("| ") and "---" not in line
    ]
    assert [(*row[:2], *row[5:7]) for row in rows] == [
        ("Case", "Data", "Whole run", "Bare run"),
        ("Emptied hosts", "200 keys", "**11 s**", "10 s"),
        ("Emptied hosts", "2 GB", "**20 s**", "10 s"),
        ("Dead hosts", "200 keys", "**9 s**", "10 s"),
        ("Case", "Data", "Whole run", "Bare run"),
        ("Emptied hosts", "200 keys", "**15 s**", "10 s"),
    ]
    assert publish.with_results(text, setups) == text
    assert text.partition(publish.END)[2] == page.partition(publish.END)[2]


def test_every_case_has_a_name_on_the_page() -> None:
    assert set(publish.CASE_NAMES) == set(publish.CASES)


def test_one_size_can_be_published_alone(tmp_path: Path) -> None:
    page = tmp_path / "performance.md"
    page.write_bytes((PROJECT / "docs/performance.md").read_bytes())
    results = tmp_path / "results.json"
    results.write_text(json.dumps(result("200MB", 18, case="bump")), encoding="utf-8")

    assert publish.main([str(results), "--page", str(page)]) == 0

    [row] = [
        line for line in page.read_text(encoding="utf-8").splitlines() if line.startswith("| Emptied hosts, bumped")
    ]
    assert row == "| Emptied hosts, bumped | 200 MB | no delay | **4 s** | 4 s | **18 s** | 10 s | 3 MB | 20 MB |"
