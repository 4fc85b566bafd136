"""Tell a passing failure of the API server, or of the way to it, from a lasting one, and wait for it to pass."""

import random
import re
import time
from http import HTTPStatus

from requorum.statefulset.access.proxy import Response

PATIENCE_SECONDS = 60
FIRST_CONTACT_SECONDS = 5
"""The patience with a server that has not answered yet, or for which the time has already run out once."""
_FIRST_PAUSE = 0.1
_LONGEST_PAUSE = 3.0

_NODE_FAILURE = re.compile(
    "dial tcp|dialing backend|while dialing|no route to host|i/o timeout|No agent available"
    r"|:10250\b.*(TLS handshake timeout|\bEOF\b|connection reset|connection lost|deadline exceeded)"
)
_TURNED_AWAY = re.compile(
    "too ?many ?requests|service ?(temporarily )?unavailable|unable to handle the request|no healthy upstream"
    "|connection refused|was refused|TLS handshake timeout|apiserver is shutting down"
    "|unable to upgrade connection: (empty server response|<|$)",
    re.IGNORECASE,
)
_INTERRUPTED = re.compile(
    r"connection reset|broken pipe|\bEOF\b|GOAWAY|connection lost|closed (idle|network) connection|stream error"
    "|bad gateway|gateway time-?out|upstream connect error|i/o timeout|etcdserver: |failed calling webhook",
    re.IGNORECASE,
)
_FROM_BEYOND_THE_SERVER = re.compile("command terminated with exit code|dialing backend|while dialing|:10250")
_BUSY = (
    HTTPStatus.TOO_MANY_REQUESTS,
    HTTPStatus.BAD_GATEWAY,
    HTTPStatus.SERVICE_UNAVAILABLE,
    HTTPStatus.GATEWAY_TIMEOUT,
)


def is_node_failure(response: Response) -> bool:
    """Return whether a request for a log has failed behind the API server, rather than on the way to it."""
    if response.is_timeout:
        return True
    return bool(response.failure and _NODE_FAILURE.search(response.message))


def is_transient(method: str, path: str, response: Response) -> bool:
    """Return whether the same request may succeed in a moment."""
    if response.is_success or ("/log?" in path and is_node_failure(response)):
        return False
    if response.status == HTTPStatus.CONFLICT:  # Pods that are created together compete for a ResourceQuota's status.
        return method == "POST" and response.reason != "AlreadyExists"
    if response.status in _BUSY or response.retry_after or response.is_cut_off:
        return True
    if response.status == HTTPStatus.INTERNAL_SERVER_ERROR:  # `kubectl proxy` also reports its own errors like this.
        return bool(_TURNED_AWAY.search(response.message) or _INTERRUPTED.search(response.message))
    return False


def is_transient_exec(stderr: str, *, is_repeatable: bool) -> bool:
    """Return whether a failed `kubectl exec` should be repeated. After an interruption, its command may have run."""
    if _FROM_BEYOND_THE_SERVER.search(stderr):
        return False
    if _INTERRUPTED.search(stderr):
        return is_repeatable
    return bool(_TURNED_AWAY.search(stderr))


class Backoff:
    """The pauses between the attempts of one request."""

    def __init__(self, seconds: float) -> None:
        self._deadline = time.monotonic() + seconds
        self._pause = _FIRST_PAUSE

    def pause(self, at_least: float = 0) -> bool:
        """Wait before the next attempt. Return False if there is no time for one."""
        seconds = max(at_least, self._pause * random.uniform(0.5, 1))
        if time.monotonic() + seconds > self._deadline:
            return False
        time.sleep(seconds)
        self._pause = min(_LONGEST_PAUSE, 2 * self._pause)
        return True
