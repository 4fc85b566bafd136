"""A real etcd on loopback is asked why it does not serve."""

import socket
import subprocess
import time
from contextlib import ExitStack

import pytest

from requorum.hosts.facts.machine import running
from requorum.hosts.facts.machine.running import RunningEtcd
from requorum.hosts.launchers.facts.process import Process
from tests.ports import free_ports
from tests.unit import builders

FILE_LIMIT = 200


class Member:
    def __init__(self, etcd, directory) -> None:
        self.path = etcd.path
        self.ports = free_ports(4)
        self.main, self.second, self.metrics, peer = (f"http://127.0.0.1:{port}" for port in self.ports)
        settings = {
            "ETCD_DATA_DIR": str(directory),
            "ETCD_ADVERTISE_CLIENT_URLS": self.main,
            "ETCD_LISTEN_CLIENT_URLS": f"{self.main},{self.second}",
            "ETCD_LISTEN_METRICS_URLS": self.metrics,
            "ETCD_LISTEN_PEER_URLS": peer,
        }
        environment = {"PATH": self.path, "HTTPS_PROXY": "http://ada:p@ss/word@127.0.0.1:9", "TOKEN": "word"}
        command = ["bash", "-c", f"ulimit -n {FILE_LIMIT} && exec etcd"]
        self.child = subprocess.Popen(command, env=environment | settings, stderr=subprocess.DEVNULL)
        self.conf = builders.conf(0, ETCD_ADVERTISE_CLIENT_URLS=self.main)
        self.process = Process(self.child.pid, 0, ("etcd",), settings)

    def ask_until(self, condition) -> RunningEtcd:
        command = running.command(self.conf, self.process, may_have_leader=True)
        deadline = time.monotonic() + 60
        while True:
            self.output = subprocess.check_output(
                ["bash", "-c", command], env={"PATH": self.path}, text=True, timeout=60
            )
            answer = running.parse(self.output, self.conf, self.process, None)
            if condition(answer):
                return answer
            assert time.monotonic() < deadline, self.output


@pytest.fixture(params=[0, -1], ids=["oldest", "newest"])
def member(request, etcds, tmp_path):
    member = Member(etcds[request.param], tmp_path / "data")
    yield member
    member.child.kill()
    member.child.wait()


def leak(connections: ExitStack, port: int) -> None:
    for _ in range(FILE_LIMIT - 140):
        connections.enter_context(socket.create_connection(("127.0.0.1", port)))


def test_a_connection_leak_hides_neither_the_quorum_nor_the_limit(member):
    assert not member.ask_until(lambda answer: member.main in answer.serving_urls).is_at_file_limit
    with ExitStack() as leaked:
        leak(leaked, member.ports[0])
        answer = member.ask_until(lambda answer: answer.failed_urls and answer.serving_urls)
        assert (answer.serving_urls, answer.committing_urls) == ((member.second,), ())
        assert not running.parse(member.output, member.conf, member.process, member_id=1).serving_urls
        leak(leaked, member.ports[1])
        answer = member.ask_until(lambda answer: answer.committing_urls)
    assert (answer.serving_urls, answer.committing_urls) == ((), (member.metrics,))
    assert [failed.url for failed in answer.failed_urls] == [member.main]
    assert (answer.file_limit, answer.is_at_file_limit, list(answer.clients)) == (FILE_LIMIT, True, ["127.0.0.1"])
    assert answer.environment == {"HTTPS_PROXY": "http://[redacted]@127.0.0.1:9"}
    assert "word" not in member.output
