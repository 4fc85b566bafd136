"""A fake host that repeats a real one's responses, so that many hosts can be checked without using this machine's CPU."""

import base64
import re
import socket
import threading
import time
from contextlib import suppress
from dataclasses import dataclass

import paramiko
from paramiko.common import AUTH_FAILED, AUTH_SUCCESSFUL, OPEN_SUCCEEDED

_MARK = re.compile(rb"requorum-[0-9a-f]{16}")
"""The token that differs between two runs of the same command."""
_NO_INPUT = b"exec </dev/null; "


@dataclass(frozen=True, slots=True)
class _Response:
    stdout: bytes
    stderr: bytes
    exit: int
    seconds: float


class ReplayedHost(paramiko.ServerInterface):
    """An SSH server on loopback. It records what a real host answers, and later repeats that after the same time.

    Once `is_recording` is off, a command that was not recorded fails.
    """

    def __init__(self, real: paramiko.SSHClient, host_key: paramiko.PKey, user_key: paramiko.PKey) -> None:
        self.is_recording = True
        self._real, self._host_key, self._user_key = real, host_key, user_key
        self._responses: dict[bytes, _Response] = {}
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        """Accept no more connections."""
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self._real.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                connection = self._listener.accept()[0]
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                transport = paramiko.Transport(connection)
                transport.add_server_key(self._host_key)
                transport.start_server(threading.Event(), self)

    def get_allowed_auths(self, username: str) -> str:
        """Offer only keys."""
        return "publickey"

    def check_auth_publickey(self, username: str, key: paramiko.PKey) -> int:
        """Accept only the lab's key."""
        return AUTH_SUCCESSFUL if key == self._user_key else AUTH_FAILED

    def check_channel_request(self, kind: str, chanid: int) -> int:
        """Accept every session."""
        return OPEN_SUCCEEDED

    def check_channel_exec_request(self, channel: paramiko.Channel, command: bytes) -> bool:
        """Start to answer a command."""
        threading.Thread(target=self._answer, args=(channel, command), daemon=True).start()
        return True

    def _answer(self, channel: paramiko.Channel, command: bytes) -> None:
        with suppress(OSError, EOFError):
            stdin = b"" if _NO_INPUT in command else channel.makefile("rb").read()
            key, match = _MARK.sub(b"", command + stdin), _MARK.search(command)
            if self.is_recording:
                response = self._responses[key] = self._record(command, stdin)
            else:
                response = self._responses.get(key, _Response(b"", b"this command was not recorded", 1, 0.1))
                time.sleep(response.seconds)
            mark = match[0] if match else b""
            channel.sendall(_with_mark(response.stdout, mark))
            channel.sendall_stderr(_with_mark(response.stderr, mark))
            channel.send_exit_status(response.exit)
            channel.shutdown_write()

    def _record(self, command: bytes, data: bytes) -> _Response:
        stdin, stdout, stderr = self._real.exec_command(command.decode())
        began = time.monotonic()
        stdin.write(data)
        stdin.close()
        return _Response(stdout.read(), stderr.read(), stdout.channel.recv_exit_status(), time.monotonic() - began)


def _with_mark(output: bytes, mark: bytes) -> bytes:
    """Replace the recorded mark, also within the base64 of a batch's frames."""
    lines = []
    for line in _MARK.sub(mark, output).split(b"\n"):
        fields = line.split(b":")
        if len(fields) == 5 and fields[0] == mark:
            fields[2:4] = (base64.b64encode(_MARK.sub(mark, base64.b64decode(field))) for field in fields[2:4])
        lines.append(b":".join(fields))
    return b"\n".join(lines)
