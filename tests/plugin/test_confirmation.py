"""The confirmation before the first change: typed, mistyped, interrupted, or given in advance."""

import json
import os
import re
import signal

import pytest

from requorum.audit.journal.records import ChangeIntended, Confirmed, Ended
from tests.plugin.small_project import ORDER, Project


@pytest.mark.parametrize(
    ("typed", "exit", "expected"),
    [
        ("small\n", 0, "3 of 3 members"),
        ("  small \n", 0, "3 of 3 members"),
        ("smal\n", 6, "You typed 'smal', but the cluster's name is 'small'."),
        ("y\n", 6, "You typed 'y'"),
        ("\x04", 6, "You typed ''"),
    ],
    ids=["right", "spaces", "wrong", "yes", "end-of-file"],
)
def test_the_operator_must_type_the_cluster_name(project: Project, typed: str, exit: int, expected: str) -> None:
    with project.at_prompt("-v") as (started, types):
        for line in (
            "Survivor:  a. A new cluster will be forced from its data.",
            "Data loss: None.",
            "Fence:     b, c",
            "The point of no return is forcing the new cluster.",
            "Until then, --abort rolls back.",
            "Rejoin:    b, c.",
        ):
            assert line in started.output
        assert project.records(ChangeIntended) == []
        types(typed.encode())
        result = started.finish()
    result.assert_output(exit, expected)
    assert project.applied == (ORDER if exit == 0 else [])
    assert [record.given for record in project.records(Confirmed)] == [exit == 0]
    assert [record.exit for record in project.records(Ended)] == [exit]


@pytest.mark.parametrize("args", [(), ("-n2",)], ids=["plain", "n2"])
def test_output_after_the_prompt_is_in_order(project: Project, args: tuple[str, ...]) -> None:
    with project.at_prompt(*args) as (started, types):
        types(b"small\n")
        result = started.finish()
    parts = ("Type the", "ok        10", "RECOVERED 3 of 3 members", "report    ", "6 passed")
    result.assert_output(0, *parts)
    places = [result.output.index(part) for part in parts]
    assert places == sorted(places), result.output


@pytest.mark.parametrize(("fault", "exit", "reason"), [("error", 6, "permission denied"), ("interrupt", 2, "Ctrl-C")])
def test_a_recovery_whose_survey_does_not_finish_ends_with_its_reason(project, fault, exit, reason):
    result = project.run(survey=fault)
    result.assert_output(exit, reason, "Nothing was changed")
    assert [record.exit for record in project.records(Ended)] == [exit]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_a_signal_at_the_prompt_stops_the_run_before_any_step(project: Project, number: int) -> None:
    with project.at_prompt() as (started, _):
        os.killpg(started.process.pid, number)
        result = started.finish()
    result.assert_output(
        2, "stopped by Ctrl-C, SIGTERM or SIGHUP before any step started", "INTERRUPTED Nothing was changed"
    )
    assert "You typed" not in result.output
    assert "!!!" not in result.output
    assert result.output.splitlines()[-1].split(maxsplit=1)[-1].startswith("pytest runbook/ ")
    assert project.applied == []
    assert [(record.result, record.exit) for record in project.records(Ended)] == [("interrupted", 2)]
    assert [(record.how, record.given) for record in project.records(Confirmed)] == [
        ("interrupted at the prompt by Ctrl-C, SIGTERM or SIGHUP", False)
    ]


def test_without_a_terminal_no_step_starts(project: Project) -> None:
    result = project.start().finish()
    result.assert_output(6, "there is no terminal to ask on")
    assert result.output.count("Nothing was changed") == 1
    assert "Exit" not in result.output
    assert re.fullmatch(r" +pytest runbook/ .* --confirm small", result.output.splitlines()[-1])
    assert project.applied == []
    assert [(record.result, record.exit) for record in project.records(Ended)] == [("refused", 6)]
    summary = next(project.reports.glob("small/*/summary.json"))
    assert json.loads(summary.read_text())["exit"] == 6


def test_the_inventory_can_turn_off_the_prompt(project: Project) -> None:
    with (project.folder / "inventory.yaml").open("a") as file:
        file.write("confirm: false\n")
    assert project.start().finish().exit == 0
    assert [record.how for record in project.records(Confirmed)] == ["`confirm: false` in the inventory"]


@pytest.mark.parametrize("args", [("--plan",), ("--preconditions",), ("--collect-only",)])
def test_modes_that_change_nothing_do_not_prompt(project: Project, args: tuple[str, ...]) -> None:
    result = project.start(*args).finish()
    assert "--confirm" not in result.output
    assert project.applied == []


@pytest.mark.parametrize("args", [("--confirm", "small"), ()], ids=["option", "inventory"])
def test_the_folder_keeps_the_inventory_the_reason_and_the_confirmed_text(
    project: Project, args: tuple[str, ...]
) -> None:
    inventory = project.folder / "inventory.yaml"
    inventory.write_bytes(inventory.read_bytes() + b"# as loaded\r\n" + (b"" if args else b"confirm: false\n"))
    result = project.start(*args, "-v", "--reason", "INC-7 <disks>").finish()
    assert result.exit == 0, result.output
    (page,) = project.reports.glob("*/*/report.html")
    (confirmed,) = project.records(Confirmed)
    assert page.with_name("inventory.yaml").read_bytes() == inventory.read_bytes()
    assert page.with_name("confirmation.txt").read_text() == f"{confirmed.text}\n"
    assert "A new cluster will be forced from its data." in confirmed.text
    assert confirmed.text in result.output
    assert json.loads(page.with_name("summary.json").read_text())["reason"] == "INC-7 <disks>"
    for part in ('href="./inventory.yaml"', 'href="./confirmation.txt"', "INC-7 &lt;disks&gt;"):
        assert part in page.read_text()
