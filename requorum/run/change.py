"""A change is a small immutable value, and repeating it is harmless. Only the executor applies it."""

import hashlib
import shlex
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, fields, is_dataclass
from typing import Any, ClassVar, Generic, Protocol, TypeVar

from requorum.audit.journal.records import ChangeValues
from requorum.remote.recording import recorded_errors
from requorum.remote.result import Result

Access = TypeVar("Access", default=Any)


class Shell(Protocol):
    """The access to a host that a change needs."""

    def run(self, script: str, *, seconds: float, change: bool = False) -> Result: ...


class ChangeFailedError(Exception):
    """A change was attempted and did not take effect. The message contains the host's output."""


def describe_failure(result: Result) -> str:
    """Return a command's exit code, and the end of what may be recorded of its errors."""
    return f"exit {result.exit}: {recorded_errors(result.stderr).strip()[-2000:]}"


@dataclass(frozen=True)
class Change(ABC, Generic[Access]):
    """One idempotent change on one host. `Access` is the kind of connection that `do` needs."""

    host: str
    can_share_command: ClassVar[bool] = False
    """It is quick as a rule, and `do_with` does all that `do` would."""
    not_planned: ClassVar[tuple[str, ...]] = ()
    """The fields that a plan leaves out, because they may differ between the plan and the run, or may hold a secret."""
    planned_as: ClassVar[str] = ""
    """The name of the class that a plan has in its place, if this one is only another way to make the same change."""

    @property
    def identity(self) -> str:
        """A hash of the change's type and fields, which is the same in every run."""
        return hashlib.sha256(repr(self).encode()).hexdigest()[:12]

    @abstractmethod
    def describe(self) -> str:
        """Return the command or diff to show in the plan and the report. Paths are quoted for a shell."""

    def plan_values(self) -> dict[str, object]:
        """Return what an approved plan fixes. It is recorded, so it must contain no secret, and no hash of one.

        By default, that is each field that is part of `identity` and is not in `not_planned`. Override this to add
        the part of a left-out field that matters.
        """
        values = {}
        for field in fields(self):
            if field.repr and field.name not in ("host", *self.not_planned):
                values[field.name] = getattr(self, field.name)
        return values

    @property
    def compared(self) -> ChangeValues:
        """The kind and the values by which a plan is compared with a run."""
        values: dict[str, str] = {}
        for name, value in self.plan_values().items():
            values.update(_flatten(name, value))
        return ChangeValues(self.planned_as or type(self).__name__, values)

    def after(self, facts: Any) -> Any:
        """Return the host's facts after the change, for `--plan`. Override this if the change affects a fact."""
        return facts

    @property
    def seconds(self) -> float:
        """The time that the change may take or, if it reports its progress, may go without any."""
        return 30

    @property
    def longest_seconds(self) -> float:
        """The limit to show to the operator; 0 for a change that may run for as long as it makes progress."""
        return self.seconds

    @property
    def writes(self) -> str:
        """The path of the one file that this change writes; empty for other kinds of change."""
        return ""

    @property
    def removes(self) -> str:
        """The path of the one file that this change removes; empty for other kinds of change."""
        return ""

    @property
    def keys_tested_in_copy(self) -> tuple[str, ...]:
        """After `do`, the test keys that it has written and deleted in a copy that is to become a member's data."""
        return ()

    @abstractmethod
    def do(self, shell: Access) -> bool:
        """Apply the change. Return True if it was needed, and False if it was already applied.

        Raises ChangeFailedError if it does not take effect, and any error of the connection.
        """

    def do_with(self, shell: Access, later: Sequence[Any]) -> Iterator[bool]:
        """Apply this change and then the later ones in one command. Yield or raise for each as `do` would."""
        raise NotImplementedError


def _flatten(name: str, value: object) -> Iterator[tuple[str, str]]:
    """Yield a value as named texts. Its parts get names such as `project.service` and `changes.0.path`."""
    if not value:
        return
    if isinstance(value, Change):
        compared = value.compared
        yield name, compared.kind
        yield from ((f"{name}.{part}", text) for part, text in compared.values.items())
    elif isinstance(value, type):
        yield name, value.__name__
    elif is_dataclass(value):
        for field in fields(value):
            if field.repr:
                yield from _flatten(f"{name}.{field.name}", getattr(value, field.name))
    elif isinstance(value, tuple | list) and all(isinstance(item, str) for item in value):
        yield name, shlex.join(value)
    elif isinstance(value, tuple | list):
        for index, item in enumerate(value):
            yield from _flatten(f"{name}.{index}", item)
    else:
        yield name, "true" if value is True else str(value)
