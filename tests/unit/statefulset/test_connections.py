"""A pod's scripts share one `kubectl exec`, and still have their own input, output and errors."""

import signal
import time

import pytest

from requorum.remote import ConnectionLostError, RemoteError
from requorum.statefulset.access import connections
from requorum.statefulset.access import shell as shells

OWN_CONNECTION = "echo $PPID"


def test_scripts_share_a_connection(shell):
    assert shell.run(OWN_CONNECTION) == shell.run(OWN_CONNECTION)


def test_a_connection_is_not_used_after_a_long_pause(shell, monkeypatch):
    first = shell.run(OWN_CONNECTION)
    monkeypatch.setattr(connections, "IDLE_SECONDS", 0)
    assert shell.run(OWN_CONNECTION) != first


def test_arguments_arrive_unchanged(shell):
    arguments = ["", "two\nlines\n", 'it\'s "$HOME" `id` \\', " *", "é"]
    with shell.exchange("printf '%s|' \"$@\"", arguments) as exchange:
        assert exchange.read_rest().decode() == "|".join(arguments) + "|"


def test_unread_input_is_neither_run_nor_passed_on(shell, tmp_path):
    shell.run("true", stdin=f"x {shell.work_dir} '' 'touch {tmp_path}/ran'\n\nwithout an end".encode())
    assert shell.run('read -r line; echo "$line"', stdin=b"own\n") == ["own"]
    assert not (tmp_path / "ran").exists()


def test_each_script_has_its_own_errors(shell, records):
    shell.run("echo first >&2")
    with pytest.raises(RemoteError, match="second"):
        shell.run("echo second >&2; exit 3")
    shell.run("true")
    assert [record.stderr.strip() for record in records] == ["first", "second", ""]


def test_a_connection_that_was_lost_while_idle_is_replaced(shell, tmp_path):
    shell.run("true")
    connection = shell.kubectl.idle.take(shell.pod)
    connection.process.kill()
    connection.process.wait()
    shell.kubectl.idle.keep(shell.pod, connection)
    assert shell.run('echo ran >> "$1"; cat "$1"', str(tmp_path / "runs")) == ["ran"]


def test_an_idle_connection_that_does_not_answer_is_replaced_before_the_scripts_deadline(shell, monkeypatch):
    monkeypatch.setattr(shells, "_IDLE_HANDSHAKE_SECONDS", 0.1)
    shell.run("true")
    connection = shell.kubectl.idle.take(shell.pod)
    connection.process.send_signal(signal.SIGSTOP)
    shell.kubectl.idle.keep(shell.pod, connection)
    began = time.monotonic()
    assert shell.run("echo ran", seconds=60) == ["ran"]
    assert time.monotonic() - began < 60


def test_only_a_repeatable_command_is_repeated_after_a_cut(shell, tmp_path):
    cut_once = (
        f"[ -e {tmp_path}/cut ] || {{ : > {tmp_path}/cut; echo connection reset >&2; kill -9 $PPID; exit; }}; echo ran"
    )
    with pytest.raises(RemoteError, match="connection reset"):
        shell.attempt(cut_once, seconds=10)
    (tmp_path / "cut").unlink()
    assert shell.attempt(cut_once, seconds=10, is_repeatable=True).stdout == "ran\n"


def test_a_script_that_has_begun_is_not_repeated(shell, tmp_path):
    shell.run("true")
    with pytest.raises(ConnectionLostError):
        shell.run('echo ran >> "$1"; kill -9 $PPID', str(tmp_path / "runs"))
    assert (tmp_path / "runs").read_text() == "ran\n"


@pytest.mark.parametrize("ending", ["exit 3", "kill -9 $PPID"])
def test_an_error_names_a_script_and_does_not_quote_it(shell, ending):
    with pytest.raises(RemoteError) as caught:
        shell.read_output("#: count the keys\n" + "true\n" * 500 + ending)
    assert caught.value.expected == f'the script "count the keys" succeeds in the pod {shell.pod}'


@pytest.mark.parametrize("output", ["", "a", "a\n", "\n\na\n\n"])
def test_a_steps_command_has_no_input_and_its_exact_result(shell, output):
    result = shell.attempt(f"cat; printf '{output}'; echo why >&2; exit 2", seconds=10)
    assert (result.exit, result.stdout, result.stderr) == (2, output, "why\n")


def test_a_steps_command_without_an_end_is_an_error(shell):
    with pytest.raises(RemoteError, match="lost"):
        shell.attempt("kill -9 $PPID", seconds=10)
