"""The evidence on each member that does not serve: its own error, and what has changed since it last served."""

from collections.abc import Iterable, Iterator, Sequence

from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.hosts.diagnosis.drift import describe_drift
from requorum.hosts.facts.host import HostFacts
lazy from requorum.offline.logs.scan import choose_telling_line


def list_observations(reached: Iterable[HostFacts], problems: Sequence[Problem]) -> Iterator[str]:
    """Yield lines for the proof. `problems` are those of a refusal, and may already quote an error."""
    for facts in reached:
        if facts.api.is_healthy or facts.fenced:
            continue
        if drift := describe_drift(facts):
            yield f"{facts.name}: {drift}"
        if not problems:
            continue  # The plan says what it does about this member, and quotes the error if it starts it.
        error = find_error(facts)
        if error and not any(error in problem.summary for problem in problems):
            yield lines(f"{facts.name}: etcd has logged:", command(error))


def find_error(facts: HostFacts) -> str:
    """Return the error with which etcd last ended or, failing that, one of the running process; empty if there is none."""
    errors = facts.ending.errors if facts.ending else ()
    if not errors and facts.activity:
        errors = facts.activity.errors
    return choose_telling_line(errors) if errors else ""
