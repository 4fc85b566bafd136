"""Check the chain that a server presents."""

import socket
import ssl
import threading
from contextlib import contextmanager, suppress
from dataclasses import replace
from types import SimpleNamespace

from requorum.hosts.procedures.certificates.fixture import Authority
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from tests.unit.cluster_pki import ISSUING, ROOT, make_leaf
from tests.unit.hosts.procedures.certificates.orders import ADDRESS, member, order_for, with_file


@contextmanager
def serving(path):
    """Present the chain in a file to every connection, and yield the address."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(path)

    def serve():
        with suppress(OSError):
            while True:
                connection, _ = server.accept()
                with connection, suppress(OSError), context.wrap_socket(connection, server_side=True) as secured:
                    secured.recv(1)

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield f"127.0.0.1:{server.getsockname()[1]}"
        finally:
            server.shutdown(socket.SHUT_RDWR)
            thread.join()


def check_presented_chain(presents_chain, tmp_path, monkeypatch, shell):
    leaf = make_leaf(ISSUING, [ADDRESS])
    path = tmp_path / "server.pem"
    path.write_text(leaf.key_pem + leaf.pem + ISSUING.pem * presents_chain)
    host = with_file(member(leaf, trusted=(ISSUING, ROOT)), "cert-file", path=str(path))
    order = replace(order_for(host), kinds=("server",))
    run = SimpleNamespace(orders=lambda: [order], remotes={host.name: shell}, survey={host.name: host}, model=None)
    monkeypatch.setattr("requorum.hosts.procedures.certificates.fixture.configured_kinds", lambda _: ["server"])
    with serving(path) as address:
        monkeypatch.setattr("requorum.hosts.procedures.certificates.fixture.tls_addresses", lambda *_: [address])
        faults = Authority(run).check_served(EtcdMember(run, host.name))
        assert faults == Authority(run).check_trusted(EtcdMember(run, host.name))
    assert ["trusts only the root" in fault for fault in faults] == ([] if presents_chain else [True])
