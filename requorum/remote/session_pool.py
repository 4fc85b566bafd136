"""Find a session for each command, whatever sshd's MaxSessions is.

A command never fails only because another command has the session that it needs. All commands share one connection until
the host refuses a session. The pool then remembers that connection's limit, and further commands wait for their turn.
If that takes long, the pool logs in again: the host lock never frees its session, and a command may wait for another.

Opening a session takes a round trip. If that matters, spare sessions are opened while the commands before them run.
"""

import math
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from requorum.remote.channel import Connection, Session, SessionLimitError, SessionLostError
from requorum.remote.errors import RemoteError

COMMANDS = 5
"""Concurrent commands on one host. sshd allows 10 sessions by default, but may still count those that were just closed."""
CONNECTIONS = COMMANDS + 1
"""Enough for the commands and the host lock, if each connection has one session."""
TURN_SECONDS = 0.5
"""How long a command waits for another command's session before the pool logs in again."""
SPARE_ROUND_TRIP = 0.005
"""From this round trip on, in seconds, spare sessions are opened."""
SPARES = 3
FRESH_SECONDS = 2.0
"""For how long after the host's last response a spare session is used. Later, the connection may have died unnoticed.
Opening a session shows that before a change is sent, whose outcome would be unknown."""


@dataclass(eq=False, slots=True)
class _Login:
    connection: Connection
    limit: int | None = None
    """How many sessions it can have; None until the host has refused one."""


@dataclass(eq=False, slots=True)
class _Slot:
    """A session that is open, or is being opened."""

    login: _Login
    is_held: bool
    session: Session | None = None
    is_spare: bool = False


