"""The evidence on each member that does not serve: its own error, and what has changed since it last served."""

from collections.abc import Iterable, Iterator, Sequence

from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.hosts.diagnosis.drift import describe_drift
from requorum.hosts.facts.host import HostFacts
from requorum.run.causes import find_causes
lazy from requorum.offline.logs.scan import choose_telling_line


def list_observations(reached: Iterable[HostFacts], problems: Sequence[Problem]) -> Iterator[str]:
    """Yield lines for the proof. `problems` are those of a refusal. The screen shows only its cause in full."""
    shown = find_causes(problems, ()).first
    for facts in reached:
        if facts.api.is_healthy or facts.fenced:
            continue
        if drift := describe_drift(facts):
            yield f"{facts.name}: {drift}"
        if not problems:
            continue  # The plan says what it does about this member, and quotes the error if it starts it.
        error = find_error(facts)
        if error and not any(error in problem.summary for problem in shown):
            yield lines(f"{facts.name}: etcd has logged:", command(error))


def find_error(facts: HostFacts) -> str:
    """Return the error with which etcd last ended or, failing that, one of the running process; empty if there is none."""
    errors: Sequence[str] = ()
    if facts.ending and facts.ending.at > facts.drift.started_at:  # An earlier error is over.
        errors = facts.ending.errors
    if not errors and facts.activity:
        errors = facts.activity.errors
    return choose_telling_line(errors) if errors else ""
