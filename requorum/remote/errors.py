"""Errors in reaching a host or running a command. Each says what was expected, what was found and what to do."""

from functools import partial

_DISK_ERRORS = ("Input/output error", "I/O error", "Structure needs cleaning", "Bad message")


def has_disk_error(output: str) -> bool:
    """Return whether a command's output has one of the kernel's errors for a failing disk or file system."""
    return any(error in output for error in _DISK_ERRORS)


class AdvisedError(Exception):
    """An error whose `advice` tells the operator what to do."""

    def __init__(self, reason: str, advice: str) -> None:
        super().__init__(reason)
        self.advice = advice


class RemoteError(Exception):
    """A command on a host gave no usable result.

    `host` is the name in the inventory. `expected`, `found` and `advice` are shown to the operator. `jump` is true if
    the fault is at a jump host on the route.

    The base class itself means that the command did not start, or that a `fetch` ended with a non-zero exit code.
    """

    def __init__(self, host: str, *, expected: str, found: str, advice: str, jump: bool = False) -> None:
        super().__init__(host, expected, found, advice)
        self.host = host
        self.expected = expected
        self.found = found
        self.advice = advice
        self.jump = jump

    def __str__(self) -> str:
        return f"{self.host}: expected {self.expected}; found {self.found}. Next: {self.advice}"

    @property
    def may_be_disk_fault(self) -> bool:
        """Whether the command hung or met a disk error. Any other failure says nothing about the host's disks."""
        return isinstance(self, DeadlineError) or has_disk_error(self.found)

    def __reduce__(self) -> tuple[object, tuple[str]]:
        # xdist pickles exceptions between processes, and default pickling cannot pass keyword-only arguments.
        create = partial(type(self), expected=self.expected, found=self.found, advice=self.advice, jump=self.jump)
        return create, (self.host,)


class UnreachableError(RemoteError):
    """The name does not resolve, or the connection was refused, timed out or has no route. Nothing was sent."""


class UnresolvedError(UnreachableError):
    """The name does not resolve on the control node, so the host was never dialled."""


class PortClosedError(UnreachableError):
    """Something at the address refuses the connection."""


class LoginRefusedError(UnreachableError):
    """The host is up, but accepts no key or password, or closes the connection before login. Nothing was run."""


class NoSessionError(LoginRefusedError):
    """The host accepts the login, but gives it no session. Nothing was run."""


class LoginShellError(RemoteError):
    """The login works, but the user's shell did not start the command. Nothing was run."""


class UnknownHostKeyError(RemoteError):
    """The host's key is not known, so its identity is unverified. Only the handshake was sent."""


class ChangedHostKeyError(RemoteError):
    """The host's key differs from the known one: a reinstalled host, a different machine, or an attack."""


class SudoRefusedError(RemoteError):
    """The user cannot run the command as root, or not with the given password. The command did not start."""


class SudoLogError(RemoteError):
    """sudo may record the data that a command carries, and the operator has not accepted that. The command did not start."""


class DeadlineError(RemoteError):
    """The host killed the command and its children at the deadline. It may have partly completed."""


class ConnectionLostError(RemoteError):
    """The result did not arrive. The command may or may not have run."""


class LastingError(RemoteError):
    """Waiting will not end this fault, so a step that polls stops at once."""
