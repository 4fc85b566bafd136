"""How the benchmark of every command orders its runs, compares them, and publishes them."""

import json
from argparse import Namespace
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from bench import main, publish, stores
from bench.results import OTHER, OURS, PEER, Row, describe
from bench.timed import PROJECT
from bench.trial import CommandLeg, MissingCommandError, Trial
from lab import LabError

EARLIER = Path("/earlier")
SIDES = {PROJECT: OURS, EARLIER: OTHER, None: PEER}
LEG = CommandLeg(seconds=2, cpu=1, memory=50_000_000, load=0, spent=(), hosts_cpu=3)


@pytest.fixture
def measure_row(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Callable[..., Row]:
    def measure_row(measure: Callable[[Trial], CommandLeg], number: int = 0) -> Row:
        monkeypatch.setattr(main, "set_bump_revision", Mock())
        monkeypatch.setitem(main.COMMANDS, "get", main.Command(measure))
        options = Namespace(
            against=EARLIER, link=None, no_peer=False, rounds=2, quiet_within=0, reports=None, steps=False
        )
        return main._measure_row(options, "get", Mock(store=stores.parse("20")), Mock(), tmp_path, number)

    return measure_row


@pytest.mark.parametrize(
    ("number", "expected"), [(0, [OURS, OTHER, PEER, PEER, OTHER, OURS]), (1, [PEER, OTHER, OURS, OURS, OTHER, PEER])]
)
def test_the_order_alternates_between_rounds_and_rows(measure_row: Any, number: int, expected: list[str]) -> None:
    order = []

    def measure(trial: Trial) -> CommandLeg:
        order.append(SIDES[trial.checkout])
        assert list(trial.folder.parent.iterdir()) == [trial.folder]
        return LEG

    measure_row(measure, number)
    assert order == expected


@pytest.mark.parametrize("error", [LabError("expected 20 keys"), KeyError("keys")])
def test_a_side_that_fails_once_has_no_figure(measure_row: Any, error: Exception) -> None:
    row = measure_row(Mock(side_effect=[LEG, LEG, LEG, LEG, LEG, error]))
    assert [row.figure(side, "seconds") for side in (OURS, OTHER, PEER)] == [None, 2, 2]
    assert "FAILED (Requorum)" in list(describe(row, "0.9.0"))[-1]


def test_a_command_that_the_other_release_lacks_is_no_failure(measure_row: Any) -> None:
    row = measure_row(Mock(side_effect=[LEG, MissingCommandError, LEG, LEG, MissingCommandError, LEG]))
    assert (list(row.legs), row.errors) == ([OURS, PEER], {})


def leg(seconds: float, **fields: float) -> dict[str, Any]:
    return {**asdict(LEG), "seconds": seconds, **fields}


def test_a_row_shows_medians_the_highest_memory_and_ratios() -> None:
    ours = [leg(1), leg(9, memory=80_000_000), leg(2)]
    row = Row("check", "20 keys", "", {OURS: ours, OTHER: [leg(4, hosts_cpu=7)], PEER: [leg(0.5)]})
    assert [" ".join(line.split()) for line in describe(row, "0.9.0")] == [
        "check, 20 keys Requorum 0.9.0 ratio peer ratio",
        "whole run, s 2.00 4.00 0.50 0.50 4.00",
        "CPU in all, s 4.00 8.00 0.50 4.00 1.00",
        "CPU on the hosts, s 3.00 7.00 0.43 3.00 1.00",
        "peak memory, MB 80.00 50.00 1.60 50.00 1.60",
    ]


def result(*rows: Row, setup: str = "etcd 3.4.23") -> dict[str, Any]:
    return {"setup": setup, "other": "0.9.0", "rows": list(map(asdict, rows))}


def run_publish(folder: Path, *results: dict[str, Any]) -> int:
    paths = [folder / f"{number}.json" for number in range(len(results))]
    for path, content in zip(paths, results, strict=True):
        path.write_text(json.dumps(content), encoding="utf-8")
    return publish.main([*map(str, paths), "--page", str(folder / "page.md")])


def test_publishing_replaces_only_the_tables(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(f"Before\n{publish.BEGIN}old\n{publish.END}After\n", encoding="utf-8")
    recovery = {
        OURS: [leg(20, without_writes=5, full_membership=15)],
        OTHER: [leg(30, without_writes=12, full_membership=25)],
        PEER: [leg(12, without_writes=4, full_membership=10)],
    }
    first = result(
        Row("restore", "2 GB", "", {OURS: [leg(99)]}),
        Row("recover", "20 keys", "80 ms", recovery),
        Row("plan", "20 keys", "", {OURS: [leg(1)], OTHER: [leg(2)]}),
        Row("restore-test", "2 GB", "", {OURS: [leg(9)], PEER: [leg(0.04)]}),
    )
    repeated = result(Row("restore", "2 GB", "", {OURS: [leg(40)]}))

    assert run_publish(tmp_path, first, repeated) == 0

    assert page.read_text(encoding="utf-8").splitlines() == [
        "Before",
        publish.BEGIN.strip(),
        "",
        'Times are in seconds, with etcd 3.4.23. "Bare" is the time of the bare commands in the same run.',
        "",
        "| Recovery | Data | Without writes | Bare | Ratio | Until whole | Bare | Ratio | Whole run | Bare | Ratio | Peak MB |",
        "|---|---|---:|---:|---:|---:|---:|---:|---:|---:|---:|---:|",
        "| Emptied hosts, 80 ms | 20 keys | 5.0 | 4.0 | 1.2 | 15 | 10 | 1.5 | 20 | 12 | 1.7 | 50 |",
        "",
        "| Command | Data | Whole run | Bare | Ratio | Peak MB |",
        "|---|---|---:|---:|---:|---:|",
        "| `--restore` | 2 GB | 40 |  |  | 50 |",
        "| `plan` | 20 keys | 1.0 |  |  | 50 |",
        "| `verify -i` | 2 GB | 9.0 | 0.04 | 225.0 | 50 |",
        "",
        publish.END.strip(),
        "After",
    ]


@pytest.mark.parametrize(
    ("results", "message"),
    [
        ([result(Row("get", "2 GB", "", {OURS: [leg(1)]}, {OURS: "wrong"}))], "get has failed on 2 GB"),
        ([result(), result(setup="etcd 3.5.30")], "different setups"),
        ([{"sizes": []}], "must come from"),
    ],
)
def test_unusable_results_are_not_published(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], results: list[dict[str, Any]], message: str
) -> None:
    assert run_publish(tmp_path, *results) == 1
    assert message in capsys.readouterr().err


def test_the_page_has_the_markers() -> None:
    assert "new" in publish.with_tables((PROJECT / "docs/performance.md").read_text(encoding="utf-8"), "new\n")


def test_every_recovery_has_a_name_on_the_page() -> None:
    assert (
        {name for name in main.COMMANDS if name.startswith("recover")} <= set(publish.RECOVERIES) <= set(main.COMMANDS)
    )
