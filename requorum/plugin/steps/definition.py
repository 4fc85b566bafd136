"""What the `step` decorator records about a test function."""

import inspect
from annotationlib import Format
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass

from requorum.run.verdict import Verdict

ATTRIBUTE = "__requorum_step__"
"""The attribute of a test function that holds its `Step`."""
DECLARATION = "__requorum_declaration__"
"""The attribute of a test function that holds its `Declaration`."""


@dataclass(frozen=True)
class Step:
    """A complete step. The `step` decorator documents the fields."""

    number: float
    title: str
    on: str
    when: frozenset[Verdict]
    parallel: bool
    destructive: bool
    blocks: bool
    survivor_first: bool = False
    stage: str = ""
    read_only: bool = False
    needs_login: bool = True
    name: str = ""
    """The function of a shipped step, by which the library knows it. A site step has no name here."""
    once: bool = False
    last: bool = False
    maintenance: bool = False
    by_hand: tuple[str, ...] = ()

    @property
    def position(self) -> tuple[float, bool]:
        """The key that orders steps. At the same number, the shipped step comes first."""
        return self.number, not self.name


@dataclass(frozen=True)
class Declaration:
    """The arguments of the `step` decorator as a site gave them. `site.placement` checks and completes them."""

    number: float | None = None
    title: str | None = None
    before: str | None = None
    after: str | None = None
    on: str | None = None
    when: Collection[Verdict] | None = None
    parallel: bool = False
    blocks: bool = True
    survivor_first: bool = False
    once: bool = False
    last: bool = False
    maintenance: bool = False


@dataclass(frozen=True)
class SiteRoles:
    """The roles that a deployment offers to a site's steps."""

    by_name: Mapping[str, str]
    by_fixture: Mapping[str, str]
    """The role of a test without `on`, by the first of these fixtures that it uses."""
    default: str
    """The role of a test that uses none of them."""


def parameter_names(function: Callable[..., object]) -> Collection[str]:
    """Return a step's parameters. Evaluating its annotations could fail or cause an import, so they stay text."""
    return inspect.signature(function, annotation_format=Format.STRING).parameters.keys()
