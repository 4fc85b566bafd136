"""The benchmarks' link counts what crosses it."""

import argparse
import socket
import time
from contextlib import closing

import pytest

from bench.link import Distance, Link, Traffic, parse_distance


def test_round_trips_and_bytes_are_counted():
    with closing(Link(Distance(0.01, 100))) as link, socket.create_server(("127.0.0.1", 0)) as listener:
        began = time.time()
        with socket.create_connection(("127.0.0.1", link.relay(*listener.getsockname()))) as client:
            server, _ = listener.accept()
            with server:
                for _ in range(3):
                    client.sendall(b"?")
                    assert server.recv(1) == b"?"
                    server.sendall(b"yes")
                    assert client.recv(3) == b"yes"
        assert link.traffic(began, time.time()) == Traffic(round_trips=4, sent=3, received=9)


def test_a_link_is_given_with_its_units():
    assert parse_distance("80ms,50Mbit") == Distance(0.08, 50)
    with pytest.raises(argparse.ArgumentTypeError):
        parse_distance("80")
