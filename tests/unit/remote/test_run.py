"""Running one command: complete output, a deadline enforced on the host, and no retry of a change."""

import hashlib
import os
import pickle
import re
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path

import paramiko
import pytest

from requorum.inventory import EtcdHost
from requorum.remote import (
    CommandEnded,
    ConnectionLostError,
    DeadlineError,
    Remote,
    RemoteError,
    SudoRefusedError,
    UnreachableError,
    harmless,
)
from requorum.remote import script as wire
from requorum.remote.connection import open_session
from requorum.remote.errors import LoginShellError
from tests.unit.remote.fake_commands import DROP_CONNECTION, FAKE_SUDO, SUDO_ALLOWS
from tests.unit.remote.loopback_sshd import NAME, Sshd, Start, becomes_true

Connect = Callable[[EtcdHost], Remote]


UNIQUE_SLEEP = f"47{os.getpid()}.25"  # a sleep duration that is unique to this test process


def running(marker: str) -> list[int]:
    """Return the IDs of the processes that have `marker` as an argument."""
    found = []
    for directory in Path("/proc").iterdir():
        if directory.name.isdigit():
            try:
                arguments = (directory / "cmdline").read_bytes().split(b"\0")
            except OSError:
                continue
            if marker.encode() in arguments:
                found.append(int(directory.name))
    return found


def test_result_and_journal_event(remote: Remote, reported: list[CommandEnded]) -> None:
    result = remote.run(harmless("echo out; echo err >&2; exit 7"))
    assert (result.exit, result.stdout, result.stderr, result.truncated) == (7, "out\n", "err\n", False)
    assert [(e.host, e.command, e.exit, e.stdout, e.stderr, e.change) for e in reported] == [
        (NAME, "echo out; echo err >&2; exit 7", 7, "out\n", "err\n", False)
    ]


def test_client_data_is_reported_only_by_size_and_digest(remote: Remote, reported: list[CommandEnded]) -> None:
    result = remote.run("echo value; echo err >&2", clients_data=True)
    assert (result.stdout, result.stderr) == ("value\n", "err\n")
    digest = hashlib.sha256(b"value\n").hexdigest()
    assert [(e.stdout, e.stderr) for e in reported] == [(f"[6 bytes, SHA-256 {digest}]", "err\n")]


@pytest.mark.parametrize(
    "script", ['echo "it\'s $((1+1)) \\\\ `echo x` !"', "cat <<'X'\na 'b' \"c\"\nX", "[[ a == a ]] && echo bash", "if"]
)
def test_scripts_arrive_as_they_are(remote: Remote, script: str) -> None:
    expected = {"if": ""}.get(script)
    if expected is None:
        expected = subprocess.run(["bash", "-c", script], capture_output=True, text=True).stdout
    result = remote.run(script)
    assert result.stdout == expected
    assert (result.exit != 0) == (script == "if")  # a syntax error is the script's own failure


def test_environment(remote: Remote) -> None:
    result = remote.run("echo $LC_ALL; echo $PATH; tty; cat")
    assert result.stdout.startswith("C\n")
    assert ":/usr/local/bin:" in result.stdout
    assert "not a tty" in result.stdout


@pytest.mark.parametrize("script", ["umask", f"#{'.' * wire.ARGUMENT_BYTES}\numask"], ids=["short", "long"])
def test_a_strict_umask_is_reset(script: str) -> None:
    """The etcd user must be able to traverse /var/lib/requorum. A script that creates secrets sets its own umask."""
    line, data = wire.wrap(script, mark="mark", seconds=5, sudo=False, stdin=None, locked=False)
    output = subprocess.run(["sh", "-c", line], input=data, capture_output=True, check=True, umask=0o077)
    assert output.stdout.split() == [b"mark", b"0022"]


