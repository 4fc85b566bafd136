"""Collect everything that the operator has to say about how the hosts run etcd. Changes nothing.

Invariant: a host that Requorum recognizes gets no question, so no answer can replace its launcher.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from requorum.common.wording import as_sentence, lines
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.without_member import EmptiedHost, HostWithoutMember
from requorum.hosts.survey.discovery.discover import Hints
from requorum.hosts.survey.errors import Attempt, ReprovisionedError, UndiscoveredError
from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory.launching import START_COMMAND, STOP_COMMAND, VALUE
from requorum.inventory.model import Launching
from requorum.remote import RemoteError
from requorum.run.unknown import UnreachableHost


@dataclass
class Questions:
    """Each field is by host."""

    suggested: dict[str, Launching] = field(default_factory=dict)
    """The answers to check. A placeholder stands where there is no likely one."""
    causes: dict[str, str] = field(default_factory=dict)
    remedies: dict[str, str] = field(default_factory=dict)
    """The advice other than to answer."""

    def add(self, error: UndiscoveredError) -> None:
        self.add_cause(error.host, error.found, error.other_advice if error.question else error.host_remedy)
        if error.question:
            self.ask(error.host, error.question)

    def add_cause(self, host: str, cause: str, remedy: str = "") -> None:
        self.causes[host] = lines(self.causes.get(host, ""), as_sentence(cause))
        self.remedies[host] = lines(self.remedies.get(host, ""), remedy)

    def ask(self, host: str, question: Launching) -> None:
        self.suggested[host] = self.suggested.get(host, Launching()) | question

    def describe_causes(self) -> str:
        return _describe_by_host(self.causes)

    def advise(self) -> str:
        """Return the advice that precedes the command or the YAML with the answers."""
        paragraphs = (_describe_by_host(self.remedies), advise_completion(self.suggested.values()))
        return "\n\n".join(filter(None, paragraphs))


def _describe_by_host(texts: Mapping[str, str]) -> str:
    hosts_of: dict[str, list[str]] = {}
    for host, text in texts.items():
        hosts_of.setdefault(text, []).append(host)
    return lines(*(f"{', '.join(hosts)}: {text}" for text, hosts in hosts_of.items() if text))


def advise_completion(suggested: Iterable[Launching]) -> str:
    """Return what the operator has to fill in or check."""
    answers = list(suggested)
    starts = {answer.start_command for answer in answers}
    values = {value for answer in answers for value in answer.settings.values()}
    advice = []
    if START_COMMAND in starts:
        advice.append(
            f"For {START_COMMAND} and {STOP_COMMAND}, write the shell commands that start and stop etcd as root."
        )
    if VALUE in values:
        advice.append(f"For each {VALUE}, write what etcd uses on that host.")
    if values - {VALUE} or starts - {START_COMMAND, ""}:
        advice.append("Check the suggested values on the hosts.")
    if any(answer.start_command and answer.settings for answer in answers):
        advice.append("You can leave out a setting that the start command shows.")
    return " ".join(advice)


def may_be_reprovisioned(error: UndiscoveredError, hints: Mapping[str, Hints]) -> bool:
    """Return whether a host shows nothing of etcd, in a cluster in which no host is known to need commands."""
    if not isinstance(error, ReprovisionedError):
        return False
    if error.question is None:
        return True
    return not error.question.settings and not _list_given_commands(hints)


def _list_given_commands(hints: Mapping[str, Hints]) -> set[Launching]:
    given = (host.launching for host in hints.values())
    return {Launching(host.start_command, host.stop_command) for host in given if host.start_command}


def collect_questions(surveyor: Surveyor, attempts: Mapping[str, Attempt]) -> Questions:
    """Return the questions and failures of a survey, and those that would follow once the commands are given."""
    commands = _suggest_commands(attempts, surveyor.hints)
    foreseen = _foresee(surveyor, attempts, commands)
    has_member = any(map(_may_have_member, foreseen.values()))
    questions = Questions()
    for name, attempt in attempts.items():
        later = foreseen[name]
        if name in commands and isinstance(attempt, UndiscoveredError):
            questions.add(attempt)
            questions.ask(name, commands[name])
            if later is attempt:
                continue
        if isinstance(later, UndiscoveredError):
            questions.add(later)
        elif isinstance(later, EmptiedHost) and not has_member:  # A trial start needs a recovered cluster.
            questions.add_cause(name, later.reason)
            questions.ask(name, Launching(settings=later.suggestions))
        elif isinstance(later, UnreachableHost) and not isinstance(later, HostWithoutMember):
            questions.add_cause(name, f"It could not be inspected: {later.reason}")
    return questions


def _may_have_member(attempt: Attempt) -> bool:
    return isinstance(attempt, HostFacts | UndiscoveredError) and not isinstance(attempt, ReprovisionedError)


def _suggest_commands(attempts: Mapping[str, Attempt], hints: Mapping[str, Hints]) -> dict[str, Launching]:
    """Return commands for each host that lacks them. If the other hosts agree on theirs, those are likely."""
    commands = {}
    for name, attempt in attempts.items():
        if isinstance(attempt, UndiscoveredError) and attempt.question and attempt.question.start_command:
            commands[name] = attempt.question
    unknown = Launching(START_COMMAND, STOP_COMMAND)
    likely = {*_list_given_commands(hints), *commands.values()} - {unknown}
    for name in commands:
        if commands[name] == unknown and len(likely) == 1:
            (commands[name],) = likely
    return commands


def _foresee(
    surveyor: Surveyor, attempts: Mapping[str, Attempt], commands: Mapping[str, Launching]
) -> Mapping[str, Attempt]:
    """Return what a survey would find with these commands. Discovery reads a command, and never runs it."""
    if not commands:
        return attempts
    hints = dict(surveyor.hints)
    for name, launching in commands.items():
        given = hints.get(name, Hints())
        hints[name] = replace(given, launching=given.launching | launching)
    assuming = replace(surveyor, hints=hints, lost=frozenset())

    def read(name: str) -> Attempt:
        if not isinstance(attempts[name], UndiscoveredError | EmptiedHost):
            return attempts[name]
        try:
            return assuming.read_or_unreachable(name)
        except UndiscoveredError:
            raise
        except RemoteError:  # The first question still stands.
            return attempts[name]

    return assuming.attempt_each(attempts, read)
