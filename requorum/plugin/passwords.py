"""Get passwords and passphrases once, before any output. Pipes carry them and the SSH settings to child processes."""

import os
import pickle
import subprocess
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

import pytest

from requorum.common.request import Request
from requorum.inventory import Inventory, ssh_config
from requorum.plugin import options
from requorum.remote import credentials
from requorum.remote.etcd_login import collect_passwords
from requorum.remote.prepare import prepare_logins

WORKER_INPUT_KEY = "requorum_logins"
_PIPE_VARIABLE = "REQUORUM_LOGINS_FD"
"""The number of the descriptor from which a child run reads its parent's logins."""
_INHERITED = pytest.StashKey[bool]()


def receive(config: pytest.Config) -> None:
    """Take over the parent process's logins, or the passwords in the environment. Raises UsageError.

    Call this before any child process starts, so that none inherits a password.
    """
    state = getattr(config, "workerinput", {}).pop(WORKER_INPUT_KEY, None)
    if descriptor := os.environ.pop(_PIPE_VARIABLE, ""):
        with open(int(descriptor), "rb") as pipe:
            state = credentials.Secret(pipe.read())
    if state:
        # Safe to unpickle: our own parent process has just sent it through a private pipe.
        secrets, lookups = pickle.loads(state)
        credentials.use(secrets)
        ssh_config.lookups.update(lookups)
        config.stash[_INHERITED] = True
        return
    try:
        credentials.collect()
    except credentials.CredentialsError as error:
        raise options.usage_error(str(error), "Nothing was changed.") from None


def prepare(config: pytest.Config, request: Request, inventories: Sequence[Inventory]) -> None:
    """Ask for what the logins to these hosts and to etcd need, unless the parent process has. Raises UsageError."""
    if config.stash.get(_INHERITED, False) or options.IN_FLEET in config.stash:
        return
    try:
        known = credentials.current().etcd_passwords
        collect_passwords(
            auth for inventory in inventories if (auth := inventory.etcd.auth) and auth.password_source not in known
        )
        credentials.collect(ask_pass=request.ask_pass, ask_become_pass=request.ask_become_pass)
        prepare_logins([host for inventory in inventories for host in (*inventory.etcd.hosts, *inventory.client_hosts)])
    except credentials.CredentialsError as error:
        raise options.usage_error(str(error), "Nothing was changed.") from None


def start_child(
    argv: Sequence[str], variables: Mapping[str, str] | None = None, **settings: Any
) -> subprocess.Popen[bytes]:
    """Start another run that takes over this process's logins. `settings` are passed to Popen."""
    reader, writer = os.pipe()

    def send() -> None:
        with suppress(BrokenPipeError), open(writer, "wb") as pipe:  # the child reports its own early exit
            pipe.write(export())

    threading.Thread(target=send, daemon=True).start()
    try:
        environment = {**os.environ, **(variables or {}), _PIPE_VARIABLE: str(reader)}
        return subprocess.Popen(argv, pass_fds=[reader], env=environment, **settings)
    finally:
        os.close(reader)


def export() -> bytes:
    """Return the logins for `receive` in a child process or a worker."""
    return pickle.dumps((credentials.current(), dict(ssh_config.lookups)))
