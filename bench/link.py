"""A link that makes the control node seem distant. It consists of TCP relays on loopback."""

import argparse
import queue
import re
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

_CHUNK_BYTES = 32 << 10


@dataclass(frozen=True, slots=True)
class Distance:
    round_trip: float = 0
    """In seconds."""
    megabits: float = 0
    """The limit per second in each direction, for all connections together; 0 if there is none."""

    def __str__(self) -> str:
        if not self.megabits:
            return f"{self.round_trip * 1000:g} ms" if self.round_trip else "no delay"
        return f"{self.round_trip * 1000:g} ms, {self.megabits:g} Mbit/s"


def parse_distance(text: str) -> Distance:
    """Parse the value of `--link`, for argparse."""
    match = re.fullmatch(r"(\d+)ms(?:,(\d+)Mbit)?", text)
    if not match:
        raise argparse.ArgumentTypeError(f"{text}: must be a round trip and a bandwidth, such as 80ms,50Mbit")
    return Distance(int(match[1]) / 1000, int(match[2] or 0))


def add_link_option(parser: argparse.ArgumentParser) -> None:
    text = "the control node's round trip and bandwidth, such as 80ms,50Mbit (default: a direct connection)"
    parser.add_argument("--link", type=parse_distance, metavar="LINK", help=text)


@dataclass(frozen=True, slots=True)
class Traffic:
    round_trips: int = 0
    """The longest chain in which each request was sent after the response to the one before had arrived."""
    sent: int = 0
    received: int = 0

    def __str__(self) -> str:
        return f"{self.round_trips} round trips, {self.sent / 1e6:.1f} MB sent, {self.received / 1e6:.1f} MB received"


class _Direction:
    """The queue that all connections share in one direction."""

    def __init__(self, distance: Distance) -> None:
        self._distance = distance
        self._free_at = 0.0
        self._lock = threading.Lock()

    def enqueue(self, size: int) -> float:
        """Return when these bytes arrive. Block while the queue is longer than a round trip, as TCP would."""
        distance = self._distance
        with self._lock:
            self._free_at = max(self._free_at, time.monotonic())
            if distance.megabits:
                self._free_at += size * 8 / (distance.megabits * 1e6)
            sent_at = self._free_at
        _sleep_until(sent_at - distance.round_trip)
        return sent_at + distance.round_trip / 2


class Link:
    """Forwards connections to servers, and counts their traffic."""

    def __init__(self, distance: Distance) -> None:
        self._distance = distance
        self._outward = _Direction(distance)
        self._inward = _Direction(distance)
        self._listeners: list[socket.socket] = []
        self._lock = threading.Lock()
        self._history = [(0.0, Traffic())]

    def relay(self, address: str, port: int) -> int:
        """Return a port on 127.0.0.1 that leads to a server."""
        listener = socket.create_server(("127.0.0.1", 0))
        self._listeners.append(listener)
        _start(lambda: self._accept(listener, (address, port)))
        return int(listener.getsockname()[1])

    def close(self) -> None:
        """Accept no more connections."""
        for listener in self._listeners:
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def traffic(self, since: float, until: float) -> Traffic:
        """Return the traffic between two Unix times."""
        before = self._total_at(since)
        after = self._total_at(until)
        round_trips = after.round_trips - before.round_trips
        return Traffic(round_trips, after.sent - before.sent, after.received - before.received)

    def _total_at(self, moment: float) -> Traffic:
        return next(total for at, total in reversed(self._history) if at <= moment)

    def _count(self, round_trips: int, sent: int, received: int) -> None:
        with self._lock:
            total = self._history[-1][1]
            total = Traffic(max(total.round_trips, round_trips), total.sent + sent, total.received + received)
            self._history.append((time.time(), total))

    def _accept(self, listener: socket.socket, server: tuple[str, int]) -> None:
        with suppress(OSError):
            while True:
                client, _ = listener.accept()
                threading.Thread(target=self._serve, args=(client, server), daemon=True).start()

    def _serve(self, client: socket.socket, address: tuple[str, int]) -> None:
        # Each packet carries its position in a chain of round trips. The TCP handshake is the first.
        answered = self._history[-1][1].round_trips + 1
        time.sleep(self._distance.round_trip)
        self._count(answered, 0, 0)

        def deliver_request(position: int, size: int) -> None:
            nonlocal answered
            answered = position
            self._count(0, size, 0)

        def deliver_response(position: int, size: int) -> None:
            self._count(position, 0, size)

        def next_position() -> int:
            return self._history[-1][1].round_trips + 1

        with client, suppress(OSError), socket.create_connection(address) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            back = _start(lambda: _forward(server, client, self._inward, lambda: answered, deliver_response))
            _forward(client, server, self._outward, next_position, deliver_request)
            back.join()


def _forward(
    source: socket.socket,
    target: socket.socket,
    direction: _Direction,
    read_position: Callable[[], int],
    deliver: Callable[[int, int], None],
) -> None:
    in_flight = queue.SimpleQueue[tuple[float, int, bytes] | None]()

    def receive() -> None:
        with suppress(OSError):
            while data := source.recv(_CHUNK_BYTES):
                position = read_position()
                in_flight.put((direction.enqueue(len(data)), position, data))
        in_flight.put(None)

    _start(receive)
    with suppress(OSError):
        for arrival, position, data in iter(in_flight.get, None):
            _sleep_until(arrival)
            deliver(position, len(data))
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def _start(work: Callable[[], None]) -> threading.Thread:
    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    return thread


def _sleep_until(moment: float) -> None:
    time.sleep(max(0.0, moment - time.monotonic()))
