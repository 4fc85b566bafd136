"""Ask for passwords and passphrases, and keep them in this process's memory, where every `Remote` finds them."""

import getpass
import os
import threading
from dataclasses import dataclass, field
from pathlib import Path

SSH_PASSWORD_VARIABLE = "REQUORUM_SSH_PASSWORD"
JUMP_PASSWORD_VARIABLE = "REQUORUM_JUMP_PASSWORD"
BECOME_PASSWORD_VARIABLE = "REQUORUM_BECOME_PASSWORD"
PASSWORD_VARIABLES = (SSH_PASSWORD_VARIABLE, BECOME_PASSWORD_VARIABLE, JUMP_PASSWORD_VARIABLE)


class CredentialsError(Exception):
    """A password or passphrase could not be obtained. The message says why and what to do."""


class Secret(bytes):
    """A password or passphrase that does not show in messages or tracebacks."""

    def __repr__(self) -> str:
        return "[redacted]"

    __str__ = __repr__


@dataclass(slots=True)
class Credentials:
    """The secrets of a run, and which hosts have accepted or refused them."""

    ssh_password: Secret | None = None
    become_password: Secret | None = None
    jump_password: Secret | None = None
    """A jump host may have other administrators, so it never gets the hosts' password."""
    passphrases: dict[Path, Secret] = field(default_factory=dict)
    """By key file."""
    etcd_passwords: dict[str, Secret] = field(default_factory=dict)
    """By `EtcdAuth.password_source`."""
    accepted: dict[str, bool] = field(default_factory=dict)
    """Whether the password worked, by account. A refused password is not sent there again."""


_current = Credentials()
_account_locks: dict[str, threading.Lock] = {}
os.register_at_fork(after_in_child=_account_locks.clear)  # a thread that holds one does not exist in the child


def current() -> Credentials:
    return _current


def use(credentials: Credentials) -> None:
    """Replace the credentials of this process, for example with those of its parent."""
    global _current
    _current = credentials


def account_lock(account: str) -> threading.Lock:
    """Return the lock to hold while trying a password, so that concurrent attempts cannot lock the account."""
    return _account_locks.setdefault(account, threading.Lock())


def collect(*, ask_pass: bool = False, ask_become_pass: bool = False) -> None:
    """Take the passwords from the environment, or ask for them on the terminal. Raises CredentialsError.

    The variables are removed from the environment. Call this before starting any child process.
    """
    given = {name: os.environ.pop(name, "") for name in PASSWORD_VARIABLES}
    ssh, become, jump = (_from_variable(name, value) for name, value in given.items())
    _current.ssh_password = ssh or _current.ssh_password
    _current.become_password = become or _current.become_password
    _current.jump_password = jump or _current.jump_password
    if ask_pass:
        _current.ssh_password = _ask_password("SSH password: ", "--ask-pass", SSH_PASSWORD_VARIABLE, None)
    if ask_become_pass:
        default = _current.ssh_password
        prompt = "sudo password (Enter for the SSH password): " if default else "sudo password: "
        _current.become_password = _ask_password(prompt, "--ask-become-pass", BECOME_PASSWORD_VARIABLE, default)


def _from_variable(name: str, value: str) -> Secret | None:
    secret = Secret(os.fsencode(value).rstrip(b"\r\n"))
    if secret.count(b"\n"):
        raise CredentialsError(f"{name} has more than one line. Set it to the password alone.")
    return secret or None


def _ask_password(prompt: str, option: str, variable: str, default: Secret | None) -> Secret:
    if not has_terminal():
        raise CredentialsError(f"{option} needs a terminal, and there is none. Set {variable} instead.")
    secret = ask(prompt) or default
    if not secret:
        raise CredentialsError(f"No password was entered. Enter one, or leave out {option}.")
    return secret


def has_terminal() -> bool:
    """Return whether this process has a controlling terminal, even if its standard streams are redirected."""
    try:
        os.close(os.open("/dev/tty", os.O_RDWR | os.O_NOCTTY))
    except OSError:
        return False
    return True


def ask(prompt: str) -> Secret:
    """Read one line from the terminal without echo. Raises CredentialsError on Ctrl-C or Ctrl-D."""
    try:
        return Secret(os.fsencode(getpass.getpass(prompt)))
    except EOFError, KeyboardInterrupt:
        reason = "The prompt was cancelled."
    except UnicodeError:
        reason = "The input is not valid in the terminal's encoding. Check LANG and LC_ALL."
    raise CredentialsError(reason)