@pytest.mark.parametrize("script", ["env", f"#{'.' * wire.ARGUMENT_BYTES}\nenv"], ids=["short", "long"])
def test_etcdctl_and_proxy_variables_are_unset(script: str) -> None:
    """etcdctl 3.4 and 3.5 fail if ETCDCTL_WRITE_OUT and its flag are both set, and 3.5 uses HTTPS_PROXY."""
    exported = {
        "ETCDCTL_WRITE_OUT": "table",
        "ETCDCTL_COMMAND_TIMEOUT": "9s",
        "https_proxy": "http://p",
        "HTTPS_PROXY": "p",
    }
    line, data = wire.wrap(script, mark="mark", seconds=5, sudo=False, stdin=None, locked=False)
    output = subprocess.run(
        ["sh", "-c", line], input=data, capture_output=True, check=True, env={**os.environ, **exported}
    )
    names = {line.partition(b"=")[0].decode() for line in output.stdout.splitlines()}
    assert "PATH" in names
    assert not names & set(exported)


def test_output_that_is_not_utf8(remote: Remote) -> None:
    result = remote.run(r"printf 'caf\351 \000 \303\251'")
    assert result.stdout == "caf\\xe9 \0 é"
    assert result.stdout_bytes == b"caf\xe9 \0 \xc3\xa9"


def test_large_output_on_both_streams(remote: Remote) -> None:
    result = remote.run("head -c 3000000 /dev/zero >&2; head -c 5000000 /dev/zero; echo end >&2", seconds=60)
    assert (len(result.stdout_bytes), len(result.stderr_bytes), result.exit) == (5_000_000, 3_000_004, 0)


