"""Another application's etcd, with a member on each etcd host. It has its own unit, user, ports and data directory."""

import shlex
import shutil
from contextlib import closing
from pathlib import Path

from lab import wait
from lab.client import Client
from lab.hosts import LabHosts
from lab.parallel import in_parallel
from lab.settings import flags, text
from lab.spec import Host

UNIT = "queue.service"
DATA_DIR = "/var/lib/etcd-queue"
CLIENT_PORT = 2479
PEER_PORT = 2480

_OWN_PROGRAM = "/usr/local/lib/queue/etcd"


def install(lab: LabHosts) -> None:
    """Start the cluster, and write a key to it."""
    in_parallel(lambda host: _start_member(lab, host), lab.hosts)
    with closing(connect(lab.hosts[0])) as client:
        wait.until_passes(lambda: client.put(b"/jobs/1", b"waiting"), "the other etcd accepts a write", 60)


def connect(host: Host, timeout: float = 5) -> Client:
    """Return a client of the member on this host."""
    return Client(host.address, None, timeout, port=CLIENT_PORT)


def _start_member(lab: LabHosts, host: Host) -> None:
    settings = {
        "name": f"queue-{host.index}",
        "data-dir": DATA_DIR,
        "listen-client-urls": f"http://0.0.0.0:{CLIENT_PORT}",
        "listen-peer-urls": f"http://0.0.0.0:{PEER_PORT}",
        "advertise-client-urls": f"http://{host.name}:{CLIENT_PORT}",
        "initial-advertise-peer-urls": f"http://{host.name}:{PEER_PORT}",
        "initial-cluster": ",".join(f"queue-{peer.index}=http://{peer.name}:{PEER_PORT}" for peer in lab.hosts),
    }
    unit = [
        "[Unit]",
        "After=network.target",
        "[Service]",
        "User=nobody",
        f"ExecStart={shlex.join([_provide_program(lab, host), *flags(settings)])}",
        "Restart=always",
        "RestartSec=2",
        "StartLimitInterval=0",
        "[Install]",
        "WantedBy=multi-user.target",
    ]
    lab.run(host, f"install -d -m 700 -o nobody {DATA_DIR} && cat > /etc/systemd/system/{UNIT}", stdin=text(unit))
    lab.run(host, f"systemctl enable {UNIT} && systemctl start {UNIT}")


def _provide_program(lab: LabHosts, host: Host) -> str:
    """Return the path of the host's packaged etcd. If it has none, give the other application a copy."""
    if lab.path_on(host, "/usr/bin/etcd").exists():
        return "/usr/bin/etcd"
    lab.run(host, f"install -D /dev/null {_OWN_PROGRAM}")
    shutil.copyfile(Path(lab.record.root) / "usr/bin/etcd", lab.path_on(host, _OWN_PROGRAM))
    return _OWN_PROGRAM
