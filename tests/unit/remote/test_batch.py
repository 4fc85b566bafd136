"""A batch runs many reads in one round trip, each with its own result."""

import os
import subprocess
import time
from collections.abc import Collection
from pathlib import Path

import pytest

from requorum.remote import CommandEnded, Output, Remote, harmless
from requorum.remote import batch as wire


@pytest.mark.parametrize("together", [(), (3, 4, 20), range(25)])
def test_each_command_has_its_own_result(
    remote: Remote, reported: list[CommandEnded], together: Collection[int]
) -> None:
    commands = {f"fact {n}": f"echo out{n}; echo err{n} >&2; exit {n}" for n in range(25)}
    outputs = remote.batch(commands, together=[f"fact {n}" for n in together])
    assert list(outputs) == list(commands)
    for n in range(25):
        assert outputs[f"fact {n}"] == Output(n, f"out{n}\n", f"err{n}\n", False, f"out{n}\n".encode())
    assert [(event.command, event.exit) for event in reported] == [(c, n) for n, c in enumerate(commands.values())]
    assert remote.batch({}) == {}


@pytest.mark.parametrize("together", [(), ("large", "binary", "empty", "quotes", "stdin", "missing")])
def test_binary_and_large_outputs(remote: Remote, together: Collection[str]) -> None:
    outputs = remote.batch(
        {
            "large": "head -c 2000000 /dev/zero; head -c 1000000 /dev/zero >&2",
            "binary": r"printf '\000\377\n:requorum'",
            "empty": "",
            "quotes": "echo \"it's\" '$x' \\\\",
            "stdin": "cat",
            "killed": "kill -9 $$",
            "missing": "no-such-command",
        },
        seconds=30,
        together=together,
    )
    assert (len(outputs["large"].stdout_bytes), len(outputs["large"].stderr)) == (2_000_000, 1_000_000)
    assert outputs["binary"].stdout_bytes == b"\0\377\n:requorum"
    assert outputs["empty"] == Output(0, "", "")
    assert outputs["quotes"].stdout == "it's $x \\\n"
    assert outputs["stdin"] == Output(0, "", "")
    assert outputs["killed"].exit == 137
    assert outputs["missing"].exit == 127


def test_commands_run_concurrently(remote: Remote) -> None:
    remote.connect()
    began = time.monotonic()
    outputs = remote.batch({str(n): "sleep 1" for n in range(8)})
    assert {output.exit for output in outputs.values()} == {0}
    assert time.monotonic() - began < 4


def test_a_hanging_command_does_not_affect_the_others(remote: Remote) -> None:
    outputs = remote.batch(
        {"hangs": "echo half; sleep 60", "ignores TERM": "trap '' TERM; sleep 60", "fine": "echo fine"}, seconds=1
    )
    assert (outputs["hangs"].exit, outputs["hangs"].stdout) == (124, "half\n")
    assert outputs["ignores TERM"].exit == 137 or outputs["ignores TERM"].exit == 124
    assert outputs["fine"] == Output(0, "fine\n", "", False, b"fine\n")


def test_a_hanging_command_times_out_the_rest_of_its_sequence(remote: Remote) -> None:
    commands = {"apart": "echo apart", "fine": "echo fine; exit 3", "hangs": "echo half; sleep 60", "behind": "echo no"}
    outputs = remote.batch(commands, seconds=1, together=("fine", "hangs", "behind"))
    assert [(key, output.exit, output.stdout) for key, output in outputs.items()] == [
        ("apart", 0, "apart\n"), ("fine", 3, "fine\n"), ("hangs", 124, "half\n"), ("behind", 124, ""),
    ]  # fmt: skip


def test_an_unkillable_command_does_not_affect_the_others(remote: Remote) -> None:
    """Simulate a process stuck on a dead disk: it survives the deadline and keeps its output open."""
    outputs = remote.batch({"stuck": "setsid sleep 12 & wait", "fine": "echo fine"}, seconds=1)
    assert outputs["fine"].stdout == "fine\n"
    assert outputs["stuck"].exit == 124
    assert "could not be killed" in outputs["stuck"].stderr


def test_a_single_command_is_run_directly(remote: Remote, reported: list[CommandEnded]) -> None:
    assert remote.batch({"a": "echo out; echo err >&2; exit 3"}) == {"a": Output(3, "out\n", "err\n", False, b"out\n")}
    assert [(event.command, event.exit) for event in reported] == [("echo out; echo err >&2; exit 3", 3)]
    hangs = remote.batch({"a": "sleep 60"}, seconds=1)["a"]
    assert (hangs.exit, hangs.stderr) == (124, "it timed out, and the host killed it and its children")


def test_stream_above_the_cap(remote: Remote, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wire, "STREAM_BYTES", 100_000)
    output = remote.batch({"a": "head -c 500000 /dev/zero", "b": "true"})["a"]
    assert (len(output.stdout_bytes), output.truncated) == (100_000, True)


IN_PRIVATE_MOUNTS = """
for dir in $2; do mount -t tmpfs requorum "$dir" || exit 9; done
stat -c '%n %y' $2 && bash --norc -c "$1" > /dev/null && stat -c '%n %y' $2
"""
"""Runs in a mount namespace. Creating a file changes the directory's mtime, even if it is removed again."""


def test_nothing_is_written_on_the_host() -> None:
    """Use private mounts, because other processes write to the same directories."""
    script = wire.batch_script(["echo a", "head -c 1000000 /dev/zero"], mark="M", seconds=10)
    argv = [
        "unshare",
        "--mount",
        *([] if os.geteuid() == 0 else ["--map-root-user"]),
        "bash",
        "--norc",
        "-c",
        IN_PRIVATE_MOUNTS,
        "-",
    ]
    done = subprocess.run(
        [*argv, script, "/tmp /run/lock /dev/shm"], capture_output=True, text=True, timeout=30, check=False
    )
    assert done.returncode == 0, done.stderr
    lines = done.stdout.splitlines()
    assert len(lines) == 6, done.stdout
    assert lines[:3] == lines[3:]


def test_a_command_without_errors_starts_no_program_for_them(tmp_path: Path) -> None:
    counting = f'base64() {{ echo >> {tmp_path}/encoders; command base64 "$@"; }}\n'
    script = wire.batch_script(["echo a", "echo b", "echo c >&2"], mark="M", seconds=10)
    subprocess.run(["bash", "-c", counting + script], capture_output=True, check=True)
    assert len((tmp_path / "encoders").read_text().splitlines()) == 4


def test_long_batch(remote: Remote) -> None:
    commands = {str(n): f"# {'x' * 10_000}\necho {n}" for n in range(30)}
    assert [output.stdout for output in remote.batch(commands).values()] == [f"{n}\n" for n in range(30)]
    with pytest.raises(ValueError, match="a command in a batch"):
        remote.batch({"a": "x" * 100_000, "b": "true"})


def test_truncated_or_invalid_frames_count_as_missing() -> None:
    found = wire.split_batch(b"noise\nM:0:b3V0:3:ZXJy:\nM:1:b3V0:0:ZXJy\nM:x::::\n", ["a", "b"], mark="M", seconds=2)
    assert found["a"] == Output(3, "out", "err", False, b"out")
    assert (found["b"].exit, found["b"].stdout) == (124, "")


def test_the_unwrapped_command_is_reported(remote: Remote, reported: list[CommandEnded], tmp_path: Path) -> None:
    remote.batch({"a": harmless("echo a")})
    assert (reported[0].command, reported[0].stdout) == ("echo a", "a\n")
