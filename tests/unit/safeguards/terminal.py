"""Type a command of Requorum against a fake cluster, and read the screen with which it ends.

The command goes through the real parser and the real checks of the options. Only pytest's own session is left out.
"""

import argparse
import io
import re
import shlex
from collections.abc import Callable, Iterator, Sequence
from contextlib import redirect_stderr
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.audit.journal.records import Ended
from requorum.cli import commands, pytest_run
from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.common.options import OPTIONS
from requorum.common.request import COMMAND, Request
from requorum.inventory import Inventory
from requorum.inventory.decisions import DecisionError
from requorum.plugin import options
from requorum.plugin.outcome import DONE, REFUSED, UNCHANGED, Tally
from requorum.plugin.output.confirm import describe_plan
from requorum.plugin.output.layout import LABEL_WIDTH, flatten
from requorum.plugin.screens.ending import Ending, show_ending
from requorum.plugin.screens.next_step import Stop, with_next_step
from requorum.plugin.screens.state import show_state
from requorum.run.base_run import BaseRun
from tests.unit.safeguards.outcome import FakeCluster, Plan, Result
from tests.unit.safeguards.situation import Data, Member, Situation, State

INVENTORY = "inventory.yaml"
SNAPSHOT = "SNAPSHOT"
"""What a printed command has in place of a file that only the operator knows."""

RERUN_WITH = re.compile(r"[Rr]erun with `(--[^`]+)`")
COLUMNS = 100

_FLAG = re.compile(r"--[a-z-]+(?: (?!--)\S+)?")
_COMMAND = re.compile(r"(?m)^(?:rerun|then run|next)? +(requorum (?:plan|recover|check|abort) .*)$")
_build_parser = cache(commands.build_parser)


@dataclass(frozen=True)
class Screen:
    command: str
    text: str
    is_usage_error: bool = False
    plan: Plan | None = None
    is_healthy: bool = False
    """There is nothing to do."""
    remedies: Sequence[str] = ()
    """The advice of a refusal in full, as the report has it."""

    @property
    def is_refusal(self) -> bool:
        return self.plan is None and not self.is_healthy

    def block(self, *labels: str) -> list[str]:
        """Return the lines that have one of these labels, or continue such a line."""
        lines = []
        label = ""
        for line in self.text.splitlines():
            label = line[:LABEL_WIDTH].strip() or label
            if label in labels and line:
                lines.append(line)
        return lines

    @property
    def next_lines(self) -> list[str]:
        return self.block("next", "rerun", "then run")

    @property
    def commands(self) -> list[str]:
        """The commands of Requorum in the next step. Flags in a sentence count only if it has no whole command."""
        if whole := _COMMAND.findall("\n".join(self.next_lines)):
            return whole
        return [add_flags(self.command, flags) for flags in RERUN_WITH.findall(flatten(" ".join(self.next_lines)))]

    @property
    def codes(self) -> set[str]:
        return set(re.findall(r"\[([a-z0-9-]+)\]", "\n".join(self.block("cause"))))

    @property
    def loss(self) -> str:
        return flatten(" ".join(line[LABEL_WIDTH:] for line in self.block("data loss")))

    def __str__(self) -> str:
        return f"$ {self.command}\n{self.text}"


def read_decisions(command: str) -> Decisions:
    return Decisions.parse(_FLAG.findall(command))


def add_flags(command: str, flags: str) -> str:
    """Return a command with further flags. A decision replaces any that it contradicts, such as another survivor."""
    others = [flag for flag in _FLAG.findall(f"{command} {flags}") if not read_decisions(flag)]
    decisions = read_decisions(command) | read_decisions(flags)
    return " ".join([command.partition(" --")[0], *others, *decisions.flags])


Perform = Callable[[str, Request, Inventory], Screen]
"""Carries out a request in a mode. Its screen has no command yet."""


