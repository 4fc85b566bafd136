"""Wait only once for a host that does not respond, and keep dialling it in the background.

No dial is cut short: each has the full timeout, and its answer counts whenever it arrives. Only the caller stops
waiting. Before it does, a new dial must have gone unanswered, so that it never acts on an old result.

If an earlier run has found the host unreachable, the wait is shorter, and the port is tried more often. Any answer from
that port restores the full timeout.
"""

import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial

from requorum.common.threads import start_daemon
from requorum.remote import early_login
from requorum.remote.connection import SshConnection, connect, no_response
from requorum.remote.endpoint import Endpoint, Host, resolve
from requorum.remote.errors import LoginRefusedError, UnreachableError

TIMEOUT_SECONDS = 10.0
SHORT_SECONDS, ATTEMPT_SECONDS = 3.0, 0.25
"""The wait for a host that an earlier run has waited for, and the time between two connection attempts during it."""
FIRST_SECONDS = 1.5
"""How long a caller waits for the first dial. TCP sends a lost packet again after one second."""
BRIEF_SECONDS = 0.5
"""How long a caller waits for a later dial: one round trip to anywhere."""
PROXY_SECONDS = 2.0
"""How long a caller waits for a ProxyCommand, which has to reach its gateway first."""
PAUSE_SECONDS = 0.5
"""The time between two dials in the background."""


@dataclass(frozen=True, slots=True)
class Silence:
    """For how long a host has not responded, and how that showed. A worker continues from its controller's."""

    seconds: float
    error: UnreachableError
    relied_on: str = ""
    """The earlier run that has found the host unreachable; empty if this run has to wait the full timeout."""
    has_failed_dial: bool = False
    """A dial has run to its end: it timed out, or the network reported that there is no route to the host."""


@dataclass(eq=False, slots=True)
class _Dial:
    """One attempt to log in."""

    is_awaited: bool
    waiting: tuple[Endpoint, float] | None = None
    """The host on the route that has not responded, and since when. A name lookup or a login is not such a wait."""
    result: SshConnection | Exception | None = None


