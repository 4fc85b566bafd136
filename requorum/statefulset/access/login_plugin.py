"""Let a kubeconfig's login plugin talk to the operator. Later calls of kubectl use the token that it has cached."""

import os
import select
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import IO, cast

from requorum.common.wording import lines
from requorum.remote import RemoteError
from requorum.remote.result import as_text
from requorum.statefulset.access.kubectl import Kubectl, last_error

ATTENDED_SECONDS = 600
UNATTENDED_SECONDS = 120
_STDERR = 2


def log_in(kubectl: Kubectl) -> None:
    """Make one request in the foreground, if the context has a login plugin. Raises RemoteError if that fails."""
    target = kubectl.target
    plugin = kubectl.attempt(["config", "view", "--minify", "-o", "jsonpath={.users[0].user.exec.command}"])
    if plugin.exit != 0 or not plugin.stdout.strip():
        return
    with _open_terminal() as terminal:
        failure = _request([*target.kubectl, "get", "--raw=/version"], terminal)
    if failure:
        raise RemoteError(
            str(target),
            expected=f"the login plugin {plugin.stdout.strip()} returns credentials",
            found=failure,
            advice=lines("Log in with this command, and rerun:", target.command("get", "statefulset", target.name)),
        )


@contextmanager
def _open_terminal() -> Iterator[int | None]:
    """Yield the terminal, if this process is in its foreground. pytest has replaced the standard input."""
    terminal = None
    with ExitStack() as cleanup:
        with suppress(OSError):
            descriptor = os.open("/dev/tty", os.O_RDWR)
            cleanup.callback(os.close, descriptor)
            if os.tcgetpgrp(descriptor) == os.getpgrp():
                terminal = descriptor
        yield terminal


def _request(argv: list[str], terminal: int | None) -> str:
    """Show kubectl's error output as it arrives, and return why the login has failed. Other failures do not count."""
    seconds = ATTENDED_SECONDS if terminal else UNATTENDED_SECONDS
    deadline = time.monotonic() + seconds
    stdin = terminal or subprocess.DEVNULL
    printed = b""
    with subprocess.Popen(argv, stdin=stdin, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
        errors = cast(IO[bytes], process.stderr).fileno()
        try:
            while time.monotonic() < deadline:
                has_ended = process.poll() is not None  # A browser that the plugin has started keeps the pipe open.
                if select.select([errors], [], [], 0.1)[0]:
                    chunk = os.read(errors, 1 << 16)
                    os.write(terminal or _STDERR, chunk)
                    printed += chunk
                    has_ended = has_ended or not chunk
                if has_ended:
                    return last_error(as_text(printed)) if b"getting credentials" in printed else ""
        finally:
            process.kill()
    return lines(f"The login has not finished within {seconds} s.", last_error(as_text(printed)))
