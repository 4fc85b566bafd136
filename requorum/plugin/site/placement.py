"""Turn what a site wrote in `@step`, or a plain check, into a complete step with a number."""

import difflib
import inspect
import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from requorum.plugin import ACTS, ALWAYS, UNDELETE
from requorum.plugin.scheduling.ordering import read_steps
from requorum.plugin.site.errors import SiteError
from requorum.plugin.steps.definition import DECLARATION, Declaration, SiteRoles, Step, parameter_names
from requorum.run.roles import LocalRole
from requorum.run.verdict import Verdict

BY_FIXTURES = ""
"""The role of a site step without `on`. Its fixtures decide where it runs."""
SITE_LABEL = " (site)"

_LAST: float = 999
"""The number of every step with `last=True`."""
_NEXT_TO = 0.1
"""How far the number of a step placed by name is from that of the shipped step."""


@dataclass(frozen=True)
class Shipped:
    """The shipped steps or checks, among which a site places its own."""

    steps: Mapping[str, Step]
    """By function name, without ``test_``."""
    roles: SiteRoles
    are_checks: bool

    @classmethod
    def read(cls, directory: Path, roles: SiteRoles, *, are_checks: bool) -> Shipped:
        """Read the definitions from the source. With pytest-xdist, the controller never collects them."""
        steps = {name.removeprefix("test_"): step for name, step in read_steps(directory).items()}
        return cls(steps, roles, are_checks)

    def define(self, function: Callable[..., object]) -> Step:
        """Return the step that a site's test function stands for. Raises SiteError if it cannot be placed."""
        declared: Declaration = getattr(function, DECLARATION, Declaration(parallel=True))
        when = ALWAYS if self.are_checks else ACTS
        places = [place for place in (declared.number, declared.before, declared.after) if place is not None]
        if len(places) + bool(declared.last) > 1:
            raise SiteError("Give @step only one of a number, before=, after= and last=True.")
        if declared.last and self.are_checks:
            raise SiteError("last=True is for steps. A check without a position runs last.")
        if declared.last:
            number, when = _LAST, ALWAYS
        elif declared.number is not None:
            number = _checked_number(declared.number)
        elif places:
            neighbour = self._named(places[0])
            number = round(neighbour.number + (_NEXT_TO if declared.before is None else -_NEXT_TO), 1)
            when = when if self.are_checks else neighbour.when
        elif self.are_checks:
            number = max((step.number for step in self.steps.values()), default=0) + 0.5
        else:
            raise SiteError('@step needs a place: before="NAME", after="NAME", last=True or a number such as 41.45.')
        title = _title(function, declared.title)
        # The screens and the reports tell steps apart by their number and title.
        if (number, title) in ((step.number, step.title) for step in self.steps.values()):
            title += SITE_LABEL
        when = when if declared.when is None else _verdicts(declared.when)
        return Step(
            number,
            title,
            self._default_role(function) if declared.on is None else _role(declared.on, self.roles.by_name),
            when,
            declared.parallel,
            destructive=False,  # that would announce the cluster's point of no return
            blocks=declared.blocks and not declared.last,
            survivor_first=declared.survivor_first,
            once=declared.once,
            last=declared.last,
            maintenance=declared.maintenance or when == UNDELETE,  # Its place asks for that work alone.
        )

    def _default_role(self, function: Callable[..., object]) -> str:
        """Return the role of a step without `on`, if its parameters settle that. Otherwise pytest's collection does."""
        parameters = parameter_names(function)
        return next((role for fixture, role in self.roles.by_fixture.items() if fixture in parameters), BY_FIXTURES)

    def _named(self, given: object) -> Step:
        name = str(given).removeprefix("test_")
        if name in self.steps:
            return self.steps[name]
        near = [known for known, step in self.steps.items() if name == str(step.number)]
        near = near or [*difflib.get_close_matches(name, self.steps), *(k for k in self.steps if name and name in k)]
        hint = "Did you mean {}?" if near else "The names are: {}."
        kind = "check" if self.are_checks else "step"
        raise SiteError(
            f"No shipped {kind} is named {given!r}. {hint.format(', '.join(dict.fromkeys(near or self.steps)))}"
        )


def is_plain(function: Callable[..., object]) -> bool:
    return not hasattr(function, DECLARATION)


def _checked_number(number: object) -> float:
    if isinstance(number, bool) or not isinstance(number, (int, float)) or not 0 < number < math.inf:
        raise SiteError(f"The number of a step must be positive, such as 41.45. Found: {number!r}.")
    return number


def _title(function: Callable[..., object], given: str | None) -> str:
    summary = (inspect.getdoc(function) or "").partition("\n")[0].rstrip(".")
    from_name = function.__name__.removeprefix("test").strip("_").replace("_", " ").capitalize()
    return str(given or getattr(function, "__allure_display_name__", "") or summary or from_name)


def _role(given: str, roles: Mapping[str, str]) -> str:
    if isinstance(given, LocalRole):
        raise SiteError("@role is only for shipped steps. Use a wider role, and call skip() on the other hosts.")
    name = str(given).upper().replace(" ", "_")
    if name in roles:
        return roles[name]
    for role in roles.values():
        if role == given:
            return role
    groups = [name for name, role in roles.items() if name == role]
    raise SiteError(
        f"on={given!r} is not a role, and not a group of the inventory.\n"
        f"The groups are: {', '.join(groups) or 'none'}.\n"
        f"The roles are: {', '.join(name for name in roles if name not in groups)}."
    )


def _verdicts(given: object) -> frozenset[Verdict]:
    names = given if isinstance(given, (set, frozenset, list, tuple)) else [given]
    try:
        return frozenset(Verdict(str(name)) for name in names)
    except ValueError:
        raise SiteError(f"when={given!r} is not valid. Use LOST, QUORUM, ACTS or ABORT from requorum.api.") from None
