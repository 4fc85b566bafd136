"""A failed phase as a value, and its failure block: expected, found, changed, next."""

from dataclasses import dataclass
from typing import Literal

from requorum.audit.journal.records import Phase
from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.plugin.output.layout import unique, wrap

Effect = Literal["nothing changed", "state unknown", "stopped", "changed, but not as required", "rolled back"]
"""What a failed step did to the hosts."""


EFFECTS: dict[Effect, str] = {
    "nothing changed": "This step changed nothing.",
    "state unknown": "The state is UNKNOWN: this step's changes may or may not have been applied.",
    "stopped": "This step stopped because of what it found. Any changes that it had made remain.",
    "changed, but not as required": "This step applied its changes, but the result is not as required.",
    "rolled back": "This step's changes were rolled back.",
}


@dataclass(frozen=True)
class Failure:
    phase: Phase
    effect: Effect
    host: str
    expected: str
    details: tuple[str, ...] = ()
    """What was found, apart from `problems`."""
    next_steps: tuple[str, ...] = ()
    """What to do, in order, including the remedies of `problems`."""
    problems: tuple[Problem, ...] = ()

    @property
    def codes(self) -> tuple[str, ...]:
        return unique(problem.code for problem in self.problems)

    @property
    def found(self) -> str:
        return "\n".join(unique([*(problem.headline for problem in self.problems), *self.details]))

    @property
    def advice(self) -> str:
        return "\n".join(unique(self.next_steps))

    def block(self, run_changes: str) -> str:
        """Return the failure block. `run_changes` is a sentence on what the whole run has changed so far."""
        headlines = [f"[{problem.code}] {problem.headline}" for problem in self.problems]
        advice = list(unique(self.next_steps))
        if self.codes:
            advice.append(f"For details, run `{invocation.subcommand(' '.join(['explain', *self.codes]))}`.")
        return failure_block(
            f"The {self.phase} failed on {self.host}.",
            expected=self.expected,
            found="\n".join(unique([*headlines, *self.details])),
            changed=f"{EFFECTS[self.effect]} {run_changes}",
            next="\n".join(advice),
        )


class StepFailedError(Exception):
    def __init__(self, failure: Failure) -> None:
        super().__init__(failure.expected)
        self.failure = failure


def failure_block(heading: str, **fields: str) -> str:
    """Return a heading followed by the fields that are not empty, each under its label."""
    lines = [wrap(text.strip(), f"  {label + ':':10}") for label, text in fields.items() if text.strip()]
    return "\n".join([wrap(heading), *lines])
