"""Send requests to the API server through one `kubectl proxy`.

A recovery makes hundreds of requests, and starting kubectl for each would take most of its time. The proxy listens on a
Unix socket in a private directory, and ends with this process even if that is killed.
"""

import json
import select
import socket
import subprocess
import tempfile
import threading
from collections.abc import Sequence
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import IO, Any, NamedTuple, cast

from requorum.remote.result import as_text

_SUPERVISOR = 'directory=$1; shift; "$@" 2> "$directory/log" & exec >&-; read -r _; rm -rf "$directory"; kill 0'
_START_SECONDS = 30
_MAX_PARENT_LENGTH = 70
"""The path of a Unix socket is limited to about 100 bytes."""


class Response(NamedTuple):
    status: int
    """0 if there was no response. `text` then says why."""
    text: str
    retry_after: int = 0
    is_timeout: bool = False
    is_cut_off: bool = False
    is_repeat: bool = False
    """An earlier attempt of the request may have been carried out."""

    @property
    def is_success(self) -> bool:
        return 200 <= self.status < 300

    @property
    def failure(self) -> dict[str, Any]:
        """The API server's description of a failure; empty if the text is from something else, such as a proxy."""
        with suppress(ValueError, TypeError):
            if "message" in (status := dict(json.loads(self.text))):
                return status
        return {}

    @property
    def reason(self) -> str:
        return str(self.failure.get("reason", ""))

    @property
    def message(self) -> str:
        return str(self.failure.get("message") or self.text.strip() or f"HTTP status {self.status}")


class Proxy:
    """Starts on first use."""

    def __init__(self, kubectl: Sequence[str]) -> None:
        self._kubectl = kubectl
        self._starting = threading.Lock()
        self._supervisor: subprocess.Popen[bytes] | None = None
        self._directory = Path()

    def request(self, method: str, path: str, body: object, content_type: str, seconds: float) -> Response:
        content = None if body is None else json.dumps(body).encode()
        logged = len(self._read_log()) if self._supervisor else 0
        try:
            with closing(HTTPConnection("localhost")) as connection:
                connection.sock = socket.socket(socket.AF_UNIX)
                connection.sock.settimeout(seconds)
                connection.sock.connect(self._find_socket())
                connection.request(method, path, content, {"Content-Type": content_type, "User-Agent": "requorum"})
                response = connection.getresponse()
                delay = response.getheader("Retry-After", "")
                return Response(response.status, as_text(response.read()), int(delay) if delay.isdecimal() else 0)
        except TimeoutError:
            # A login plugin may be waiting for an answer to what it has printed.
            printed = self._read_log()[logged:]
            return Response(0, f"{printed}\nkubectl got no answer within {seconds:.0f} s", is_timeout=True)
        except (HTTPException, ConnectionResetError) as error:
            return Response(0, f"The answer was cut off: {error}", is_cut_off=True)
        except OSError as error:
            return Response(0, self._read_log() or str(error))

    def close(self) -> None:
        with self._starting:
            if self._supervisor:
                self._supervisor.communicate()  # It ends when its input does.
                self._supervisor = None

    def _find_socket(self) -> str:
        with self._starting:
            if self._supervisor is None:
                self._start()
        return str(self._directory / "socket")

    def _start(self) -> None:
        parent = tempfile.gettempdir()
        self._directory = Path(
            tempfile.mkdtemp(prefix="requorum-", dir=parent if len(parent) < _MAX_PARENT_LENGTH else "/tmp")
        )
        proxy = [*self._kubectl, "proxy", f"--unix-socket={self._directory}/socket", "--append-server-path"]
        self._supervisor = subprocess.Popen(
            ["/bin/sh", "-c", _SUPERVISOR, "requorum-proxy", str(self._directory), *proxy],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            start_new_session=True,  # After Ctrl-C, the run still has to remove its pods and its lock.
        )
        output = cast(IO[bytes], self._supervisor.stdout)
        select.select([output], [], [], _START_SECONDS)  # kubectl prints a line once it listens.

    def _read_log(self) -> str:
        with suppress(OSError):
            return as_text((self._directory / "log").read_bytes())
        return ""
