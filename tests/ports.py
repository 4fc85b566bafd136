"""Find ports on loopback that stay free until a server of the test listens on them."""

import atexit
import secrets
import socket

PORTS = range(10_000, 20_000)
"""They are below the range from which the kernel takes the ports of outgoing connections."""
RESERVED_AT_ONCE = 200

_reservations: list[socket.socket] = []


def free_port() -> int:
    """Return an unused TCP port. The UDP port of the same number is held, so that no other test chooses it too."""
    while True:
        address = ("127.0.0.1", secrets.choice(PORTS))
        reservation = socket.socket(type=socket.SOCK_DGRAM)
        try:
            reservation.bind(address)
            socket.create_server(address).close()
        except OSError:
            reservation.close()
            continue
        _reservations.append(reservation)
        if len(_reservations) > RESERVED_AT_ONCE:
            _reservations.pop(0).close()
        return address[1]


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]


@atexit.register
def _release_ports() -> None:
    for reservation in _reservations:
        reservation.close()
