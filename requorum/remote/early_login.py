"""Log in to the hosts while a run is still importing its code. A host's first dial then continues that login.

No command runs, and no host gets a second login: one that was refused counts as the result of that dial.
"""

from collections.abc import Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import contextmanager, suppress
from typing import Any

from requorum.common.threads import start_daemon
from requorum.remote.connection import SshConnection, Waiting, connect
from requorum.remote.endpoint import Endpoint, Host, resolve
from requorum.remote.errors import RemoteError


class EarlyLogin:
    """A call of `connect` in the background, for a caller that comes later."""

    def __init__(self, endpoint: Endpoint, seconds: float) -> None:
        self._endpoint = endpoint
        self._dialled: Future[None] = Future()
        self._answered: Future[None] = Future()
        self._connection = start_daemon(lambda: connect(endpoint, seconds, waiting=self._waiting))

    @contextmanager
    def _waiting(self, _: Endpoint) -> Iterator[None]:
        self._dialled.set_result(None)
        try:
            yield
        except BaseException as error:
            self._answered.set_exception(error)
            raise
        self._answered.set_result(None)

    @property
    def has_found_no_server(self) -> bool:
        return self._answered.done() and self._answered.exception() is not None

    def finish(self, waiting: Waiting) -> SshConnection:
        """Return the connection, and use `waiting` as `connect` does. Raises the errors of `connect`."""
        stages: list[Future[Any]] = [self._dialled, self._connection]
        wait(stages, return_when=FIRST_COMPLETED)
        if self._dialled.done():
            with suppress(OSError), waiting(self._endpoint):  # The connection's own error describes it.
                self._answered.result()
        return self._connection.result()

    def abandon(self) -> None:
        def close(connection: Future[SshConnection]) -> None:
            if connection.exception() is None:
                connection.result().close()

        self._connection.add_done_callback(close)


_logins: dict[str, EarlyLogin] = {}


def begin(hosts: Iterable[Host], seconds: float) -> None:
    """Begin the logins. A host behind a gateway is left out, because that limits logins and may ask for approval."""
    for host in hosts:
        if host.is_local:
            continue
        with suppress(RemoteError):  # The survey reports it.
            endpoint = resolve(host)
            if not (endpoint.jumps or endpoint.proxy_command):
                _logins[host.name] = EarlyLogin(endpoint, seconds)


def take(host: Host) -> EarlyLogin | None:
    """Return a host's early login, only once. If it has found no server, the host may be up by now, so return None."""
    login = _logins.pop(host.name, None)
    return None if login is None or login.has_found_no_server else login


def abandon_all() -> None:
    """Close the connections that nothing has taken."""
    while _logins:
        _, login = _logins.popitem()
        login.abandon()
