"""What a survey could not find out: a host that it did not reach, or a fact that it did not read.

Invariant: an answer that fails or cannot be parsed stops a recovery only if `Needed` lists its fact. Any other fact is
then unknown. Neither kind is ever read as "absent" or "down".
"""

from dataclasses import dataclass, replace
from enum import Enum

from requorum.remote import LoginRefusedError, RemoteError, SudoRefusedError, UnreachableError
from requorum.remote.answers import NOT_UNDERSTOOD, UnexpectedOutputError
from requorum.remote.errors import LoginShellError, NoSessionError, PortClosedError, SudoLogError, UnresolvedError


class Needed(Enum):
    """The facts that protect data, on every deployment. Each value is the reason that a refusal gives."""

    SETTINGS = "Without etcd's settings, Requorum could look for the data in the wrong place."
    SERVICE = "Without knowing what starts etcd, Requorum cannot keep it from starting on stale data."
    PROCESSES = "An etcd that runs unnoticed could be in a quorum, or have the only copy of deleted files."
    DISK = "Without knowing what the disk has, Requorum could take a member with data for an emptied one."
    DATA = "The data that could not be read may be the newest."
    QUORUM = "A running member that could not be asked may be in a quorum that still accepts writes."
    V2_KEYS = "A running member may have v2 keys that are only in its memory."
    MARKER = "Without the recovery marker, Requorum could choose other data than an unfinished recovery has."
    LOCK = "Without the state of the lock, two runs could change the same data at once."
    API_SERVER = "A Kubernetes API server that is not restarted would act on objects that the recovered data lacks."
    LOGIN = "Without the credentials, Requorum could not verify the rebuilt data."

    def explain(self, advice: str) -> str:
        """Return the advice for a refusal, after the reason."""
        return f"{self.value}\n{advice}"

    def refuse(self, host: str, expected: str, found: str, advice: str = NOT_UNDERSTOOD) -> NeededFactError:
        """Return the error for an answer that does not give this fact."""
        return NeededFactError(host, expected=expected, found=found, advice=self.explain(advice))


class NeededFactError(UnexpectedOutputError):
    """A fact that protects data could not be read."""


class UnsurveyedError(RemoteError):
    """The login works, but the host's answers are unusable. It then counts as unreachable, and cannot be lost."""


class MissingFactError(Exception):
    """An operation needs a fact that the host did not report."""

    def __init__(self, host: str, expected: str, found: str) -> None:
        super().__init__(f"{host}: expected {expected}, found {found or 'no response'}")


@dataclass(frozen=True, slots=True)
class UnreachableHost:
    """A host of the inventory that could not be surveyed."""

    name: str
    reason: str
    advice: str
    alive: bool = False
    """An SSH server responded, but the login or a command failed. Such a host cannot be declared lost."""
    jump: bool = False
    """It was a jump host that responded, so nothing is known about the host itself."""
    is_local: bool = False
    """Requorum runs on this host, so SSH is not the cause."""
    accepts_login: bool = False
    """The login works, and only a setting of sshd, of sudo or of the account keeps commands from running."""
    runs_commands: bool = False
    """The login works and commands run, but their answers are unusable."""
    is_unresolved: bool = False
    """Its name does not resolve on the control node. That says nothing about the host."""
    is_port_closed: bool = False
    """Its address refuses the connection, so the host is probably up."""

    @property
    def is_working(self) -> bool:
        """Whether the host has let Requorum log in, and only Requorum's commands have failed there."""
        return self.accepts_login or self.runs_commands

    @property
    def responder(self) -> str:
        """What responded, as a phrase that follows the host's name."""
        return "is behind a jump host that responds" if self.jump else "responds"


def as_unreachable(name: str, error: RemoteError) -> UnreachableHost:
    alive = isinstance(error, LoginRefusedError) or not isinstance(error, UnreachableError)
    accepts_login = isinstance(error, (NoSessionError, LoginShellError, SudoLogError, SudoRefusedError))
    accepts_login = accepts_login and not error.may_be_disk_fault
    host = UnreachableHost(name, error.found, error.advice, alive, jump=error.jump, accepts_login=accepts_login)
    return replace(
        host,
        runs_commands=isinstance(error, UnsurveyedError),
        is_unresolved=isinstance(error, UnresolvedError),
        is_port_closed=isinstance(error, PortClosedError),
    )