def enter(command: str, perform: Perform) -> Screen:
    """Return the screen of a command line, which may be that of a usage error."""
    screens = []

    def run_pytest(arguments: argparse.Namespace, plugins: object) -> int:
        config = _configure(pytest_run.pytest_arguments(arguments, *arguments.tests))
        mode = options.mode_of(config, "runbook")
        request, inventory = options.request_of(config, mode)
        invocation.remember(request)
        screens.append(perform(mode, request, inventory))
        return 0

    with pytest.MonkeyPatch.context() as patch, redirect_stderr(io.StringIO()) as errors:
        patch.setattr("requorum.plugin.output.layout._width", COLUMNS)
        patch.setattr(commands, "build_parser", _build_parser)
        patch.setattr(pytest_run, "_run_pytest", run_pytest)
        try:
            commands.dispatch(shlex.split(command)[len(COMMAND) :], COMMAND)
        except (pytest.UsageError, DecisionError) as error:
            return Screen(command, f"ERROR: {error}", is_usage_error=True)
        except SystemExit:
            return Screen(command, errors.getvalue(), is_usage_error=True)
    return replace(screens[0], command=command)


def _configure(words: list[str]) -> SimpleNamespace:
    """Return what Requorum reads of pytest's configuration."""
    parser = argparse.ArgumentParser(allow_abbrev=False)
    for option in OPTIONS.values():
        parser.add_argument(option.flag, **option.settings)
    parser.set_defaults(assertmode="rewrite", collectonly=False)
    given, _ = parser.parse_known_args(words)
    return SimpleNamespace(
        stash=pytest.Stash(),
        args=words[:1],
        option=given,
        getoption=lambda flag: getattr(given, OPTIONS[flag.removeprefix("--")].attribute),
        invocation_params=SimpleNamespace(dir=Path.cwd()),
        pluginmanager=SimpleNamespace(is_blocked=lambda name: False),
    )


def show(run: BaseRun, result: Result) -> Iterator[str]:
    """Yield the texts that the controller prints for a refusal, for a plan, or for a recovery up to its question."""
    for text, _ in show_state(run):
        yield text
    is_refused = bool(result.errors or run.current_diagnosis.problems)
    if run.acts and not is_refused:
        yield describe_plan(run)
    if run.acts and not is_refused and run.mode == "recovery":
        return
    stop = Stop(result.failures)
    outcome, exit_code = ("refused", REFUSED) if is_refused else (run.mode, DONE)
    ended = with_next_step(Ended(outcome, exit_code, "", "", (), (), "", ""), run, stop)
    for text, _ in show_ending(Ending(run, ended, UNCHANGED, stop, Tally())):
        yield text


class Terminal:
    """The operator's terminal in one situation. No command changes the cluster, so each runs at most once."""

    def __init__(self, cluster: FakeCluster, snapshot: Data) -> None:
        """`snapshot` is what the operator gives if a command asks for one."""
        self._cluster = cluster
        self._situation = cluster.situation
        self._snapshot = snapshot
        self._screens: dict[str, Screen] = {}
        cluster.monkeypatch.chdir(cluster.directory)
        cluster.write_inventory(cluster.directory)
        Path(SNAPSHOT).write_bytes(snapshot.snapshot())

    def __call__(self, command: str) -> Screen:
        if command not in self._screens:
            self._screens[command] = enter(command, self._perform)
        return self._screens[command]

    def _perform(self, mode: str, request: Request, inventory: Inventory) -> Screen:
        restore = self._snapshot if request.restore else None
        situation = replace(self._situation, restore=restore, to_revision=request.to_revision)
        screen = self._examine(situation, mode, request, inventory)
        if screen.plan and screen.plan.saves_open_files:  # The run puts the survivor's data back, and surveys again.
            members = list(situation.members)
            number = situation.names.index(request.decisions.survivor)
            members[number] = Member(State.STOPPED, members[number].renamed)
            return self._examine(replace(situation, members=tuple(members)), mode, request, inventory)
        return screen

    def _examine(self, situation: Situation, mode: str, request: Request, inventory: Inventory) -> Screen:
        self._cluster.situation = situation
        result = Result()
        with self._cluster.survey(mode, request, inventory, result) as cluster:
            assert cluster, result.errors
            self._cluster.conclude(cluster, result)
            text = "\n".join(show(cluster.run, result))
        is_healthy = result.plan is None and not result.errors
        remedies = [problem.remedy for problem in result.problems]
        return Screen("", text, plan=result.plan, is_healthy=is_healthy, remedies=remedies)
