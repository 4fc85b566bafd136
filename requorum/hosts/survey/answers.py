"""Parse the answers to a batch of survey commands, and keep track of the facts that they leave unknown."""

from collections.abc import Callable, Collection, Mapping
from typing import TypeVar

from requorum.common.parsing.errors import FileContentError
from requorum.etcd.api.timeouts import has_timed_out
from requorum.hosts.facts.marker import DamagedMarkerError
from requorum.remote import Output, Remote, RemoteError
from requorum.remote.answers import NOT_UNDERSTOOD, TIMEOUT_EXITS, UnexpectedOutputError, describe_read
from requorum.run.unknown import Needed

Fact = TypeVar("Fact")

RERUN = "Correct this on the host, then rerun this command."

_PARSED_DESPITE_FAILURE = frozenset({"conf", "unit", "machine", "versions", "members"})
"""Their parsers notice what is missing. For any other fact, no output is a valid answer, such as "no process"."""
_PARSED_DESPITE_TIMEOUT = frozenset({"api", "v2", "versions", "members"})
"""These ask etcd or its programs. If one of those hangs, the answer up to that point is a finding."""


def is_incomplete(output: Output) -> bool:
    return output.exit in TIMEOUT_EXITS or output.truncated


def read_if_possible(remote: Remote, command: str, seconds: float) -> str:
    """Return the output of a probe that no verdict needs. One that fails has found nothing."""
    try:
        return remote.run(command, seconds=seconds).stdout
    except RemoteError:
        return ""


class Answers:
    """The outputs of one batch on one host."""

    def __init__(self, host: str, outputs: Mapping[str, Output], unknown_before: Collection[str] | None) -> None:
        """`unknown_before` are the facts that the survey has left unknown; None if this batch is the survey."""
        self.host = host
        self.outputs = outputs
        self._unknown_before = unknown_before
        self._errors: dict[str, UnexpectedOutputError] = {}

    @property
    def unknown(self) -> dict[str, str]:
        """Why each fact is unknown, in one line. The journal has the command and its output."""
        reasons = {}
        for fact, error in self._errors.items():
            reasons[fact] = error.found.partition("\n")[0]
        return reasons

    def require(self, fact: str, needed: Needed, parse: Callable[[str], Fact]) -> Fact:
        """Return a fact that protects data. Raises NeededFactError."""
        try:
            return self._parse(fact, parse)
        except _UnusableError as error:
            raise needed.refuse(self.host, error.expected, error.found, error.advice) from None

    def attempt(self, fact: str, parse: Callable[[str], Fact], placeholder: Fact) -> Fact:
        """Return a fact, or else `placeholder`, and note that it is unknown. Raises UnexpectedOutputError."""
        try:
            return self._parse(fact, parse)
        except _UnusableError as error:
            # The plan rests on what the survey has read, so such a fact must not turn into its placeholder later.
            if self._unknown_before is not None and fact not in self._unknown_before:
                raise
            self._errors[fact] = error
            return placeholder

    def refuse_if_unknown(self, fact: str, needed: Needed) -> None:
        """Raise NeededFactError if an attempt has failed. That is for a fact that protects data only on some hosts."""
        if error := self._errors.get(fact):
            raise needed.refuse(self.host, error.expected, error.found, error.advice)

    def _parse(self, fact: str, parse: Callable[[str], Fact]) -> Fact:
        output = self.outputs[fact]
        try:
            if is_incomplete(output):
                if fact not in _PARSED_DESPITE_TIMEOUT:
                    raise ValueError("no complete output in time")
            elif output.exit and fact not in _PARSED_DESPITE_FAILURE:
                raise ValueError("a failed command")
            return parse(output.stdout)
        except ValueError as error:
            raise self._explain(fact, error) from None

    def _explain(self, fact: str, error: ValueError) -> _UnusableError:
        output = self.outputs[fact]
        advice = NOT_UNDERSTOOD
        if isinstance(error, DamagedMarkerError):
            reason = str(error)
            advice = error.advice
        elif output.exit in TIMEOUT_EXITS:
            reason = describe_read(output, "no complete output in time")
            advice = "Check whether the host is overloaded, then rerun this command."
        elif output.exit and has_timed_out(output.stderr):
            reason = describe_read(output, "no response from etcd in time")
            advice = "Check the load on the hosts and their disks, then rerun this command."
        elif isinstance(error, FileContentError):
            reason = str(error)
            advice = RERUN
        else:  # The parser's complaint about the output of a failed command would only name a symptom.
            reason = describe_read(output, "a failed command" if output.exit else str(error))
        return _UnusableError(self.host, expected=f"valid information about {fact}", found=reason, advice=advice)


class _UnusableError(UnexpectedOutputError):
    """A command of the batch has failed, or its output cannot be parsed."""
