"""The connection to a host with `connection: local`: each command is a child process.

A command starts as it would under sshd. It has no terminal, so Ctrl-C does not reach it, and it inherits neither the
operator's environment nor the working directory. It is never killed from here, since it may be a change and may belong to
root: its own `timeout` enforces the deadline. Its pipes close when this process ends, which releases the host lock.
"""

import os
import pwd
import select
import subprocess
import threading
import time
import weakref
from collections.abc import Iterator
from concurrent import futures
from contextlib import suppress
from itertools import chain
from typing import IO, BinaryIO

from requorum.common.threads import start_daemon
from requorum.inventory.model import Host
from requorum.inventory.this_machine import describe_mismatch
from requorum.remote.channel import CHUNK, SessionLostError, SessionRefusedError, Sink, read_blocks
from requorum.remote.errors import RemoteError
from requorum.remote.script import PATH

_LOGIN_PATH = f"{PATH}:/snap/bin:/opt/bin"  # a login adds these on Ubuntu and Flatcar
_POLL_MILLISECONDS = 200  # how soon a reader notices that another thread has closed its session


class LocalConnection:
    def __init__(self, host: Host) -> None:
        """Raises RemoteError if the host is another machine."""
        if mismatch := describe_mismatch(host):
            expected, actual, fix = mismatch
            raise RemoteError(host.name, expected=expected, found=actual, advice=f"{fix[0].upper()}{fix[1:]}.")
        self.user, home = str(os.geteuid()), "/"
        with suppress(KeyError):
            account = pwd.getpwuid(os.geteuid())
            self.user, home = account.pw_name, account.pw_dir
        self.is_alive = True
        self._environment = {"PATH": _LOGIN_PATH, "HOME": home, "USER": self.user, "LOGNAME": self.user}
        self._sessions = weakref.WeakSet[LocalSession]()
        self._lock = threading.Lock()

    def open_session(self, seconds: float) -> LocalSession:
        """Return a session for one command. Raises SessionLostError if the connection is closed."""
        with self._lock:
            if not self.is_alive:
                raise SessionLostError("the connection was closed", sent=False)
            session = LocalSession(self._environment)
            self._sessions.add(session)
            return session

    def close(self) -> None:
        with self._lock:
            self.is_alive = False
            for session in list(self._sessions):
                session.close()


class LocalSession:
    def __init__(self, environment: dict[str, str]) -> None:
        self._environment = environment
        self._lock = threading.Lock()  # no descriptor is closed, and then reused, while another thread uses it
        self._is_closed = False
        self._input: IO[bytes] | None = None
        self._outputs: list[IO[bytes]] = []

    def _start(self, command: str) -> None:
        if self._is_closed:
            raise SessionLostError("the connection was closed", sent=False)
        try:
            process = subprocess.Popen(
                [b"/bin/sh", b"-c", command.encode()],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0,
                env=self._environment, cwd="/", umask=0o022, start_new_session=True,
            )  # fmt: skip
        except (OSError, ValueError) as error:
            advice = "Check this machine's free memory and its limits on processes and open files."
            raise SessionRefusedError(f"/bin/sh cannot be started: {error}", advice) from None
        self._input, self._outputs = process.stdin, [pipe for pipe in (process.stdout, process.stderr) if pipe]
        self._exit_code = start_daemon(process.wait)

    def relay(self, command: str, stdout: Sink, stderr: Sink, seconds: float) -> Iterator[None]:
        with self._lock:
            self._start(command)
            sinks = {pipe.fileno(): sink for pipe, sink in zip(self._outputs, (stdout, stderr), strict=True)}
        poll = select.poll()
        for descriptor in sinks:
            poll.register(descriptor, select.POLLIN)
        heard = time.monotonic()
        yield
        while sinks:
            ready = poll.poll(_POLL_MILLISECONDS)
            with self._lock:
                if self._is_closed:
                    raise SessionLostError("the connection was closed before the command ended")
                blocks = {descriptor: os.read(descriptor, CHUNK) for descriptor, _ in ready}
            for descriptor, block in blocks.items():
                if block:
                    sinks[descriptor].write(block)
                else:
                    poll.unregister(descriptor)
                    del sinks[descriptor]
                heard = time.monotonic()
            if time.monotonic() > heard + seconds:
                raise SessionLostError(f"no response in {seconds:g} s", timed_out=True)
            yield

    def answer(self, line: bytes) -> None:
        with self._lock, suppress(OSError):
            if self._input is not None:
                self._input.write(line)

    def send_input(self, data: bytes, file: BinaryIO | None) -> None:
        with self._lock:
            pipe, self._input = self._input, None
        if pipe is None:
            return
        with suppress(OSError), pipe:
            for block in chain([data], read_blocks(file, CHUNK) if file else ()):
                rest = memoryview(block)
                while rest:
                    rest = rest[os.write(pipe.fileno(), rest) :]
                if self._is_closed:
                    return

    def wait(self, seconds: float) -> int:
        if not futures.wait([self._exit_code], seconds).done:
            raise SessionLostError(f"no exit code in {seconds:g} s", timed_out=True)
        if (code := self._exit_code.result()) < 0:
            raise SessionLostError(f"signal {-code} ended the shell that started the command")
        return code

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            for pipe in filter(None, (self._input, *self._outputs)):
                pipe.close()
            self._input = None