class Dialler:
    """Opens the connections to one host. Once the host has responded, each of them gets the full timeout."""

    def __init__(self, host: Host, earlier: Silence | None = None, *, seconds: float = TIMEOUT_SECONDS) -> None:
        self._host = host
        self._seconds = seconds
        self._changed = threading.Condition()
        self._dials: list[_Dial] = []
        self._first: _Dial | None = None
        self._error = earlier.error if earlier else None
        self._earlier_seconds = earlier.seconds if earlier else 0.0
        self._relied_on = earlier.relied_on if earlier else ""
        self._has_failed_dial = bool(earlier and earlier.has_failed_dial)
        self._since: float | None = None
        self._last_ended = time.monotonic()
        self._has_responded = self._is_closed = self._is_watching = self._is_trying = False
        self.is_provisional = False
        """`open` has not waited for the first dial, and `hand_over_to_survey` has not been called since."""
        self.has_returned = False
        """An SSH server has responded after the host was reported as unreachable. It may be gone again."""

    @property
    def silence(self) -> Silence | None:
        """The latest result; None unless the host has left every dial unanswered."""
        with self._changed:
            if self._has_responded or self._error is None:
                return None
            own = 0.0 if self._since is None else time.monotonic() - self._since
            return Silence(self._earlier_seconds + own, self._error, self._relied_on, self._has_failed_dial)

    @property
    def handover(self) -> Silence | None:
        """What a worker continues from. It would miss the answer to a first dial that is still open, so it starts over."""
        with self._changed:
            silence = self.silence
            is_open = self.is_provisional and self._first in self._dials
            return replace(silence, seconds=0.0) if silence and is_open else silence

    @property
    def address(self) -> str:
        """The address and port that are dialled; empty behind a gateway, which limits logins and may ask for approval."""
        endpoint = resolve(self._host)
        return "" if endpoint.jumps or endpoint.proxy_command else f"{endpoint.address} port {endpoint.port}"

    def rely_on(self, run: str) -> None:
        """Shorten the wait, because that run has found the host unreachable at `address`. Call this before the first dial."""
        self._relied_on = run

    def open(self) -> SshConnection:
        """Return a new connection. Raises the errors of `connect`, early if the host does not respond.

        The first such error is provisional: see `hand_over_to_survey`.
        """
        endpoint = resolve(self._host)
        with self._changed:
            is_proxied = any(hop.proxy_command for hop in (*endpoint.jumps, endpoint))
            # A proxy may be slow, so a brief wait says little unless a whole dial has failed recently.
            is_outdated = self._error and not self._dials and time.monotonic() - self._last_ended > self._seconds
            waits_in_full = self._has_responded or self._is_closed or (is_proxied and is_outdated)
            if not waits_in_full:
                dial = self._begin(endpoint, is_awaited=True)
                if self._error is None:
                    self._first = dial
                is_new = dial is self._first and not self._relied_on
                if is_proxied:
                    return self._await(dial, endpoint, PROXY_SECONDS)
                return self._await(dial, endpoint, FIRST_SECONDS if is_new else BRIEF_SECONDS)
        connection = connect(endpoint, self._seconds)
        with self._changed:
            self._note_response(is_alive=True)
        return connection

    def await_first_dial(self) -> None:
        """Wait until the first dial, or a shortened wait, has ended. `silence` then has the result."""
        with self._changed:
            if self._relied_on and self._first in self._dials:
                self.wait_out()
                if self._relied_on:
                    waited = f"in {SHORT_SECONDS:g} s, nor during run {self._relied_on}"
                    self._error = no_response(resolve(self._host), resolve(self._host), waited)
                    return
            self._changed.wait_for(lambda: self._has_responded or self._first not in self._dials)
            self._await_logins()

    def hand_over_to_survey(self) -> None:
        """Wait for the first dial on behalf of the survey, which then takes over its result."""
        with self._changed:
            self.await_first_dial()
            self.is_provisional = False

    def wait_out(self, *, leaving: float = 0.0) -> None:
        """Wait until the host responds, or has been unreachable for the whole wait less `leaving` seconds."""
        with self._changed:
            if self.silence and self._since is None:
                self._since = time.monotonic()
                self._begin(resolve(self._host), is_awaited=False)
            while silence := self.silence:
                left = (SHORT_SECONDS if silence.relied_on else self._seconds) - leaving - silence.seconds
                if left <= 0:
                    break
                self._changed.wait(left)
            if not leaving:
                self._await_logins()

    def watch(self) -> None:
        """Keep dialling an unreachable host until it responds or `close` is called, unless it is behind a gateway."""
        with self._changed:
            if self.silence and not self._is_watching:
                self._is_watching = True
                if self.address:
                    start_daemon(self._redial, resolve(self._host))

    def close(self) -> None:
        """Begin no more dials in the background."""
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()

    def _redial(self, endpoint: Endpoint) -> None:
        def is_over() -> bool:
            return self._has_responded or self._is_closed

        with self._changed:
            while not is_over():
                if not self._dials:
                    self._begin(endpoint, is_awaited=False)
                self._changed.wait_for(is_over, PAUSE_SECONDS)

    def _try_often(self, endpoint: Endpoint) -> None:
        """Begin connection attempts at short intervals, for as long as the full wait would have lasted."""
        with self._changed:
            for _ in range(int(self._seconds / ATTEMPT_SECONDS)):
                if self._changed.wait_for(lambda: self._is_closed or not self._relied_on, ATTEMPT_SECONDS):
                    return
                start_daemon(self._try_port, endpoint)

    def _try_port(self, endpoint: Endpoint) -> None:
        """Dial if the port answers. Were each attempt a dial, a host that returns would get dozens of logins at once."""
        with suppress(OSError):
            with suppress(ConnectionRefusedError):
                socket.create_connection((endpoint.address, endpoint.port), FIRST_SECONDS).close()
            with self._changed:
                if self._relied_on:
                    self._relied_on = ""
                    self._begin(endpoint, is_awaited=False)

    def _await_logins(self) -> None:
        """Wait for the dials that the host has answered, because a login can outlast the wait."""
        self._changed.wait_for(lambda: self._has_responded or all(dial.waiting for dial in self._dials))

    def _await(self, dial: _Dial, endpoint: Endpoint, patience: float) -> SshConnection:
        try:
            while dial.result is None:
                left = None
                if dial.waiting and not self._has_responded:
                    hop, since = dial.waiting
                    if (left := since + patience - time.monotonic()) <= 0:
                        self.is_provisional |= dial is self._first
                        self._error = self._error or no_response(hop, endpoint)
                        raise self._error.with_traceback(None)
                self._changed.wait(left)
        finally:
            dial.is_awaited = False
            self.watch()
        if isinstance(dial.result, Exception):
            raise dial.result
        return dial.result

    def _begin(self, endpoint: Endpoint, *, is_awaited: bool) -> _Dial:
        dial = _Dial(is_awaited)
        self._dials.append(dial)
        start_daemon(self._complete, dial, endpoint)
        return dial

    def _complete(self, dial: _Dial, endpoint: Endpoint) -> None:
        result: SshConnection | Exception
        waiting = partial(self._waiting, dial)
        try:
            login = early_login.take(self._host)
            result = login.finish(waiting) if login else connect(endpoint, self._seconds, waiting=waiting)
        except Exception as error:  # noqa: BLE001 - `open` raises it in the caller's thread
            result = error
        with self._changed:
            dial.result, self._last_ended = result, time.monotonic()
            self._dials.remove(dial)
            if not isinstance(result, UnreachableError) or isinstance(result, LoginRefusedError):
                self._note_response(is_alive=True)
            elif dial.waiting:
                self._error = result
                self._has_failed_dial = True
            else:  # a closed port, for example
                self._note_response(is_alive=False)
            self._changed.notify_all()
            is_unwanted = not dial.is_awaited
        if is_unwanted and isinstance(result, SshConnection):
            result.close()

    def _note_response(self, *, is_alive: bool) -> None:
        self.has_returned |= is_alive and self._error is not None
        self._has_responded = True
        self._relied_on = ""

    @contextmanager
    def _waiting(self, dial: _Dial, hop: Endpoint) -> Iterator[None]:
        """Mark the dial as waiting. The mark stays if the block fails without a response."""
        with self._changed:
            dial.waiting = hop, time.monotonic()
            if self._relied_on and not self._is_trying:
                self._is_trying = True
                start_daemon(self._try_often, hop)
            if self._since is None or dial is self._first:  # the time that a jump host took does not count
                self._since = time.monotonic()
            self._changed.notify_all()
        try:
            yield
        except ConnectionRefusedError:
            with self._changed:
                dial.waiting = None
            raise
        with self._changed:
            dial.waiting = None
            self._relied_on = ""
