"""The commands that follow `requorum init`, for its screen and for the top of the inventory that it writes."""

import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from requorum.common import invocation
from requorum.common.parsing.utf8 import printable
from requorum.common.wording import command, lines

_PURPOSES = {
    "plan": "in an outage: shows what is wrong, and changes nothing",
    "recover": "carries out that plan, and asks first",
    "check": "at other times: checks the health, and changes nothing",
}


@dataclass(frozen=True, slots=True)
class FirstSteps:
    """The commands for a new inventory."""

    path: Path
    options: Sequence[str] = ()
    """What every command needs to reach the cluster, such as `--ask-pass`."""

    def as_comments(self) -> list[str]:
        """Return a line of YAML comment for each command."""
        width = len(self._command("recover"))
        return [f"#     {self._command(verb):{width}}    # {purpose}" for verb, purpose in _PURPOSES.items()]

    def describe_next(self, *, is_healthy: bool, needs_editing: bool = False) -> str:
        """Return the one command to run next, after a sentence that says why."""
        if needs_editing:
            return lines("Edit the file, then run:", command(self._command("plan")))
        if is_healthy:
            reason = "Every member is serving. To check the cluster in depth, run:"
            return lines(reason, command(self._command("check")))
        return lines("To see the cluster's state and what a recovery would do, run:", command(self._command("plan")))

    def _command(self, verb: str) -> str:
        words = [verb, "-i", invocation.as_argument(self.path), *self.options]
        return printable(invocation.subcommand(shlex.join(words)))
