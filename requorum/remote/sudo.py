"""Give sudo its password.

The password is sent only in reply to sudo's own prompt, and a command's standard input only after the command has
started. So neither can be read as the other, whether or not sudo asks.
"""

import os
import threading

from requorum.remote import credentials
from requorum.remote import script as wire
from requorum.remote.channel import Dialog, Marked, Session
from requorum.remote.endpoint import Host
from requorum.remote.errors import SudoRefusedError

_WRONG_PASSWORD = (b"incorrect password", b"Authentication failed")  # the wording of sudo and of sudo-rs


def uses_sudo(host: Host) -> bool:
    """Return whether a host's commands go through sudo. On a local host, that depends on who runs Requorum."""
    return os.geteuid() != 0 if host.is_local else host.ssh.sudo


class Sudo:
    """The use of sudo by one command. Run the command inside a `with` block.

    Until the password has worked on a host, only one command starts there at a time. Once it has been refused, entering
    the block raises SudoRefusedError.
    """

    def __init__(self, host: Host) -> None:
        self._password = credentials.current().become_password
        self.is_used = uses_sudo(host)
        self.may_ask = self.is_used and self._password is not None
        self._host = host.name
        self._account = f"sudo for {host.ssh.user} on {host.name} at {host.address} port {host.ssh.port}"
        self._accepted = credentials.current().accepted
        self._turn: threading.Lock | None = None
        self._has_answered = False

    def __enter__(self) -> Sudo:
        if self.may_ask and not self._accepted.get(self._account):
            self._turn = credentials.account_lock(self._account)
            self._turn.acquire()
            if self._account in self._accepted:
                self._end_turn()
                if not self._accepted[self._account]:
                    raise self._refusal()
        return self

    def __exit__(self, *_: object) -> None:
        self._end_turn()

    def _end_turn(self) -> None:
        if self._turn is not None:
            self._turn.release()
            self._turn = None

    def dialog(self, mark: str, stdout: Marked, stderr: Marked, *, needs_line: bool = False) -> Dialog | None:
        """Return what answers sudo's prompt in these streams, if it may ask. The dialog raises SudoRefusedError.

        With `needs_line`, an empty line takes the place of a password that sudo has not asked for.
        """

        def respond(session: Session) -> bool:
            if stdout.began or stderr.began:
                self._accepted.setdefault(self._account, True)
                self._end_turn()
                if needs_line and not self._has_answered:
                    self._has_answered = True
                    session.answer(b"\n")
                return True
            prompts = stderr.noise.count(wire.sudo_prompt(mark))
            if prompts > 1 or (self._has_answered and any(text in stderr.noise for text in _WRONG_PASSWORD)):
                self._accepted[self._account] = False
                session.close()
                raise self._refusal()
            if prompts and not self._has_answered:
                self._has_answered = True
                session.answer(credentials.Secret(b"%s\n" % self._password))
            return False

        return respond if self.may_ask else None

    def _refusal(self) -> SudoRefusedError:
        return SudoRefusedError(
            self._host,
            expected="sudo to accept the password",
            found="sudo refused the password; it was tried once, so that the account is not locked",
            advice="Run the command again with the right sudo password "
            f"(--ask-become-pass or {credentials.BECOME_PASSWORD_VARIABLE}).",
        )
