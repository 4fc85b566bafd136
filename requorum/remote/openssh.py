"""Run a command that moves much data with the OpenSSH client, which needs a quarter of paramiko's processor time.

ssh gets a configuration of its own, made from the endpoint. For each host on the route it trusts exactly the key that was
verified for the open connection. It never prompts, so it is of no use where a password or a passphrase is needed.
"""

import os
import select
import signal
import socket
import struct
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import BinaryIO

from requorum.remote import certificate
from requorum.remote.channel import SessionLostError, Sink
from requorum.remote.connection import SshConnection
from requorum.remote.endpoint import Endpoint

BLOCK = 4 << 20
"""Large blocks keep a transfer fast while another thread has Python's interpreter lock most of the time."""
_BLOCK_MICROSECONDS = 250_000
_FAILED = 255

_COMMON = """Host *
BatchMode yes
PreferredAuthentications publickey
StrictHostKeyChecking yes
GlobalKnownHostsFile /dev/null
CheckHostIP no
Ciphers aes128-gcm@openssh.com,aes256-gcm@openssh.com,aes128-ctr,aes256-ctr
ServerAliveInterval 10
ServerAliveCountMax 3
EscapeChar none
LogLevel ERROR
"""


def _route(connection: SshConnection) -> list[SshConnection]:
    return [*(_route(connection.through) if connection.through else ()), connection]


def is_usable(connection: SshConnection) -> bool:
    """Return whether every host on the route has accepted a key. Elsewhere ssh would only add a failed login."""
    return all(getattr(hop.transport.auth_handler, "auth_method", "") == "publickey" for hop in _route(connection))


def _quoted(value: object, *, has_tokens: bool = True) -> str:
    text = str(value)
    if any(part in text for part in ('"', "\\", "\n", "${")):
        raise ValueError(f"{text!r} cannot be written in ssh_config")
    return f'"{text.replace("%", "%%") if has_tokens else text}"'


def _settings(hop: Endpoint, number: int) -> Iterator[str]:
    yield f"Host hop{number}\nHostKeyAlias hop{number}\nHostName {_quoted(hop.address)}\nPort {hop.port}"
    yield f"User {_quoted(hop.user, has_tokens=False)}\nIdentitiesOnly {'yes' if hop.only_identities else 'no'}"
    yield f"IdentityAgent {_quoted(hop.agent) if hop.agent else 'none'}"
    yield from (f"IdentityFile {_quoted(path)}" for path in hop.identities or hop.default_identities)
    yield from (f"CertificateFile {_quoted(path)}" for path in hop.certificates)
    if number:
        yield f"ProxyJump hop{number - 1}"
    elif hop.proxy_command:
        yield f"ProxyCommand {hop.proxy_command.replace('%', '%%')}"


def _configure(directory: Path, endpoint: Endpoint, connection: SshConnection, seconds: float) -> list[str]:
    """Write ssh's files, and return the start of its command line. Raises OSError and ValueError."""
    lines, keys = list[str](), list[str]()
    for number, (hop, opened) in enumerate(zip((*endpoint.jumps, endpoint), _route(connection), strict=True)):
        lines += _settings(hop, number)
        keys.append(f"hop{number} {certificate.as_line(opened.transport.get_remote_server_key().asbytes())}\n")
    config, known = directory / "config", directory / "known_hosts"
    known.write_text("".join(keys), encoding="utf-8")
    own = f"UserKnownHostsFile {_quoted(known)}\nConnectTimeout {max(1, round(seconds))}\n"
    config.write_text("\n".join([*lines, _COMMON + own]), encoding="utf-8", errors="surrogateescape")
    return ["ssh", "-F", str(config), "-T", f"hop{len(keys) - 1}", "--"]


def _send(to: socket.socket, data: bytes, file: BinaryIO | None) -> None:
    """Send the input. An error ends it early: the receiver verifies it."""
    with to, suppress(OSError, ValueError):  # ValueError: the command has ended, and the file was closed
        to.sendall(data)
        if file:
            file.seek(0)
            to.sendfile(file)


def _end(process: subprocess.Popen[bytes]) -> None:
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)  # with its proxy command
    process.wait()


def execute(
    endpoint: Endpoint,
    connection: SshConnection,
    command: str,
    stdin: bytes,
    *,
    stdout: Sink,
    stderr: Sink,
    seconds: float,
    connect_seconds: float,
    file: BinaryIO | None = None,
) -> int:
    """Run `command` as `channel.execute` does, on a second connection to the host of `connection`.

    Raises SessionLostError if ssh does not start, fails or times out.
    """
    with ExitStack() as cleanup:
        try:
            directory = cleanup.enter_context(tempfile.TemporaryDirectory(prefix="requorum-ssh-"))
            argv = _configure(Path(directory), endpoint, connection, connect_seconds)
            (sending, their_in), (output, their_out), (errors, their_err) = (socket.socketpair() for _ in range(3))
            for ours in (sending, output, errors):
                cleanup.enter_context(ours)
            with their_in, their_out, their_err:
                # A new session, so that Ctrl-C does not cut the transfer.
                process = subprocess.Popen(
                    [*argv, command],
                    stdin=their_in.fileno(), stdout=their_out.fileno(), stderr=their_err.fileno(), start_new_session=True,
                )  # fmt: skip
        except (OSError, ValueError) as error:
            raise SessionLostError(f"ssh cannot be started: {error}", sent=False) from None
        cleanup.callback(_end, process)
        threading.Thread(target=_send, args=(sending, stdin, file), daemon=True).start()
        output.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", 0, _BLOCK_MICROSECONDS))
        streams = {output.fileno(): (output, socket.MSG_WAITALL, stdout), errors.fileno(): (errors, 0, stderr)}
        poll = select.poll()
        for descriptor in streams:
            poll.register(descriptor, select.POLLIN)
        heard = time.monotonic()
        while streams:
            if time.monotonic() > heard + seconds:
                raise SessionLostError(f"no response in {seconds:g} s", timed_out=True)
            has_exited, ready = process.poll() is not None, poll.poll(200)
            if has_exited and not ready:  # a proxy command may keep the error stream open
                break
            for descriptor, _ in ready:
                source, flags, sink = streams[descriptor]
                if block := source.recv(BLOCK, flags):
                    sink.write(block)
                    heard = time.monotonic()
                else:
                    poll.unregister(descriptor)
                    del streams[descriptor]
        code = process.wait()
    if code == _FAILED or code < 0:
        raise SessionLostError("ssh's connection ended before the command's exit code arrived")
    return code
