"""The errors of a survey, for a host that responds but whose etcd cannot be read or identified."""

from collections.abc import Mapping
from dataclasses import replace

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.without_member import EmptiedHost, HostWithoutMember
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError
from requorum.hosts.survey.discovery.emptied import EmptiedError
from requorum.inventory.model import Launching
from requorum.remote import (
    Remote,
)
from requorum.remote.answers import (
    UnexpectedOutputError,
)
from requorum.run.unknown import UnreachableHost


class ConfigMovedError(UnexpectedOutputError):
    """A file of etcd's settings is gone, or they now refer to one that was not read."""


class UndiscoveredError(UnexpectedOutputError):
    """It could not be determined how a host runs etcd."""

    host_remedy = ""
    """See `DiscoveryError.host_remedy`."""
    question: Launching | None = None
    """See `DiscoveryError.question`."""
    other_advice = ""
    """The part of `host_remedy` that does not ask the question."""
    processes: tuple[int, ...] = ()
    """The etcd processes on the host."""
    attempts: Mapping[str, Attempt] | None = None
    """What the same survey found on every host."""


Attempt = HostFacts | UnreachableHost | UndiscoveredError


class IdleHostError(UndiscoveredError):
    """No etcd is running on a host whose member cannot be identified, so the operator may declare it lost."""

    facts: HostWithoutMember
    """What the host counts as if it is emptied or declared lost."""
    has_no_definition = False
    """See `DiscoveryError.has_no_definition`."""


class ReprovisionedError(IdleHostError):
    """A host has neither an etcd configuration nor etcd data."""


def as_remote_error(error: DiscoveryError) -> UnexpectedOutputError:
    problem = error.problem
    traces = error.traces
    kind = UndiscoveredError
    if error.is_blank:
        kind = ReprovisionedError
    elif traces and not traces.processes:
        kind = IdleHostError
    reason = f"{problem.summary.removesuffix('.')} ({problem.code})"
    converted = kind(problem.host, expected="an etcd member and its settings", found=reason, advice=problem.remedy)
    converted.host_remedy = error.host_remedy
    converted.question = error.question
    converted.processes = traces.processes if traces else ()
    if error.commands_advice:
        converted.other_advice = error.commands_advice.remark
    if isinstance(converted, IdleHostError):
        converted.has_no_definition = error.has_no_definition
        unidentified = HostWithoutMember(problem.host, reason, error.join_advice, stop_command=error.stop_command)
        unidentified = replace(unidentified, is_reset_node=error.is_reset_node)
        if traces and not error.is_blank:
            unidentified = replace(unidentified, folders=traces.data, neighbours=tuple(error.other_clusters))
        facts = error.facts if isinstance(error, EmptiedError) else unidentified
        converted.facts = replace(facts, companions=error.companions)
        if isinstance(converted.facts, EmptiedHost) and error.question:
            converted.facts = replace(converted.facts, suggestions=error.question.settings)
    return converted


def unexpected_answer(remote: Remote, expected: str, error: str) -> UnexpectedOutputError:
    """Return the error for a request that etcd did not answer as expected. Only the last line of `error` is shown."""
    last_line, advice = error.strip().rpartition("\n")[2], "Check etcd's service log, then rerun."
    return UnexpectedOutputError(remote.name, expected=expected, found=last_line, advice=advice)
