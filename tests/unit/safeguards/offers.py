"""Follow the commands that the screens print, as an operator would who pastes them, and say what goes wrong."""

import re
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass

from requorum.plugin.output.layout import flatten
from tests.unit.safeguards.terminal import RERUN_WITH, SNAPSHOT, Screen, add_flags

MOST_RUNS = 3
MOST_LINES = 6
MOST_COMMANDS = 2

_OFFER = re.compile(rf"{RERUN_WITH.pattern}|^ +((?:pytest runbook/|requorum (?:plan|recover) ).*)$")
_STATES_LOSS = re.compile(r"\b(lose|loses|lost|loss|give (it |those writes )?up|discarded)\b")
_FLAGS_IN_SENTENCE = re.compile(r"(?:[Rr]erun|`plan`|`recover`) with `(--[^`]+)`")

Type = Callable[[str], Screen]
"""Runs a command, and returns its screen."""


@dataclass(frozen=True)
class Offer:
    command: str
    states_loss: bool
    """The command or its sentences say that it gives up data."""


def find_offers(text: str, given: str) -> Iterator[Offer]:
    """Yield the commands in a remedy. `given` is the command that was refused."""
    lines = text.splitlines()
    for number, line in enumerate(lines):
        for match in _OFFER.finditer(line):
            flags, command = match.groups()
            sentences = line if flags else f"{lines[number - 1]} {line}"
            states_loss = _STATES_LOSS.search(sentences.replace("--lost", "")) is not None
            yield Offer(command or add_flags(given, flags), states_loss)


class Operator:
    """Someone who does what each screen says."""

    def __init__(self, run: Type, *, has_snapshot: bool = False, outside: Collection[str] = ()) -> None:
        """`outside` has the codes that name what is wrong outside etcd, if anything is."""
        self.run = run
        self._has_snapshot = has_snapshot
        self._outside = set(outside)

    def can_paste(self, command: str) -> bool:
        return self._has_snapshot or SNAPSHOT not in command

    def is_sent_outside(self, screen: Screen) -> bool:
        """Return whether the screen names a true cause outside etcd, and has no other way than to remove it."""
        has_other_way = any(not is_same_request(command, screen.command) for command in screen.commands[-1:])
        return bool(screen.codes & self._outside) and not has_other_way

    def follow(self, command: str) -> list[Screen]:
        """Run a command, and then the last one of each refusal. A screen that comes twice ends the list."""
        screens = [self.run(command)]
        while screens[-1].is_refusal and screens[-1].commands and not self.is_sent_outside(screens[-1]):
            command = screens[-1].commands[-1]
            if not self.can_paste(command) or has_returned(screens):
                break
            screens.append(self.run(command))
        return screens

    def list_offers(self, first: str) -> list[Offer]:
        """Return the offers of the first refusal, and of every refusal that one of them leads to."""
        offers = []
        commands = [first]
        for command in commands:  # The list grows.
            screen = self.run(command)
            following = screen.commands[-1:] if screen.is_refusal else []
            for remedy in screen.remedies:
                for offer in find_offers(remedy, command):
                    if self.can_paste(offer.command):
                        offers.append(offer)
                        following.append(offer.command)
            for later in filter(self.can_paste, following):
                if later not in commands:
                    commands.append(later)
        return offers

    def verify(self, first: str, violations: Iterable[str]) -> None:
        """Fail with the violations, if there are any, and with the screens that follow from the first command."""
        if listed := list(dict.fromkeys(violations)):
            raise AssertionError("\n".join([*listed, *map(str, self.follow(first))]))


def in_mode(command: str, subcommand: str) -> str:
    return re.sub(r"^requorum \w+", f"requorum {subcommand}", command)


def is_same_request(command: str, other: str) -> bool:
    return sorted(in_mode(command, "plan").split()) == sorted(in_mode(other, "plan").split())


def has_returned(screens: list[Screen]) -> bool:
    """Return whether the last screen is an earlier one: it has the same request, or the same cause and next step."""
    *earlier, last = screens
    if not last.is_refusal:
        return False
    for screen in earlier:
        if is_same_request(screen.command, last.command):
            return True
        if (screen.codes, screen.next_lines) == (last.codes, last.next_lines):
            return True
    return False


