"""A TCP proxy on loopback that makes a server seem distant."""

from __future__ import annotations

import queue
import socket
import threading
import time
from contextlib import suppress


class DelayProxy:
    """Forwards connections to one server. Data arrives half a round trip late in each direction, at full bandwidth.

    The connection to the server is opened a round trip late, which stands for the TCP handshake.
    """

    def __init__(self, address: str, port: int, round_trip: float) -> None:
        self.round_trip = round_trip
        """In seconds."""
        self._server = (address, port)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        """Accept no more connections."""
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        time.sleep(self.round_trip)
        with client, suppress(OSError), socket.create_connection(self._server) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            back = threading.Thread(target=self._forward, args=(server, client), daemon=True)
            back.start()
            self._forward(client, server)
            back.join()

    def _forward(self, source: socket.socket, target: socket.socket) -> None:
        in_flight = queue.SimpleQueue[tuple[float, bytes]]()

        def receive() -> None:
            with suppress(OSError):
                while data := source.recv(1 << 16):
                    in_flight.put((time.monotonic() + self.round_trip / 2, data))
            in_flight.put((0.0, b""))

        threading.Thread(target=receive, daemon=True).start()
        with suppress(OSError):
            while (packet := in_flight.get())[1]:
                time.sleep(max(0.0, packet[0] - time.monotonic()))
                target.sendall(packet[1])
        with suppress(OSError):
            target.shutdown(socket.SHUT_WR)
