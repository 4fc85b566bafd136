"""The only place that knows how `recover` comes to its decision."""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from tempfile import TemporaryDirectory

from requorum.decisions import UNDECIDED, Decisions
from requorum.diagnosis.verdict.diagnose import Verdict
from requorum.engine.run import Run
from requorum.inventory.decisions import DecisionError, resolve_decisions, with_decisions
from requorum.procedures import decision, inspection
from requorum.procedures.outlook import look_ahead
from tests.unit.diagnosis.generated.fakes import fake_hosts, inventory_of
from tests.unit.diagnosis.generated.model import World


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

    @property
    def salvages(self) -> bool:
        """The run goes on to salvage data that cannot be forced. The fake hosts have no files for that."""
        return "nothing-to-replay" in self.codes


@lru_cache(maxsize=4096)
def recover(state: str, given: Decisions = UNDECIDED) -> Outcome:
    """Return what `requorum recover` with these flags decides in a state."""
    world = World(state)
    inventory = inventory_of(world)
    try:
        inventory = with_decisions(inventory, resolve_decisions(inventory, given))
    except DecisionError:
        return Outcome(given, "usage error", ("flags-rejected",))
    with TemporaryDirectory() as folder, fake_hosts(world):
        run = Run("recovery", inventory, Path(folder), "r1", "ada@desk", 1, ())
        inspection._survey(run, may_go_ahead=False)
        found = decision.conclude(run, decision.give_verdict(run))
        problems = found.problems
        asked = look_ahead(run, problems, decision.find_problems).decisions
        run.close()
    return Outcome(
        given=given,
        verdict=found.verdict.value,
        codes=tuple(sorted({problem.code for problem in problems})),
        asked=asked,
        acts=found.acts,
        forces=found.acts and found.verdict is Verdict.LOST,
        survivor=found.survivor,
        members=tuple(sorted({*found.members, *found.to_start})),
        others=found.others,
        joiners=found.joiners,
        removals=tuple(member.id for member in found.removals),
    )