# The properties. Each yields the faults of the screens that `Operator.follow` has returned.


def find_dead_end(operator: Operator, screens: list[Screen], *, has_data: bool) -> Iterator[str]:
    last = screens[-1]
    if len(screens) > MOST_RUNS:
        yield f"It takes {len(screens)} runs."
    if not last.is_refusal or last.is_usage_error or operator.is_sent_outside(last):
        return
    asks_for_snapshot = any(SNAPSHOT in command for command in last.commands[-1:])
    if has_data or not asks_for_snapshot:
        yield "It ends in a refusal."


def find_usage_errors(operator: Operator, screens: list[Screen]) -> Iterator[str]:
    """An alternative must be accepted too, and so must a command for which the operator has no snapshot."""
    for screen in screens:
        for command in screen.commands:
            if operator.run(command).is_usage_error:
                yield f"`{command}` is a usage error: {operator.run(command).text}"


def find_loop(screens: list[Screen]) -> Iterator[str]:
    if has_returned(screens):
        yield "It returns to an earlier screen."


def find_other_answers(operator: Operator, screens: list[Screen]) -> Iterator[str]:
    """`plan` and `recover` state the same loss, and no refusal before them has answered "None" or "Unknown" differently."""
    last = screens[-1]
    if last.plan is None:
        return
    planned = operator.run(in_mode(last.command, "plan"))
    confirmed = operator.run(in_mode(last.command, "recover"))
    # There is no plan before `recover` has put misplaced data back.
    if planned.plan and planned.loss != confirmed.loss:
        yield f"The loss is {planned.loss!r} in `plan`, and {confirmed.loss!r} in `recover`."
    for screen in screens[:-1]:
        if screen.loss and screen.loss.startswith("None") != last.loss.startswith("None"):
            yield f"The loss is first {screen.loss!r}, and then {last.loss!r}."


def find_long_advice(screens: list[Screen]) -> Iterator[str]:
    for screen in screens:
        if screen.plan:
            continue  # The plan for k3s consists of the commands for its servers.
        if len(screen.next_lines) > MOST_LINES:
            yield f"The next step has {len(screen.next_lines)} lines."
        if (count := count_commands(screen)) > MOST_COMMANDS:
            yield f"The next step has {count} commands of Requorum."


def count_commands(screen: Screen) -> int:
    """Flags in a sentence count as a command, unless the sentence only explains those of a whole command."""
    text = flatten(" ".join(screen.next_lines))
    count = len(re.findall(r"requorum (?!explain)[a-z]+ ", text))
    for flags in set(_FLAGS_IN_SENTENCE.findall(text)):
        if not any(set(flags.split()) <= set(line.split()) for line in screen.next_lines if "requorum " in line):
            count += 1
    return count


def find_violations(operator: Operator, first: str, *, has_data: bool) -> Iterator[str]:
    screens = operator.follow(first)
    yield from find_dead_end(operator, screens, has_data=has_data)
    yield from find_usage_errors(operator, screens)
    yield from find_loop(screens)
    yield from find_other_answers(operator, screens)
    yield from find_long_advice(screens)
    for offer in operator.list_offers(first):
        screens = operator.follow(offer.command)
        if screens[-1].is_usage_error or any(find_dead_end(operator, screens, has_data=has_data)):
            yield f"The offer `{offer.command}` does not work."


def find_lost_entries(operator: Operator, first: str, index: int) -> Iterator[str]:
    """The recommended command keeps the entries up to `index`. Any other says what it gives up."""
    recommended = operator.follow(first)[-1]
    if recommended.plan and recommended.plan.index < index:
        yield f"The recommended command keeps entry {recommended.plan.index}, but the files have entry {index}."
    for offer in operator.list_offers(first):
        plan = operator.follow(offer.command)[-1].plan
        if plan and plan.index < index and not offer.states_loss:
            yield f"`{offer.command}` keeps only entry {plan.index} of {index}, and its offer does not say so."
