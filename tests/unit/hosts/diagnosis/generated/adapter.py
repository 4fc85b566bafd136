"""The only place that knows how `recover` comes to its decision."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import lru_cache
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from requorum.audit.journal.records import Ended
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Problem
from requorum.hosts.diagnosis.preflight.stopped import START, exit_key
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.marker import Marker
from requorum.hosts.procedures import decision, inspection
from requorum.hosts.procedures.outlook import look_ahead
from requorum.hosts.procedures.start.procedure import StartRepair
from requorum.hosts.recovery.run import Run
from requorum.inventory import Inventory
from requorum.inventory.decisions import DecisionError, resolve_decisions, with_decisions
from requorum.plugin.outcome import REFUSED, UNCHANGED, Tally
from requorum.plugin.output.confirm import confirmation_text
from requorum.plugin.screens.ending import Ending, show_ending
from requorum.plugin.screens.next_step import Stop, with_next_step
from requorum.run.verdict import Verdict
from tests.unit.hosts.diagnosis.generated.fakes import fake_hosts, inventory_of, name_of
from tests.unit.hosts.diagnosis.generated.model import World


@dataclass(frozen=True)
class Outcome:
    given: Decisions
    verdict: str
    codes: tuple[str, ...]
    """The codes of the problems; empty unless the run is refused."""
    asked: Decisions = UNDECIDED
    """The flags that the refusal adds to the command."""
    acts: bool = False
    forces: bool = False
    survivor: str = ""
    members: tuple[str, ...] = ()
    """The hosts that keep their data, including those that have to be started."""
    others: tuple[str, ...] = ()
    joiners: tuple[str, ...] = ()
    removals: tuple[int, ...] = ()
    output: str = field(default="", compare=False)
    """The causes and the advice of a refusal, as the terminal shows them."""
    messages: tuple[str, ...] = field(default=(), compare=False)
    """The evidence, the possible loss, and the texts of each problem."""
    problems: tuple[Problem, ...] = field(default=(), compare=False)
    loss: str = field(default="", compare=False)
    confirmation: str = field(default="", compare=False)
    """What the operator confirms, if the run forces by their choice."""

    @property
    def salvages(self) -> bool:
        """The run goes on to salvage data that cannot be forced. The fake hosts have no files for that."""
        return "nothing-to-replay" in self.codes


@lru_cache(maxsize=4096)
def recover(state: str, given: Decisions = UNDECIDED) -> Outcome:
    """Return what `requorum recover` with these flags decides in a state."""
    world = World(state)
    try:
        inventory = with_decisions(inventory_of(world), resolve_decisions(inventory_of(world), given))
    except DecisionError:
        return Outcome(given, "usage error", ("flags-rejected",))
    markers = _after_failed_starts(state.removesuffix(" REMOVED"), inventory) if "TRIED" in world.options else {}
    with _decided(world, inventory, markers) as (run, found), pytest.MonkeyPatch.context() as patch:
        problems = found.problems
        outlook = look_ahead(run, problems, decision.find_problems)
        patch.setattr(decision, "look_ahead", lambda *_: outlook)
        run.adopt(decision._add_outlook(run, found, ()))
        output = _show_refusal(run) if problems else ""
        confirmation = confirmation_text(run) if found.acts and found.is_force_chosen else ""
    texts = (*found.proof, str(found.loss), *(text for one in problems for text in (one.summary, one.remedy)))
    return Outcome(
        given=given,
        verdict=found.reported_verdict.value,
        codes=tuple(sorted({problem.code for problem in problems})),
        asked=outlook.decisions,
        acts=found.acts,
        forces=found.acts and found.verdict is Verdict.LOST,
        survivor=found.survivor,
        members=tuple(sorted({*found.members, *found.to_start})),
        others=found.others,
        joiners=found.joiners,
        removals=tuple(member.id for member in found.removals),
        output=output,
        messages=texts,
        problems=problems,
        loss=found.loss,
        confirmation=confirmation,
    )


@contextmanager
def _decided(world: World, inventory: Inventory, markers: Mapping[str, Marker]) -> Iterator[tuple[Run, HostDiagnosis]]:
    with TemporaryDirectory() as folder, fake_hosts(world, markers):
        run = Run("recovery", inventory, Path(folder), "r1", "ada@desk", 1, ())
        inspection._survey(run, may_go_ahead=False)
        verdict = decision.give_verdict(run)
        if StartRepair(view := run.with_diagnosis(verdict)).survey_copies():
            run.survey = view.survey
            verdict = decision.give_verdict(run)
        yield run, decision.conclude(run, verdict)
        run.close()


def _after_failed_starts(state: str, inventory: Inventory) -> dict[str, Marker]:
    """Return the markers of a run that did nothing but start members, if the cause has ended such a start."""
    world = World(state)
    try:
        with _decided(world, inventory, {}) as (run, found):
            failed = {name_of(host) for host in world.hosts if host.cause} & set(found.to_start)
            if not (found.acts and failed) or found.others or found.verdict is Verdict.LOST:
                return {}
            marker = run.with_diagnosis(found).marker
    except DecisionError:
        return {}  # `--lost` names a member that only hidden data lists, so that run has not begun.

    def on_host(name: str) -> Marker:
        failure = ((exit_key(run.reached[name]), "etcd has exited."),) * (name in failed)
        repairs = tuple(replace(one, details=failure) if one.name == START else one for one in marker.repairs)
        return replace(marker, repairs=repairs)

    return {name: on_host(name) for name in found.to_start}


def _show_refusal(run) -> str:
    ended = with_next_step(Ended("refused", REFUSED, "", "", (), (), "", ""), run, Stop())
    return "\n".join(text for text, _ in show_ending(Ending(run, ended, UNCHANGED, Stop(), Tally())))
