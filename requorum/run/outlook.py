"""Every decision that a refused run needs, and the one command that makes them."""

from collections.abc import Iterable
from dataclasses import dataclass

from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.common.problems import Problem
from requorum.common.wording import command, lines


@dataclass(frozen=True)
class Outlook:
    """What a refused run needs in order to continue."""

    decisions: Decisions
    later: tuple[Problem, ...]
    """The problems that appear only once some of those decisions are made."""
    remaining: tuple[Problem, ...]
    """The problems that no flag resolves."""

    def advice(self, mode: str) -> str:
        """Return the command that continues; empty if there is nothing to decide."""
        if not self.decisions:
            return ""
        which = "this decision" if len(self.decisions.flags) == 1 else "these decisions"
        later = {(problem.code, problem.host) for problem in self.later}
        codes = ", ".join(
            dict.fromkeys(problem.code for problem in self.remaining if (problem.code, problem.host) not in later)
        )
        first = f"resolve {codes} first. Then " if codes else ""
        line = (
            invocation.command("plan", adding=self.decisions) if mode == "checks" else invocation.again(self.decisions)
        )
        return lines(f"If you agree with {which}, {first}run:", command(line))


def add_decisions(decisions: Decisions, problems: Iterable[Problem]) -> Decisions:
    for problem in problems:
        decisions |= problem.decisions
    return decisions