def test_output_above_the_cap_is_cut_and_says_so(remote: Remote, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("requorum.remote.client.OUTPUT_BYTES", 1000)
    result = remote.run("head -c 5000 /dev/zero")
    assert (len(result.stdout_bytes), result.truncated, result.exit) == (1000, True, 0)


def test_reported_output_is_capped(
    remote: Remote, reported: list[CommandEnded], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("requorum.remote.client.SHOWN_BYTES", 10)
    assert len(remote.run(harmless("seq 1000")).stdout) > 1000
    assert reported[0].stdout == "1\n2\n3\n[… 3883 characters omitted …]\n1000\n"


def test_stdin(remote: Remote) -> None:
    data = bytes(range(256)) * 20_000
    result = remote.run("sha256sum; echo done", stdin=data, seconds=60)
    assert result.stdout == f"{hashlib.sha256(data).hexdigest()}  -\ndone\n"
    assert remote.run("cat", stdin=b"").stdout == ""
    assert remote.run("head -c 1", stdin=data).stdout_bytes == b"\0"  # a script may leave the rest


def test_long_script_leaves_stdin_to_its_commands(remote: Remote) -> None:
    script = "x=" + "y" * 200_000 + "\necho ${#x}\ncat\n"
    assert remote.run(script, stdin=b"rest").stdout == "200000\nrest"
    assert remote.run(script).stdout == "200000\n"


def test_banner_and_profile_output_is_discarded(start_sshd: Start, connect_to: Connect, tmp_path: Path) -> None:
    banner = tmp_path / "banner"
    banner.write_text("Authorized use only!\n" * 20)
    server = start_sshd(config=f"Banner {banner}", force="echo noise; printf 'no newline' >&2")
    remote = connect_to(server.host())
    result = remote.run("echo out; echo err >&2")
    assert (result.stdout, result.stderr) == ("out\n", "err\n")
    assert remote.batch({"a": "echo out"})["a"].stdout == "out\n"


def test_profile_output_is_not_recorded_with_a_held_command(
    start_sshd: Start, connect_to: Connect, reported: list[CommandEnded]
) -> None:
    server = start_sshd(force="echo noise >&2; sleep 0.1")  # The noise arrives before the script's first line.
    assert connect_to(server.host()).hold("echo held; exec cat") == "held"
    assert reported[-1].stderr == ""


def test_deadline_stops_the_command_and_its_children_on_the_host(remote: Remote, reported: list[CommandEnded]) -> None:
    began = time.monotonic()
    with pytest.raises(DeadlineError, match="within 1 s") as caught:
        remote.run(
            harmless(f"echo before; bash -c 'trap \"\" TERM; sleep {UNIQUE_SLEEP}' & sleep {UNIQUE_SLEEP}"), seconds=1
        )
    assert time.monotonic() - began < 10
    assert caught.value.host == NAME
    assert becomes_true(lambda: not running(UNIQUE_SLEEP))
    assert [(e.exit, e.stdout) for e in reported] == [(124, "before\n")]


def test_command_that_ignores_sigterm_is_killed(remote: Remote) -> None:
    with pytest.raises(DeadlineError):
        remote.run(f"trap '' TERM; while :; do sleep {UNIQUE_SLEEP}; done", seconds=0.5)
    assert becomes_true(lambda: not running(UNIQUE_SLEEP))


def test_exit_code_124_of_the_script_is_its_own(remote: Remote) -> None:
    assert remote.run("exit 124").exit == 124
    assert remote.run("kill -9 $$").exit == 137


def test_read_whose_connection_drops_is_repeated_once(remote: Remote, tmp_path: Path) -> None:
    log = tmp_path / "log"
    script = f"echo x >> {log}; echo half; if [ $(wc -l < {log}) = 1 ]; then {DROP_CONNECTION} sleep 5; fi; echo whole"
    assert remote.run(script).stdout == "half\nwhole\n"
    assert log.read_text() == "x\nx\n"


def test_read_that_always_drops_ends(remote: Remote, tmp_path: Path, reported: list[CommandEnded]) -> None:
    with pytest.raises(ConnectionLostError, match="may or may not have run"):
        remote.run(harmless(f"echo x >> {tmp_path / 'log'}; echo half; {DROP_CONNECTION} sleep 5"))
    assert (tmp_path / "log").read_text() == "x\nx\n"
    assert [event.exit for event in reported] == [None]
    assert "half" in reported[0].stdout


def test_change_whose_connection_drops_is_never_repeated(
    remote: Remote, tmp_path: Path, reported: list[CommandEnded]
) -> None:
    log = tmp_path / "log"
    with pytest.raises(ConnectionLostError, match="may or may not have run"):
        remote.run(f"echo x >> {log}; {DROP_CONNECTION} sleep 0.5; echo y >> {log}", change=True)
    assert becomes_true(lambda: log.read_text() == "x\ny\n")  # it kept running, so the outcome really was unknown
    assert [(event.exit, event.change) for event in reported] == [(None, True)]
    assert remote.run("echo again", change=True).stdout == "again\n"


LONG_SCRIPT = "#: count the keys\n" + "true\n" * 500


@pytest.mark.parametrize(("is_change", "name"), [(False, 'the script "count the keys"'), (True, "the change")])
def test_an_error_names_a_script_and_does_not_quote_it(remote: Remote, is_change: bool, name: str) -> None:
    with pytest.raises(ConnectionLostError) as lost:
        remote.run(f"{LONG_SCRIPT}{DROP_CONNECTION} sleep 1", change=is_change)
    assert lost.value.expected == f"the result of {name}"
    with pytest.raises(DeadlineError) as late:
        remote.run(f"{LONG_SCRIPT}sleep 5", seconds=0.3, change=is_change)
    assert late.value.expected == f"{name} to end within 0.3 s"


def test_the_script_is_cut_from_the_refusal_of_sudo(start_sshd: Start, connect_to: Connect) -> None:
    refusal = """echo "Sorry, user ops is not allowed to execute '$*' as root on etcd-0." >&2; exit 1"""
    remote = connect_to(start_sshd(force=FAKE_SUDO.format(body=refusal)).host(sudo=True))
    with pytest.raises(SudoRefusedError) as caught:
        remote.run(LONG_SCRIPT)
    assert re.fullmatch(
        r"Sorry, user ops is not allowed to execute '\S+ \.\.\.' as root on etcd-0\.", caught.value.found
    )


def test_connection_that_dropped_while_idle_is_opened_again_also_for_a_change(remote: Remote, tmp_path: Path) -> None:
    with pytest.raises(ConnectionLostError):
        remote.run(DROP_CONNECTION + "sleep 1", change=True)
    assert remote.run(f"echo x >> {tmp_path / 'log'}", change=True).exit == 0
    assert (tmp_path / "log").read_text() == "x\n"


def test_connection_that_drops_before_a_change_is_sent(
    remote: Remote, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The session was open, but the host never received the command, so its outcome is not unknown."""
    sessions: list[paramiko.Channel] = []

    def open_and_drop(transport: paramiko.Transport, seconds: float) -> paramiko.Channel:
        sessions.append(open_session(transport, seconds))
        if len(sessions) <= drops:
            transport.close()
            assert becomes_true(lambda: sessions[-1].closed)
        return sessions[-1]

    monkeypatch.setattr("requorum.remote.connection.open_session", open_and_drop)
    drops = 1
    assert remote.run(f"echo x >> {tmp_path / 'log'}", change=True).exit == 0
    assert (tmp_path / "log").read_text() == "x\n"
    drops = 4
    with pytest.raises(UnreachableError, match="The command was not sent"):
        remote.run(f"echo y >> {tmp_path / 'log'}", change=True)
    assert (tmp_path / "log").read_text() == "x\n"


def test_host_that_is_gone_when_the_read_is_repeated(start_sshd: Start, connect_to: Connect) -> None:
    server = start_sshd()
    remote = connect_to(server.host())
    remote.connect()
    with pytest.raises(UnreachableError, match="refuses"):
        remote.run(f"kill {server.process.pid}; {DROP_CONNECTION} sleep 5")


def test_a_frozen_host_times_out(start_sshd: Start, connect_to: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    """sshd is stopped, not killed: the connection stays open and nothing responds, as after a power loss."""
    monkeypatch.setattr("requorum.remote.client.GRACE_SECONDS", 0)
    monkeypatch.setattr(wire, "KILL_SECONDS", 1)
    remote = connect_to(start_sshd().host())
    freeze = DROP_CONNECTION.replace(
        "kill -9 $pid", "echo $pid; (sleep 4; kill -CONT $pid) >/dev/null 2>&1 & kill -STOP $pid"
    )
    with pytest.raises(ConnectionLostError, match="no response in 2 s"):
        remote.run(freeze, seconds=1)


def test_two_changes_never_run_at_once(
    sshd: Sshd, connect_to: Connect, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(wire, "LOCK", str(tmp_path / "lock"))
    first, second = connect_to(sshd.host()), connect_to(sshd.host())
    log = tmp_path / "log"
    script = f"echo begin >> {log}; sleep 0.3; echo end >> {log}"
    threads = [
        threading.Thread(target=remote.run, args=(script,), kwargs={"change": True}) for remote in (first, second)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert log.read_text() == "begin\nend\n" * 2


def test_change_that_waits_too_long_for_another(
    sshd: Sshd, connect_to: Connect, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    lock = tmp_path / "lock"
    monkeypatch.setattr(wire, "LOCK", str(lock))
    monkeypatch.setattr(wire, "LOCK_SECONDS", 1)
    holder, other = connect_to(sshd.host()), connect_to(sshd.host())
    thread = threading.Thread(target=holder.run, args=(f"touch {tmp_path / 'held'}; sleep 3",), kwargs={"change": True})
    thread.start()
    assert becomes_true((tmp_path / "held").exists)
    with pytest.raises(RemoteError, match="another change still running") as caught:
        other.run(f"touch {tmp_path / 'no'}", change=True)
    assert str(lock) in caught.value.advice
    assert not (tmp_path / "no").exists()
    assert other.run("echo read").stdout == "read\n"  # a read does not wait
    thread.join()


def test_sudo_runs_the_whole_command(start_sshd: Start, connect_to: Connect) -> None:
    remote = connect_to(start_sshd(force=FAKE_SUDO.format(body=SUDO_ALLOWS)).host(sudo=True))
    assert remote.run("cat; echo $RQ_SUDO", stdin=b"in ").stdout == "in yes\n"
    assert remote.run("echo $RQ_SUDO", change=True).stdout == "yes\n"
    assert remote.batch({"a": "echo $RQ_SUDO"})["a"].stdout == "yes\n"


@pytest.mark.parametrize(
    ("output", "advice"),
    [
        ("sudo: a password is required", "NOPASSWD"),
        ("sudo: sorry, you must have a tty to run sudo", "!requiretty"),
        ("Sorry, user etcd is not allowed to execute '/bin/bash' as root on etcd-0.", "NOPASSWD"),
        ("bash: line 1: sudo: command not found", "Install sudo"),
        ("sh: 1: sudo: not found", "Install sudo"),
    ],
)
def test_sudo_that_refuses(start_sshd: Start, connect_to: Connect, output: str, advice: str, tmp_path: Path) -> None:
    remote = connect_to(start_sshd(force=FAKE_SUDO.format(body=f'echo "{output}" >&2; exit 1')).host(sudo=True))
    with pytest.raises(SudoRefusedError, match=advice) as caught:
        remote.run(f"touch {tmp_path / 'no'}")
    assert caught.value.found == output
    assert not (tmp_path / "no").exists()
    with pytest.raises(SudoRefusedError):
        remote.batch({"a": "true"})


def test_a_nologin_shell_is_reported(start_sshd: Start, connect_to: Connect) -> None:
    remote = connect_to(start_sshd(force="echo This account is currently not available.; exit 1").host())
    with pytest.raises(RemoteError, match="This account is currently not available") as caught:
        remote.run("true")
    assert type(caught.value) is LoginShellError


def test_undeclared_output_is_not_reported(remote: Remote, reported: list[CommandEnded]) -> None:
    remote.run("echo one")
    remote.batch({"a": "echo two", "b": harmless("echo three")})
    assert [event.stdout for event in reported] == ["[4 characters not recorded]"] * 2 + ["three\n"]


def test_secrets_are_not_reported(remote: Remote, reported: list[CommandEnded]) -> None:
    remote.run(harmless("echo --user root:hunter2; echo ETCD_INITIAL_CLUSTER_TOKEN=etcd-cluster-1"))
    assert "hunter2" not in reported[0].command + reported[0].stdout
    assert "etcd-cluster-1" in reported[0].stdout


def test_more_commands_than_sessions(remote: Remote) -> None:
    results: list[int] = []
    threads = [threading.Thread(target=lambda: results.append(remote.run("sleep 0.2").exit)) for _ in range(20)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert results == [0] * 20


def test_an_interrupt_is_reported_as_an_unknown_outcome(remote: Remote, reported: list[CommandEnded]) -> None:
    remote.connect()
    timer = threading.Timer(0.7, signal.raise_signal, (signal.SIGINT,))
    timer.start()
    with pytest.raises(KeyboardInterrupt):
        remote.run("echo before; sleep 2")
    assert [(event.exit, event.stderr) for event in reported] == [(None, "KeyboardInterrupt")]


def test_errors_survive_pickling() -> None:
    error = SudoRefusedError("h", expected="e", found="f", advice="a")
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy)) == (SudoRefusedError, "h: expected e; found f. Next: a")


@pytest.mark.parametrize("shell", ["fish", "tcsh"])
def test_commands_run_under_a_login_shell_that_is_not_posix(start_sshd: Start, connect_to: Connect, shell: str) -> None:
    """Like fish, the fake rejects one expansion, and quotes the command."""
    fake = f'SHELL=/bin/{shell}; [[ $SSH_ORIGINAL_COMMAND != *rq_posix+* ]] || {{ echo "$SSH_ORIGINAL_COMMAND" >&2; exit 1; }}'
    remote = connect_to(start_sshd(force=fake).host())
    result = remote.run(f"#{'.' * 80_000}\necho 'a\\\\b!'; cat; exit 3", stdin=b"input")
    assert (result.stdout, result.exit) == ("a\\\\b!\ninput", 3)
    assert remote.hold("echo held; cat") == "held"


def test_a_command_is_redacted_while_it_runs(remote: Remote, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def redact(command: str) -> str:
        (tmp_path / "redacted").touch()
        return command

    monkeypatch.setattr("requorum.remote.client.recorded_command", redact)
    assert remote.run(f"until [ -e {tmp_path}/redacted ]; do sleep 0.01; done", seconds=10).exit == 0
