"""Follow every command that a refusal offers, as an operator would who pastes it."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

from requorum.common.decisions import Decisions
from requorum.etcd.snapshot import RESCUE
from tests.unit.safeguards.outcome import Result
from tests.unit.safeguards.situation import Situation

_FLAGS = re.compile(r"rerun with `(--[^`]+)`|^ +(?:pytest runbook/|requorum \w+)(.*)$")
_FLAG_WITH_VALUE = re.compile(r"--[a-z-]+(?: (?!--)\S+)?")
_STATES_LOSS = re.compile(r"\b(lose|loses|lost|loss|give (it |those writes )?up|discarded)\b")


@dataclass(frozen=True)
class Command:
    flags: Decisions
    to_revision: str = ""

    def __str__(self) -> str:
        return f"[{self.flags} {self.to_revision}".rstrip() + "]"


@dataclass(frozen=True)
class Offer:
    command: Command
    states_loss: bool
    """The command or its sentences say that it gives up data."""


def find_offers(text: str, given: Command) -> Iterator[Offer]:
    """Yield the commands in the text of a refusal. One that needs a snapshot from the operator is left out."""
    lines = text.splitlines()
    for number, line in enumerate(lines):
        for match in _FLAGS.finditer(line):
            words = shlex.split(match[1] or match[2])
            if "--restore" in words:
                continue
            flags = Decisions.parse(_FLAG_WITH_VALUE.findall(" ".join(words)))
            to_revision = given.to_revision
            if "--to-revision" in words:
                to_revision = words[words.index("--to-revision") + 1]
            if "--rescue" in words:
                to_revision = RESCUE
            # A command for other work keeps only `--lost`, as in `invocation.command`.
            inherited = given.flags if to_revision == given.to_revision else Decisions(lost=given.flags.lost)
            sentences = line if match[1] else f"{lines[number - 1]} {line}"
            states_loss = _STATES_LOSS.search(sentences.replace("--lost", "")) is not None
            yield Offer(Command(inherited | flags, to_revision), states_loss)


class Operator:
    """Runs commands in one situation, each at most once."""

    def __init__(self, situation: Situation, recover: Callable[[Situation], Result]) -> None:
        self._situation = situation
        self._recover = recover
        self.first = Command(situation.flags, situation.to_revision)
        self.results: dict[Command, Result] = {}

    def run(self, command: Command) -> Result:
        if command not in self.results:
            situation = replace(self._situation, flags=command.flags, to_revision=command.to_revision)
            self.results[command] = self._recover(situation)
        return self.results[command]

    def follow(self, command: Command) -> Result:
        """Run a command, and then the one that each refusal recommends. Return the last result."""
        tried = set()
        while command not in tried:
            tried.add(command)
            result = self.run(command)
            command = replace(command, flags=command.flags | result.advised)
        return result

    def list_offers(self) -> list[Offer]:
        """Return the offers of the first refusal, and of every refusal that one of them leads to."""
        offers: list[Offer] = []
        commands = [self.first]
        for command in commands:  # The list grows.
            result = self.run(command)
            found = [offer for error in result.errors for offer in find_offers(error, command)]
            offers += found
            following = [replace(command, flags=command.flags | result.advised), *(offer.command for offer in found)]
            commands += [later for later in dict.fromkeys(following) if later not in commands]
        return offers
