"""Commands run whatever the MaxSessions of a real sshd is."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from requorum.hosts.diagnosis.unreachable import unreachable_host_problem
from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory import EtcdHost
from requorum.remote import Remote
from requorum.remote.channel import SessionLimitError
from requorum.remote.errors import NoSessionError
from requorum.remote.session_pool import COMMANDS, CONNECTIONS
from requorum.run.unknown import UnreachableHost
from tests.unit.remote.loopback_sshd import NAME, Sshd, Start, becomes_true

Connect = Callable[[EtcdHost], Remote]
HOLDER = "echo $$; exec cat"


def count_in_log(server: Sshd, text: str) -> int:
    return (server.directory / "log").read_text().count(text)


def run_at_once(remote: Remote, scripts: list[str]) -> list[int]:
    with ThreadPoolExecutor(len(scripts)) as threads:
        return [result.exit for result in threads.map(remote.run, scripts)]


@pytest.mark.parametrize(("sessions", "most_logins"), [(1, CONNECTIONS), (2, CONNECTIONS), (10, 1)])
def test_commands_that_wait_for_each_other_run_once_beside_a_holder(
    start_sshd: Start, connect_to: Connect, tmp_path: Path, sessions: int, most_logins: int
) -> None:
    server = start_sshd(config=f"MaxSessions {sessions}")
    remote = connect_to(server.host())
    holder = Path("/proc", remote.hold(HOLDER))
    arrivals = tmp_path / "arrivals"
    meet = f"echo >> {arrivals}; until [ $(wc -l < {arrivals}) -ge {COMMANDS} ]; do sleep 0.05; done"
    assert run_at_once(remote, [meet] * 20) == [0] * 20
    assert arrivals.read_text() == "\n" * 20
    assert count_in_log(server, "Accepted publickey") <= most_logins
    assert holder.exists()
    remote.close()
    assert becomes_true(lambda: not holder.exists())


def test_commands_take_turns_if_no_further_login_is_possible(start_sshd: Start, connect_to: Connect) -> None:
    server = start_sshd(config="MaxSessions 2\nLogLevel VERBOSE")
    remote = connect_to(server.host())
    remote.hold(HOLDER)
    (server.directory / "authorized_keys").write_text("")
    assert run_at_once(remote, ["sleep 0.6"] * 4) == [0] * 4
    assert count_in_log(server, "Failed publickey") == 1


def test_a_refusal_right_after_a_command_does_not_end_the_turns(
    start_sshd: Start, connect_to: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    """sshd counts a session for a moment after it was closed."""
    server = start_sshd(config="MaxSessions 2")
    remote = connect_to(server.host())
    remote.hold(HOLDER)
    (server.directory / "authorized_keys").write_text("")
    connection = remote._connected().first
    refusals = [SessionLimitError(), SessionLimitError()]
    open_session = type(connection).open_session

    def refuse_at_first(self, seconds):
        if refusals:
            raise refusals.pop()
        return open_session(self, seconds)

    monkeypatch.setattr(type(connection), "open_session", refuse_at_first)
    assert remote.run("true").exit == 0


def test_no_command_waits_for_the_holder(start_sshd: Start) -> None:
    server = start_sshd(config="MaxSessions 1")
    with closing(Remote(server.host(), connect_seconds=2)) as remote:
        remote.hold(HOLDER)
        (server.directory / "authorized_keys").write_text("")
        with pytest.raises(NoSessionError, match="a further login failed"):
            remote.run("true")


def test_a_host_that_gives_no_session_counts_as_up(start_sshd: Start) -> None:
    with closing(Remote(start_sshd(config="MaxSessions 0").host(), connect_seconds=2)) as remote:
        facts = Surveyor({NAME: remote}, "/backup").read_or_unreachable(NAME)
    assert isinstance(facts, UnreachableHost)
    assert facts.alive
    problem = unreachable_host_problem(facts, (), {NAME: facts})
    assert "MaxSessions" in problem.remedy
    assert "lost" not in problem.remedy
    assert not problem.decisions
