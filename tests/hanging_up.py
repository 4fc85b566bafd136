"""A server that closes every connection at once, as sshd does under MaxStartups, hosts.deny or penalties."""

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def hanging_up() -> Iterator[tuple[int, list[object]]]:
    """Yield the server's port and a list of the addresses that have connected."""
    clients: list[object] = []

    def serve() -> None:
        while True:
            try:
                sock, address = server.accept()
            except OSError:
                return
            sock.close()
            clients.append(address)

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield server.getsockname()[1], clients
        finally:
            server.shutdown(socket.SHUT_RDWR)
            thread.join()