class SessionPool:
    """The connections to one host, which are closed together. It is thread-safe."""

    def __init__(self, connect: Callable[[], Connection]) -> None:
        """Open the first connection. Raises the errors of `connect`."""
        self.first = connect()
        self._connect = connect
        self._changed = threading.Condition()
        self._logins = [_Login(self.first)]
        self._slots: list[_Slot] = []
        self._is_logging_in = False
        self._login_failure = ""
        self._is_closed = False
        self._heard_at = 0.0
        self._round_trip = math.inf

    @property
    def round_trip(self) -> float:
        """The fewest seconds in which a session has been opened; 0 before the first."""
        return self._round_trip if math.isfinite(self._round_trip) else 0

    @property
    def is_alive(self) -> bool:
        """Whether the first connection, and every other that has a session, is still open."""
        with self._changed:
            return self.first.is_alive and all(slot.login.connection.is_alive for slot in self._slots)

    def open_session(self, seconds: float, *, is_held: bool = False) -> Session:
        """Return a session, which the caller must `release`. No command waits for one that `is_held`.

        Raises SessionLostError, or SessionLimitError if the host has given no session for `seconds` in which no other
        command ran. In both cases nothing was run.
        """
        session = self._find_session(seconds, is_held=is_held)
        self._open_spares(seconds)
        return session

    def _find_session(self, seconds: float, *, is_held: bool) -> Session:
        deadline = time.monotonic() + seconds
        refusing: set[_Login] = set()
        has_logged_in = False
        while True:
            if spare := self._take_spare(is_held=is_held):
                return spare
            slot = self._reserve(refusing, is_held=is_held)
            if slot is None and not has_logged_in:
                slot = self._log_in(is_held=is_held)
                has_logged_in = slot is not None
            if slot is not None:
                with suppress(SessionLimitError):
                    return self._open(slot, seconds)
                refusing.add(slot.login)
                continue
            with self._changed:
                if self._is_logging_in or self._has_running_command():  # each has a deadline of its own
                    deadline = time.monotonic() + seconds
                elif time.monotonic() > deadline:
                    raise SessionLimitError(self._login_failure)
                else:
                    # No command will free a session. A limit may be too low, because sshd still counted a closed one.
                    for login in self._logins:
                        login.limit = None
                self._changed.wait_for(lambda: self._find_free(refusing), TURN_SECONDS)
            refusing.clear()

    def release(self, session: Session) -> None:
        """Close a session, and let the next command have its turn."""
        try:
            session.close()
        finally:
            with self._changed:
                self._slots = [slot for slot in self._slots if slot.session is not session]
                self._heard_at = time.monotonic()
                self._changed.notify_all()

    def close(self) -> None:
        """Close all connections. It is safe to call twice."""
        with self._changed:
            self._is_closed = True
            logins = list(self._logins)
        for login in logins:
            login.connection.close()

    def _take_spare(self, *, is_held: bool) -> Session | None:
        """Return a spare session, after waiting for one that is being opened. Close those that are too old to trust."""
        with self._changed:
            self._changed.wait_for(lambda: not self._spares() or any(slot.session for slot in self._spares()))
            ready = {slot: slot.session for slot in self._spares() if slot.session}
            if not ready:
                return None
            if self.first.is_alive and time.monotonic() - self._heard_at < FRESH_SECONDS:
                slot = next(iter(ready))
                slot.is_spare, slot.is_held = False, is_held
                return slot.session
            self._slots = [slot for slot in self._slots if slot not in ready]
        for session in ready.values():
            with suppress(OSError, EOFError):
                session.close()
        return None

    def _spares(self) -> list[_Slot]:
        return [slot for slot in self._slots if slot.is_spare]

    def _open_spares(self, seconds: float) -> None:
        """Begin to open the missing spare sessions, unless the host has ever refused a session."""
        login = self._logins[0]
        with self._changed:
            if self.round_trip < SPARE_ROUND_TRIP or login.limit is not None:
                return
            missing = min(SPARES - len(self._spares()), CONNECTIONS - len(self._slots))
            added = [_Slot(login, is_held=False, is_spare=True) for _ in range(missing)]
            self._slots += added
        for slot in added:
            threading.Thread(target=self._open_spare, args=(slot, seconds), daemon=True).start()

    def _open_spare(self, slot: _Slot, seconds: float) -> None:
        with suppress(SessionLimitError, SessionLostError):  # The next command meets the cause too.
            self._open(slot, seconds)

    def _has_running_command(self) -> bool:
        return any(slot.session is not None and not slot.is_held and not slot.is_spare for slot in self._slots)

    def _count_sessions(self, login: _Login) -> int:
        return sum(slot.login is login for slot in self._slots)

    def _find_free(self, refusing: set[_Login]) -> _Login | None:
        if self._is_closed or not self.is_alive:
            raise SessionLostError("the connection ended before the command was sent", sent=False)
        for login in self._logins:
            has_room = login.limit is None or self._count_sessions(login) < login.limit
            if has_room and login.connection.is_alive and login not in refusing:
                return login
        return None

    def _reserve(self, refusing: set[_Login], *, is_held: bool) -> _Slot | None:
        """Take a slot on an open connection, if one is free now or soon."""
        with self._changed:
            may_become_free = any(not slot.is_held for slot in self._slots)
            login = self._changed.wait_for(lambda: self._find_free(refusing), TURN_SECONDS if may_become_free else 0)
            if login is None:
                return None
            self._slots.append(_Slot(login, is_held))
            return self._slots[-1]

    def _log_in(self, *, is_held: bool) -> _Slot | None:
        """Take a slot on a new connection. A failed login is not repeated, since that could get the control node banned."""
        with self._changed:
            connections = sum(login.connection.is_alive for login in self._logins)
            if self._is_logging_in or self._login_failure or connections >= CONNECTIONS:
                return None
            self._is_logging_in = True
        try:
            login = _Login(self._connect())
            with self._changed:
                if self._is_closed:
                    login.connection.close()
                    return None
                self._logins.append(login)
                self._slots.append(_Slot(login, is_held))
                self._changed.notify_all()
                return self._slots[-1]
        except RemoteError as error:
            self._login_failure = error.found
            return None
        finally:
            self._is_logging_in = False

    def _open(self, slot: _Slot, seconds: float) -> Session:
        """Open the session of a slot, or give the slot back."""
        login = slot.login
        began = time.monotonic()
        try:
            try:
                session = login.connection.open_session(seconds)
            except SessionLimitError:  # sshd counts a session for a moment after it was closed
                session = login.connection.open_session(seconds)
        except BaseException as error:
            with self._changed:
                self._slots.remove(slot)
                if isinstance(error, SessionLimitError):
                    login.limit = max(1, self._count_sessions(login))
                self._changed.notify_all()
            raise
        with self._changed:
            slot.session = session
            self._heard_at = time.monotonic()
            self._round_trip = min(self._round_trip, self._heard_at - began)
            self._changed.notify_all()
        return session
