"""The commands of a testinfra host are reads, unless an executor takes them."""

from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import ChangeEnded, ChangeIntended
from requorum.hosts.changes.model import HostModel
from requorum.remote import CommandEnded, DeadlineError, LocalRunner, Remote, Result
from requorum.remote.testinfra import TestinfraHost, commands_go_to
from requorum.run.executor import ChangeStoppedError, Executor


@pytest.fixture(params=["remote", "local"])
def runner(request: pytest.FixtureRequest, reported: list[CommandEnded]) -> Remote | LocalRunner:
    return request.getfixturevalue("remote") if request.param == "remote" else LocalRunner("here", reported.append)


@pytest.fixture
def journal(tmp_path: Path) -> Journal:
    (tmp_path / "run").mkdir()
    return Journal(tmp_path / "run" / "journal.jsonl")


def executor_for(runner: Remote | LocalRunner, journal: Journal, model: HostModel | None = None) -> Executor:
    return Executor({runner.name: runner}, journal, "step", model=model, alive=lambda: True)


def changes(journal: Journal) -> list[tuple[str, str]]:
    records = [entry.record for entry in journal.entries() if isinstance(entry.record, (ChangeIntended, ChangeEnded))]
    return [(getattr(record, "result", "intended"), record.shown) for record in records]


def test_a_command_in_an_action_is_a_change(
    runner: Remote | LocalRunner, journal: Journal, reported: list[CommandEnded]
) -> None:
    host, executor = TestinfraHost(runner), executor_for(runner, journal)
    with commands_go_to(executor.run_command):
        assert host.check_output("echo --token=%s", "hunter2") == "--token=hunter2"
        assert host.run("exit 3").rc == 3
        assert host.file("/etc").is_directory
    assert host.run("true").succeeded
    assert changes(journal) == [
        ("intended", "echo --token=[redacted]"),
        ("done", "echo --token=[redacted]"),
        ("intended", "exit 3"),
        ("failed", "exit 3"),
        ("intended", "test -d /etc"),
        ("done", "test -d /etc"),
    ]
    assert [command.change for command in reported] == [True, True, True, False]
    assert executor.began


def test_a_plan_lists_the_command_and_does_not_run_it(
    runner: Remote | LocalRunner, journal: Journal, reported: list[CommandEnded]
) -> None:
    with commands_go_to(executor_for(runner, journal, HostModel({})).run_command):
        result = TestinfraHost(runner).run("echo no; exit 1")
    assert (result.rc, result.stdout, reported) == (0, "", [])
    assert changes(journal) == [("planned", "echo no; exit 1")]


def test_choosing_a_module_is_a_read_even_in_a_plan(remote: Remote, journal: Journal) -> None:
    host = TestinfraHost(remote)
    with commands_go_to(executor_for(remote, journal, HostModel({})).run_command):
        assert host.package.__name__ == "DebianPackage"
        assert host.system_info.arch
    assert not journal.path.exists()


def test_a_change_that_times_out_stops_the_step(runner: Remote | LocalRunner, journal: Journal) -> None:
    with (
        commands_go_to(executor_for(runner, journal).run_command),
        pytest.raises(ChangeStoppedError, match="timed out"),
    ):
        TestinfraHost(runner).run("sleep 20", timeout=0.3)
    assert len(changes(journal)) == 2


def test_a_closed_executor_runs_nothing(journal: Journal, reported: list[CommandEnded]) -> None:
    executor = executor_for(LocalRunner("here", reported.append), journal)
    executor.close()
    with pytest.raises(RuntimeError, match="outside"):
        executor.run_command("here", "true", 5)
    assert reported == []


def test_a_read_has_a_timeout(remote: Remote) -> None:
    with pytest.raises(DeadlineError, match="within 0.3 s"):
        TestinfraHost(remote).run("sleep 20", timeout=0.3)


@pytest.mark.parametrize(
    "read",
    [
        lambda host: host.file(Path("/etc")).exists,
        lambda host: host.exists("bash"),
        lambda host: host.user("root").exists,
        lambda host: host.mount_point("/").exists,
        lambda host: host.service("no-such-service").exists,
    ],
)
def test_a_read_takes_one_round_trip(
    remote: Remote, reported: list[CommandEnded], read: Callable[[TestinfraHost], object]
) -> None:
    read(TestinfraHost(remote))
    assert len(reported) == 1


def test_the_content_of_a_file_is_not_journaled(runner: Remote | LocalRunner, reported: list[CommandEnded]) -> None:
    assert "root:" in TestinfraHost(runner).file("/etc/passwd").content_string
    assert "root:" not in reported[0].stdout


def test_an_unreadable_file_fails_in_plain_words(runner: Remote | LocalRunner) -> None:
    with pytest.raises(AssertionError, match="^`cat -- /no/such` exited with code 1: cat: /no/such: No such file"):
        _ = TestinfraHost(runner).file("/no/such").content


@pytest.mark.parametrize(
    ("read", "reply", "expected"),
    [
        ("is_running", (0, "active\n", ""), True),
        ("is_running", (3, "activating\n", ""), False),
        ("is_running", (1, "", "Failed to connect to bus"), None),
        ("is_enabled", (0, "enabled\n", ""), True),
        ("is_enabled", (1, "masked\n", ""), False),
        ("is_enabled", (1, "", "Failed to get unit file state for a.service: No such file or directory"), False),
        ("is_enabled", (1, "", "Failed to connect to bus: No such file or directory"), None),
    ],
)
def test_a_service_has_no_state_unless_systemd_reports_one(
    remote: Remote, read: str, reply: tuple[int, str, str], expected: bool | None
) -> None:
    service = TestinfraHost(remote).service("a.service")
    fails = pytest.raises(AssertionError, match="connect to bus") if expected is None else nullcontext()
    with commands_go_to(lambda _, command, __: Result(command, *reply, 0)), fails:  # a fake systemctl
        assert getattr(service, read) is expected
