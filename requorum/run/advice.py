"""Try the commands of a refusal before they are printed.

Invariant: no command is printed that Requorum would reject, or that only leads back to the call for a snapshot. A trial
repeats the diagnosis on the same survey. It contacts no host, so a command that needs more data has no known result.
The commands are read from the advice itself, so that what is tried is what the operator would paste.
"""

import argparse
import re
import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import TypeVar

from requorum.common import invocation
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.options import DECISIONS, OPTIONS, has_conflict
from requorum.common.problems import Problem
from requorum.common.request import Request
from requorum.common.trial import UnreadDataError, as_trial
from requorum.common.wording import lines
from requorum.etcd.snapshot import RESCUE
from requorum.inventory import Inventory
from requorum.inventory.decisions import DecisionError, resolve_decisions
from requorum.run.diagnosis import Diagnosis
from requorum.run.outlook import add_decisions

SomeDiagnosis = TypeVar("SomeDiagnosis", bound=Diagnosis)


class Result(Enum):
    WORKS = auto()
    """The command leads to a plan or to a further decision, or it examines data that has not been read."""
    BLOCKED = auto()
    """It is refused until the operator has done something else."""
    FAILS = auto()


@dataclass(frozen=True)
class Paragraph:
    """A line of advice, with the indented lines below it."""

    text: str
    request: Request | None = None
    """What its command or its flags ask for; None unless it advises one plan or recovery."""

    @property
    def has_indented_lines(self) -> bool:
        return "\n" in self.text


@dataclass(frozen=True)
class Tried:
    """The plan of a refusal whose advice was tried."""

    working: tuple[Request, ...] = ()


def split_advice(advice: str, current: Request) -> list[Paragraph]:
    """Return the paragraphs of advice that a run with the request `current` gives."""
    return [Paragraph(text, _read_request(text, current)) for text in re.split(r"\n(?! )", advice)]


def _read_request(paragraph: str, current: Request) -> Request | None:
    prose, *indented = paragraph.split("\n")
    beginnings = tuple(Request(typed=invocation.current().typed).command(mode) for mode in ("plan", "recovery"))
    if len(indented) == 1 and indented[0].strip().startswith(beginnings):
        arguments = indented[0]
        base = replace(current, decisions=UNDECIDED, restore="", to_revision="")
        base = replace(base, undelete=None, renew_certificates=False, defragment=False)
    elif not indented and (flags := re.search(r"[Rr]erun with `(--[^`]+)`", prose)):
        arguments = flags[1]
        base = current
    else:
        return None
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False, exit_on_error=False)
    for option in OPTIONS.values():
        parser.add_argument(option.flag, **option.settings)
    try:
        given, _ = parser.parse_known_args(shlex.split(arguments))
    except argparse.ArgumentError, ValueError:
        return None  # It only names a flag, without its value.
    if given.abort or given.from_revision or given.from_backup:
        return None
    decisions = Decisions.parse(f"{option.flag} {value}" for option in DECISIONS for value in option.values_in(given))
    return replace(
        base,
        decisions=base.decisions | decisions,
        restore=current.restore if given.restore == current.restore_as_typed else given.restore or base.restore,
        to_revision=RESCUE if given.rescue else given.to_revision or base.to_revision,
        renew_certificates=given.renew_certificates or base.renew_certificates,
        defragment=given.defragment or base.defragment,
    )


@dataclass
class Trial:
    """Tries commands for one survey."""

    request: Request
    inventory: Inventory
    find_problems: Callable[[Request], Sequence[Problem]]
    """Returns why a plan with this request would be refused. May raise UnreadDataError."""
    _problems: dict[Request, Sequence[Problem]] = field(default_factory=dict)

    def review(self, diagnosis: SomeDiagnosis) -> SomeDiagnosis:
        """Return a refusal without the advice that fails, and with a record of what works."""
        if not diagnosis.problems or diagnosis.rollback:
            return diagnosis
        problems = tuple(map(self._review_problem, diagnosis.problems))
        if problems != diagnosis.problems:
            diagnosis = diagnosis.with_problems(problems)
        advice = tuple(filter(None, map(self._without_failing, diagnosis.advice)))
        working = []
        for paragraph in split_advice(lines(*advice), self.request):
            if paragraph.request and self._try(paragraph.request) is Result.WORKS:
                working.append(paragraph.request)
        return replace(diagnosis, advice=advice).with_plan(Tried(tuple(working)))

    def _review_problem(self, problem: Problem) -> Problem:
        current = self.request
        if self._try(replace(current, decisions=current.decisions | problem.decisions)) is Result.FAILS:
            problem = replace(problem, decisions=UNDECIDED)
        return replace(problem, remedy=self._without_failing(problem.remedy))

    def _without_failing(self, advice: str) -> str:
        paragraphs = split_advice(advice, self.request)
        kept = [part.text for part in paragraphs if not part.request or self._try(part.request) is not Result.FAILS]
        return advice if len(kept) == len(paragraphs) else lines(*kept)

    def _try(self, request: Request) -> Result:
        current = self.request
        if request == current:
            return Result.BLOCKED  # Advice to repeat the command follows some other step.
        # The operator makes `--lost` true by keeping the host off, and every other command inherits that flag.
        only_declares_lost = request == replace(
            current, decisions=replace(current.decisions, lost=request.decisions.lost)
        )
        if self._is_rejected(request):
            return Result.BLOCKED if only_declares_lost else Result.FAILS
        if request.restore and request.source != current.source:
            return Result.WORKS  # That snapshot has not been read.
        try:
            problems = self._follow(request)
        except UnreadDataError:
            return Result.WORKS
        codes = {problem.code for problem in problems}
        if "nothing-to-replay" in codes:
            return Result.FAILS
        # A restore drops the other flags, so it is pointless to give them if only a restore is left afterwards.
        can_salvage = any(later.to_revision for problem in problems for later in self._list_commands(problem))
        if "no-usable-data" in codes and not can_salvage and not only_declares_lost:
            return Result.FAILS
        if all(self._list_commands(problem) and not problem.decisions for problem in problems):
            return Result.WORKS
        return Result.BLOCKED

    def _is_rejected(self, request: Request) -> bool:
        try:
            resolve_decisions(self.inventory, request.decisions)
        except DecisionError:
            return True
        return has_conflict(request.option_names)

    def _follow(self, request: Request) -> Sequence[Problem]:
        """Return the problems that are left once the operator has also given every flag that they ask for."""
        typed = self.request.decisions.flags
        remembered = Decisions.parse(flag for flag in self.inventory.decisions.flags if flag not in typed)
        request = replace(request, decisions=remembered | request.decisions)
        tried = set()
        while True:
            tried.add(request)
            if request not in self._problems:
                with as_trial():
                    self._problems[request] = self.find_problems(request)
            problems = self._problems[request]
            request = replace(request, decisions=add_decisions(request.decisions, problems))
            if request in tried or self._is_rejected(request):
                return problems

    def _list_commands(self, problem: Problem) -> list[Request]:
        """Return the requests of the commands that a remedy has on lines of their own."""
        paragraphs = split_advice(problem.remedy, self.request)
        return [part.request for part in paragraphs if part.request and part.has_indented_lines]
