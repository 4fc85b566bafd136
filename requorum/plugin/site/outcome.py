"""What a site step with `last=True` learns about the run."""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path


@dataclass(frozen=True)
class Outcome:
    """How the run has ended, before the last steps. It is the fixture `outcome`."""

    result: str
    """The outcome class of docs/reference/exit-codes.md, such as `recovered`, `failed` or `interrupted`."""
    report: Path
    """The run's HTML report. It is written after the last steps, because it includes them."""
    reason: str = ""
    """What the operator gave as `--reason`."""
    cause: str = ""
    """Why the run did not succeed; empty if it did."""
    loss: str = ""
    """The data loss, in the words of the report; empty if the run has assessed none."""
    find_members: Callable[[], tuple[str, ...] | None] = field(default=lambda: None, repr=False)

    @cached_property
    def members(self) -> tuple[str, ...] | None:
        """The hosts whose members serve now; None if that is unknown. After an interruption, this surveys the hosts."""
        return self.find_members()
