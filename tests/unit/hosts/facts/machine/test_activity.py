"""The probes run against a fake etcd, which is a real process with a loopback port."""

import fcntl
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from requorum.hosts.facts.machine import activity
from requorum.hosts.facts.machine.activity import State
from requorum.hosts.facts.network import peers
from requorum.hosts.facts.network.peers import Outcome
from requorum.hosts.launchers.facts.process import Process
from tests.unit.builders import conf

pytestmark = pytest.mark.always

PROCESS = Process(1, 0, ("etcd",), {})
LISTEN = "import socket\ns = socket.create_server(('127.0.0.1', 0))\nprint(s.getsockname()[1], flush=True)\n"
ANSWER = "while True:\n c = s.accept()[0]\n c.recv(4096) and c.send(b'HTTP/1.0 200 OK\\r\\n\\r\\n')\n c.close()"
LOAD = "import time\nwhile True: open('/dev/zero', 'rb').read(1 << 20); time.sleep(0.1)"
KEEP_OPEN = """
import signal, ssl
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain('{pem}')
s.accept()[0].close()  # the probe of the port
c = context.wrap_socket(s.accept()[0], server_side=True)
c.recv(4096) and c.send(b'{response}\\r\\n')
signal.pause()
"""


@contextmanager
def fake_etcd(behaviour: str) -> Iterator[tuple[subprocess.Popen[str], str]]:
    with subprocess.Popen([sys.executable, "-c", LISTEN + behaviour], stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            yield process, f"http://127.0.0.1:{int(process.stdout.readline())}"
        finally:
            process.kill()


def output_of(script: str) -> str:
    return subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=False, timeout=60).stdout


@pytest.mark.parametrize(("behaviour", "state"), [(ANSWER, State.WAITING), (ANSWER, State.HUNG), (LOAD, State.BUSY)])
def test_process_is_observed(behaviour: str, state: State, tmp_path: Path) -> None:
    with fake_etcd(behaviour) as (process, url):
        if state is State.HUNG:
            process.send_signal(signal.SIGSTOP)
        settings = conf(0, ETCD_INITIAL_ADVERTISE_PEER_URLS=url)
        command = activity.command(settings, process.pid, has_status=False, is_thorough=False)
        said = output_of(f"etcd_data_dir={tmp_path}\n{command}")
    assert activity.parse(said.replace("young=yes\n", ""), PROCESS).state is state


@pytest.mark.parametrize("is_listening", [True, False], ids=["another port", "no port"])
def test_refused_connection_is_told_from_a_process_without_ports(is_listening: bool, tmp_path: Path) -> None:
    behaviour = ANSWER if is_listening else f"s.close()\n{LOAD}"
    with fake_etcd(behaviour) as (process, _), socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        settings = conf(0, ETCD_INITIAL_ADVERTISE_PEER_URLS=f"http://127.0.0.1:{closed.getsockname()[1]}")
        command = activity.command(settings, process.pid, has_status=False, is_thorough=False)
        said = output_of(f"etcd_data_dir={tmp_path}\n{command}")
    assert activity.parse(said, PROCESS).is_listening is is_listening


@pytest.mark.parametrize(
    ("head", "sample", "count", "state"),
    [
        ("answer=SILENT", "5 0 0 1{} 9", 7, State.HUNG),
        ("answer=SILENT", "5 0 0 1{} 9", 6, State.WAITING),
        ("answer=SILENT\nyoung=yes", "5 0 0 1{} 9", 7, State.BUSY),
        ("answer=SILENT", "5 {} 0 1 9 44", 7, State.BUSY),
        ("answer=SILENT", "5 0 0 1{} 9 44", 7, State.STUCK_IN_IO),
        ("answer=UNREACHABLE timed out", "5 0 0 1{} 9", 7, State.WAITING),
        ("answer=ANSWERED", "5 0 0 1 9{}", 2, State.BUSY),
    ],
    ids=["deadlock", "cut off", "starting", "slow disk", "dead disk", "firewall", "snapshot"],
)
def test_samples_are_judged(head: str, sample: str, count: int, state: State) -> None:
    output = "\n".join((head, *(f"sample={sample.format(n)}" for n in range(count))))
    assert activity.parse(output, PROCESS).state is state


def test_each_outcome_of_a_request() -> None:
    settings = conf(0, ETCD_PEER_TRUSTED_CA_FILE="", ETCD_PEER_CERT_FILE="", ETCD_PEER_KEY_FILE="")
    with fake_etcd(ANSWER) as (_, url), fake_etcd(LOAD) as (_, silent), fake_etcd("") as (ended, closed):
        ended.wait()
        expected = {
            url: Outcome.ANSWERED,
            url.replace("127.0.0.1", "localhost"): Outcome.ANSWERED,
            url.replace("http", "https"): Outcome.REJECTED,
            silent: Outcome.SILENT,
            closed: Outcome.REFUSED,
        }
        targets = [("b", one) for one in expected]
        links = peers.parse(output_of(peers.command(settings, 0, targets)), "a", targets)
    assert {link.url: link.outcome for link in links} == expected


@pytest.mark.parametrize(("response", "limit", "outcome"), [("HTTP/1.0 200 OK", 600, "ANSWERED"), ("", 1, "SILENT")])
def test_request_over_tls_ends_at_the_status_line(response: str, limit: int, outcome: str, tmp_path: Path) -> None:
    """etcd does not close the connection after its response."""
    pem = tmp_path / "server.pem"
    output_of(f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=peer -keyout {pem} -out {pem}")
    with fake_etcd(KEEP_OPEN.format(pem=pem, response=response)) as (_, url):
        said = output_of(f"pid=0{peers.ASK}limit={limit} ask {url.replace('http', 'https')}")
    assert said.strip() == outcome


@pytest.mark.parametrize("holder", ["etcd", "another process", "nobody"])
def test_only_a_lock_that_another_process_holds_now_locks_etcd_out(
    holder: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(activity, "_SAMPLES", 2)
    path = tmp_path / "member/snap/db"
    path.parent.mkdir(parents=True)
    operation = fcntl.LOCK_EX if holder == "etcd" else fcntl.LOCK_UN
    opens = f"import fcntl, signal\nf = open('{path}')\nfcntl.flock(f, {operation})\nprint(flush=True)\nsignal.pause()"
    with path.open("w") as database, fake_etcd(opens) as (process, url):
        assert process.stdout
        process.stdout.readline()
        if holder == "another process":
            fcntl.flock(database, fcntl.LOCK_EX)
        settings = conf(0, ETCD_INITIAL_ADVERTISE_PEER_URLS=url)
        command = activity.command(settings, process.pid, has_status=False, is_thorough=False)
        observed = activity.parse(output_of(f"etcd_data_dir={tmp_path}\n{command}"), PROCESS)
    assert (observed.state is State.LOCKED_OUT) is (holder == "another process")
    assert observed.lock_holder.startswith(f"{os.getpid()} (") is (holder == "another process")
