"""Wait only once for a host that does not respond, and keep dialling it in the background.

No dial is cut short: each has the full timeout, and its answer counts whenever it arrives. Only the caller stops
waiting. Before it does, a new dial must have gone unanswered, so that it never acts on an old result.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace

from requorum.remote.connection import SshConnection, connect, no_response
from requorum.remote.endpoint import Endpoint, Host, resolve
from requorum.remote.errors import LoginRefusedError, UnreachableError

TIMEOUT_SECONDS = 10.0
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
        self._host, self._seconds = host, seconds
        self._changed = threading.Condition()
        self._dials: list[_Dial] = []
        self._first: _Dial | None = None
        self._error = earlier.error if earlier else None
        self._earlier_seconds = earlier.seconds if earlier else 0.0
        self._since: float | None = None
        self._last_ended = time.monotonic()
        self._has_responded = self._is_closed = self._is_watching = False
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
            return Silence(self._earlier_seconds + own, self._error)

    @property
    def handover(self) -> Silence | None:
        """What a worker continues from. It would miss the answer to a first dial that is still open, so it starts over."""
        with self._changed:
            silence = self.silence
            return replace(silence, seconds=0.0) if silence and self._first in self._dials else silence

    def open(self) -> SshConnection:
        """Return a new connection. Raises the errors of `connect`, early if the host does not respond.

        The first such error is provisional: see `hand_over_to_survey`.
        """
        endpoint = resolve(self._host)
        with self._changed:
            is_proxied = any(hop.proxy_command for hop in (*endpoint.jumps, endpoint))
            # A proxy may be slow, so a brief wait says little unless a whole dial has failed recently.
            is_outdated = self._error and not self._dials and time.monotonic() - self._last_ended > self._seconds
            if not (self._has_responded or self._is_closed or (is_proxied and is_outdated)):
                dial = self._begin(endpoint, is_awaited=True)
                if self._error is None:
                    self._first = dial
                patience = PROXY_SECONDS if is_proxied else FIRST_SECONDS if dial is self._first else BRIEF_SECONDS
                return self._await(dial, endpoint, patience)
        connection = connect(endpoint, self._seconds)
        with self._changed:
            self._note_response(is_alive=True)
        return connection

    def await_first_dial(self) -> None:
        """Wait until the first dial has ended. `silence` is then what an ordinary connection would have found."""
        with self._changed:
            self._changed.wait_for(lambda: self._has_responded or self._first not in self._dials)

    def hand_over_to_survey(self) -> None:
        """Wait for the first dial on behalf of the survey, which then takes over its result."""
        with self._changed:
            self.await_first_dial()
            self.is_provisional = False

    def wait_out(self, *, leaving: float = 0.0) -> None:
        """Wait until the host responds, or has been unreachable for the full timeout less `leaving` seconds."""
        with self._changed:
            if self.silence and self._since is None:
                self._since = time.monotonic()
                self._begin(resolve(self._host), is_awaited=False)
            while (silence := self.silence) and (left := self._seconds - leaving - silence.seconds) > 0:
                self._changed.wait(left)

    def watch(self) -> None:
        """Keep dialling an unreachable host until it responds or `close` is called.

        A host behind a gateway is dialled only on request, because gateways limit logins and may ask for approval.
        """
        with self._changed:
            if self.silence and not self._is_watching:
                self._is_watching, endpoint = True, resolve(self._host)
                if not (endpoint.jumps or endpoint.proxy_command):
                    threading.Thread(target=self._redial, args=(endpoint,), daemon=True).start()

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
        threading.Thread(target=self._complete, args=(dial, endpoint), daemon=True).start()
        return dial

    def _complete(self, dial: _Dial, endpoint: Endpoint) -> None:
        result: SshConnection | Exception
        try:
            result = connect(endpoint, self._seconds, waiting=lambda hop: self._waiting(dial, hop))
        except Exception as error:  # noqa: BLE001 - `open` raises it in the caller's thread
            result = error
        with self._changed:
            dial.result, self._last_ended = result, time.monotonic()
            self._dials.remove(dial)
            if not isinstance(result, UnreachableError) or isinstance(result, LoginRefusedError):
                self._note_response(is_alive=True)
            elif dial.waiting:
                self._error = result
            else:  # a closed port, for example
                self._note_response(is_alive=False)
            self._changed.notify_all()
            is_unwanted = not dial.is_awaited
        if is_unwanted and isinstance(result, SshConnection):
            result.close()

    def _note_response(self, *, is_alive: bool) -> None:
        self.has_returned |= is_alive and self._error is not None
        self._has_responded = True

    @contextmanager
    def _waiting(self, dial: _Dial, hop: Endpoint) -> Iterator[None]:
        """Mark the dial as waiting. The mark stays if the block fails without a response."""
        with self._changed:
            dial.waiting = hop, time.monotonic()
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
