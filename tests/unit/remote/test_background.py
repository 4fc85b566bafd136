"""Work in the background, on a real sshd: it is journaled, never repeated, and ends with its run."""

import threading
from concurrent.futures import CancelledError
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.hosts.recovery.background import Background
from requorum.remote import ConnectionLostError, Remote, harmless
from tests.unit.remote.fake_commands import DROP_CONNECTION


def background_of(remote: Remote) -> tuple[Background, list]:
    records = []
    run = SimpleNamespace(step="the step", remotes={remote.name: remote}, journal=SimpleNamespace(add=records.append))
    return Background(run), records


def test_command_has_the_hosts_variables_and_is_journaled_under_the_step(remote: Remote) -> None:
    remote.variables = {"etcd_data_dir": "/data"}
    background, records = background_of(remote)
    result = background.start(remote.name, lambda own: own.run(harmless("echo $etcd_data_dir")))
    assert result.result(60).stdout == "/data\n"
    assert [(record.step, record.stdout) for record in records] == [("the step", "/data\n")]


def test_command_whose_connection_drops_is_not_repeated(remote: Remote, tmp_path: Path) -> None:
    background, _ = background_of(remote)
    result = background.start(remote.name, lambda own: own.run(f"echo x >> {tmp_path}/log; {DROP_CONNECTION} sleep 5"))
    with pytest.raises(ConnectionLostError):
        result.result(60)
    assert (tmp_path / "log").read_text() == "x\n"


def test_work_ends_with_its_current_command_once_the_run_has_ended(remote: Remote, tmp_path: Path) -> None:
    background, records = background_of(remote)
    has_ended = threading.Event()

    def work(own: Remote) -> None:
        assert has_ended.wait(60)
        own.run("true")
        own.run(f"touch {tmp_path}/later")

    result = background.start(remote.name, work)
    background.close()
    has_ended.set()
    with pytest.raises(CancelledError):
        result.result(60)
    assert (records, (tmp_path / "later").exists()) == ([], False)
