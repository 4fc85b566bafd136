"""Who is told to elect, and what is sent. The peer port here is a stand-in; a real one is in the rehearsals."""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from builders import CLUSTER, conf, data, machine, name, node, peer, stopped
from local_shell import LocalShell, stand_in

from requorum import operations
from requorum.changes import PeerPort, StartAlone, StartEtcd
from requorum.facts import protobuf
from requorum.facts.host import HostFacts
from requorum.facts.wal_changes import ConfChange

HOST = name(0)
OWN = 0xC4931E87715F94DA
Posted = list[tuple[str, dict[str, str], bytes]]


@contextmanager
def peer_port(*lists: list[int]) -> Iterator[tuple[int, Posted]]:
    """A port that lists these members, one list after the other and the last one for ever; and what is posted to it."""
    left, posted = list(lists), Posted()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            ids = left.pop(0) if len(left) > 1 else left[0]
            self.send_response(200)
            self.end_headers()
            listed = [{"id": one, "peerURLs": ["http://a:2380"]} for one in ids]
            self.wfile.write(json.dumps(listed, separators=(",", ":")).encode() + b"\n")

        def do_POST(self) -> None:
            posted.append((self.path, dict(self.headers), self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server.server_port, posted
        server.shutdown()


def start(folder: Path, port: int, *, looks: int) -> str:
    """What the start says, of a unit that is active once it was looked at so often, or its job was joined."""
    systemctl = f"""cd {folder}
case $1 in
  show) echo >> looks
    [ -e joined ] || [ $(wc -l < looks) -gt {looks} ] && echo ActiveState=active || echo ActiveState=activating;;
  start) [ $2 = --no-block ] || touch joined;;
esac"""
    change = StartAlone(HOST, port=PeerPort(f"http://127.0.0.1:{port}", 0xAB, OWN, "3.4.0"))
    said = LocalShell(stand_in(folder / "bin", "systemctl", systemctl)).run(change.script(), seconds=20)
    assert said.exit == 0, said
    return said.stdout


def test_it_is_told_once_it_lists_itself_alone(tmp_path: Path) -> None:
    with peer_port([OWN, 7], [OWN]) as (port, posted):
        assert "MsgTimeoutNow was sent: HTTP/1.0 204" in start(tmp_path, port, looks=99)
    [(path, headers, body)] = posted
    assert (path, headers["X-Etcd-Cluster-ID"], headers["X-Server-Version"]) == ("/raft", "ab", "3.4.0")
    assert body == b"\x08\x0e\x10" + protobuf.as_varint(OWN) + b"\x18" + protobuf.as_varint(OWN)


@pytest.mark.parametrize("listed", [[], [OWN, 7], [7, OWN], [7], [OWN * 10]])
def test_nobody_else_is_told(tmp_path: Path, listed: list[int]) -> None:
    with peer_port(listed) as (port, posted):
        assert "was not sent" in start(tmp_path, port, looks=3)
    assert posted == []


def test_a_port_that_never_answers_does_not_hold_the_start_up(tmp_path: Path) -> None:
    """As etcd's does while it loads its data."""
    with socket.create_server(("127.0.0.1", 0)) as deaf:
        assert "by its peer port: no answer" in start(tmp_path, deaf.getsockname()[1], looks=99)


def test_the_survivor_is_told_by_the_ids_of_its_log_and_with_its_own_certificate() -> None:
    found = replace(stopped(0), conf=conf(0, ETCD_PEER_CERT_FILE="/p.crt", ETCD_PEER_KEY_FILE="/p.key"))
    port = PeerPort(peer(0), CLUSTER, node(0), "3.4.0", "/p.crt", "/p.key")
    assert operations.etcd.take_force_away(found, 5, alone=found)[-1] == StartAlone(HOST, 65, port=port)


@pytest.mark.parametrize(
    "found",
    [
        replace(stopped(0), machine=machine(0, etcd_version="3.2.22")),
        replace(stopped(0), machine=machine(0, etcd_version="3.6.0")),
        replace(stopped(0), data=None),
        stopped(0, data(0, changes=(ConfChange(30, "remove", node(3), "", (), term=2, forced=True),))),
        replace(stopped(0), conf=conf(0, ETCD_INITIAL_ADVERTISE_PEER_URLS="unix://localhost:238001")),
    ],
    ids=["3.2", "3.6", "no data", "forced before", "a socket"],
)
def test_any_other_is_just_started(found: HostFacts) -> None:
    assert operations.etcd.take_force_away(found, alone=found)[-1] == StartEtcd(HOST)
