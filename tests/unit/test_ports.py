"""The ports of the tests' servers cannot be taken before those servers listen."""

import socket

from tests import ports


def test_the_kernel_chooses_its_ports_from_another_range():
    with socket.create_server(("127.0.0.1", 0)) as server:
        assert server.getsockname()[1] > ports.PORTS[-1]


def test_a_port_is_not_chosen_twice(monkeypatch):
    taken = ports.free_port()
    choices = iter([taken, *ports.PORTS])
    monkeypatch.setattr(ports.secrets, "choice", lambda _: next(choices))
    assert ports.free_port() != taken
