"""A network that holds dials to loopback addresses."""

import errno
import socket
import threading

NO_ROUTE = OSError(errno.EHOSTUNREACH, "No route to host")


class FakeNetwork:
    """Holds every dial until `release`."""

    def __init__(self) -> None:
        self._connect = socket.create_connection
        self._released = threading.Event()
        self._error: OSError | None = None
        self.passes: set[str] = set()
        """The addresses to which a new dial is not held."""

    def release(self, error: OSError | None = None) -> None:
        self._error = error
        self._released.set()

    def connect(self, address: tuple[str, int], timeout: float) -> socket.socket:
        assert address[0].startswith("127.")
        if address[0] not in self.passes:
            assert self._released.wait(60), "the caller has waited for the dial"
            if self._error:
                raise self._error
        return self._connect(address, 30)
