"""What a survey could not find out: a host that it did not reach, or a fact that it did not read."""

from __future__ import annotations

from dataclasses import dataclass

from requorum.remote import LoginRefusedError, RemoteError, UnreachableError
from requorum.remote.errors import LoginShellError, NoSessionError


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
    """The login works, and only a setting of sshd or of the account keeps commands from running."""

    @property
    def responder(self) -> str:
        """What responded, as a phrase that follows the host's name."""
        return "is behind a jump host that responds" if self.jump else "responds"


def as_unreachable(name: str, error: RemoteError) -> UnreachableHost:
    alive = isinstance(error, LoginRefusedError) or not isinstance(error, UnreachableError)
    accepts_login = isinstance(error, (NoSessionError, LoginShellError))
    return UnreachableHost(name, error.found, error.advice, alive, jump=error.jump, accepts_login=accepts_login)
