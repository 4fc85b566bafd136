"""A host that is declared lost and responds over SSH, but on which Requorum cannot identify a member."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from requorum.facts.host import UnreachableHost

NO_MEMBER = "responds over SSH, but Requorum cannot identify an etcd member on it"
"""What to say of such a host, as a predicate. It is never called unreachable."""


@dataclass(frozen=True, slots=True)
class HostWithoutMember(UnreachableHost):
    """The diagnosis counts it as lost. It cannot be fenced, because its data directory and its unit are unknown."""

    stop_command: str = ""
    """The command that stops its launcher; empty if none is known."""


def hosts_without_member(survey: Mapping[str, object]) -> list[str]:
    return [name for name, facts in survey.items() if isinstance(facts, HostWithoutMember)]


def describe_absence(facts: UnreachableHost) -> str:
    """Return why a host has no facts, as a predicate."""
    return NO_MEMBER if isinstance(facts, HostWithoutMember) else "is unreachable"


def describe_lost(facts: UnreachableHost) -> str:
    """Return that a host without facts is declared lost, in full sentences."""
    if isinstance(facts, HostWithoutMember):
        return f"The host is declared lost. It {NO_MEMBER}."
    return "The host is unreachable and declared lost."
