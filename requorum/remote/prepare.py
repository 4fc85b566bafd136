"""Prepare the logins of a run before it prints anything: look up the SSH settings and ask for key passphrases."""

import queue
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from requorum.inventory.ssh_client import SshConfigError
from requorum.inventory.ssh_config import look_up
from requorum.remote import credentials, keys
from requorum.remote.connection import connect
from requorum.remote.credentials import CredentialsError
from requorum.remote.endpoint import Endpoint, Host, resolve
from requorum.remote.errors import LoginRefusedError, RemoteError

CONNECT_SECONDS = 10.0
STRAGGLER_SECONDS = 3.0
"""How long to wait for the other hosts once one has responded. A host that is down must not delay the recovery."""
PASSPHRASE_TRIES = 3


class _PassphraseNeededError(Exception):
    """Its argument is the key file."""


def prepare_logins(hosts: Sequence[Host]) -> None:
    """Ask on the terminal for each passphrase without which a host cannot be reached. Call this in the main thread.

    Without a terminal nothing is asked, and the login reports the locked key. Raises CredentialsError if a prompt is
    cancelled, if a passphrase stays wrong, or if no host's SSH settings can be determined.
    """
    hosts = [host for host in hosts if not host.is_local]
    lookups = list(look_up(hosts).values())
    errors = [lookup for lookup in lookups if isinstance(lookup, SshConfigError)]
    if errors and len(errors) == len(lookups):
        error = errors[0]
        raise CredentialsError(
            f"The SSH settings cannot be read.\nExpected: {error.expected}\nFound: {error.found}\nNext: {error.advice}"
        )
    if not credentials.has_terminal():
        return
    endpoints = []
    for host in hosts:
        with suppress(RemoteError):  # the survey reports it
            endpoints.append(resolve(host))
    skipped: set[Path] = set()
    try:
        while file := _next_needed(endpoints, frozenset(skipped)):
            if not _ask_passphrase(file):
                skipped.add(file)
    except KeyboardInterrupt:
        raise CredentialsError("The run was interrupted.") from None


def _has_locked_key(endpoint: Endpoint, skipped: frozenset[Path]) -> bool:
    """Return whether a key on the route needs a passphrase and is not in the agent."""
    for hop in (*endpoint.jumps, endpoint):
        if any(keys.from_file(file).locked for file in keys.key_files(hop) if file not in skipped):
            with keys.offers(hop) as offers:
                if any(offer.locked and offer.locked not in skipped for offer in offers):
                    return True
    return False


def _next_needed(endpoints: Sequence[Endpoint], skipped: frozenset[Path]) -> Path | None:
    """Log in concurrently to the hosts that have a locked key, and return the first such key that is needed."""
    results = queue.SimpleQueue[Path | bool]()  # a key, or whether the host responded

    def stop_at(file: Path) -> None:
        if file not in skipped:
            raise _PassphraseNeededError(file)

    def try_login(endpoint: Endpoint) -> None:
        result: Path | bool = False
        try:
            if _has_locked_key(endpoint, skipped):
                connect(endpoint, CONNECT_SECONDS, on_locked=stop_at).close()
                result = True
        except _PassphraseNeededError as needed:
            [result] = needed.args
        except RemoteError as error:
            result = isinstance(error, LoginRefusedError)
        finally:
            results.put(result)

    for endpoint in endpoints:
        threading.Thread(target=try_login, args=(endpoint,), daemon=True).start()
    deadline: float | None = None
    with suppress(queue.Empty):
        for _ in endpoints:
            result = results.get(timeout=None if deadline is None else max(0.0, deadline - time.monotonic()))
            if isinstance(result, Path):
                return result
            if result:
                deadline = time.monotonic() + STRAGGLER_SECONDS
    return None


def _ask_passphrase(file: Path) -> bool:
    """Ask until the key is unlocked. Return False if the operator skips it by entering nothing."""
    for attempt in range(PASSPHRASE_TRIES):
        passphrase = credentials.ask(f"{'Wrong passphrase. ' if attempt else ''}Passphrase for {file}: ")
        if not passphrase:
            return False
        if keys.unlock(file, passphrase):
            return True
    raise CredentialsError(f"The passphrase for {file} was wrong {PASSPHRASE_TRIES} times.")
