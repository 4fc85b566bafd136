"""A pytest plugin (`-p saboteur`) that interrupts its own run at a named point. Tests use it through `interruptions.py`.

Up to that point, the run is an operator's: hosts work concurrently, changes share commands, and backups are fetched in the
background. This file is also copied to lab hosts, so it imports nothing from the tests.

REQUORUM_SABOTAGE is a JSON object. `step`, `change` and `host` name the point, as `interruptions.At` describes. `meet` is a
directory for the files below. `how` is one of:

- before, after: kill the run before or after the change.
- cut: close the connection while the change is running, before its result is read.
- signal: send the signal with the number `signal` while the change is running. `to` is `group` or `controller`.
- pause: send no further command until the file `go` exists.

The plugin reports its progress by creating files:

- reached: the run is at the point.
- begun: the first command of the change is running on the host.
- ended: the change has ended, with or without success.
- kinds: the class of each change that the run has come to, one on each line.
"""

import json
import os
import re
import signal
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from requorum.plugin.state import current_run
from requorum.remote import client
from requorum.remote.channel import Marked, SessionLostError
from requorum.remote.client import Remote
from requorum.run import executor
from requorum.run.change import Change
from requorum.run.executor import Executor

BACKGROUND_FETCH = "background_fetch"
"""The name that stands in for a step, for the commands of the background fetch."""
PAUSE_SECONDS = 600

_HELD = "saboteur: the command is held"
_HOLD = f"while echo '{_HELD}'; do sleep 0.05; done; exit 1\n"
"""Shell code that holds a command until its connection is closed, which makes `echo` fail."""

_thread = threading.local()


class Saboteur:
    """Recognizes the point, and interrupts the run there once."""

    def __init__(self, wanted: dict[str, str]) -> None:
        unknown = wanted.keys() - {"step", "change", "host", "how", "meet", "signal", "to"}
        if unknown:
            raise pytest.UsageError(f"REQUORUM_SABOTAGE has unknown keys: {sorted(unknown)}")
        self._wanted = wanted
        self._how = wanted["how"]
        self._folder = Path(wanted["meet"]) if "meet" in wanted else None
        self._first_arrival = threading.Lock()
        self._may_send = threading.Event()
        self._may_send.set()
        self._run: Any = None

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_sessionstart(self, session: pytest.Session) -> Iterator[None]:
        self._run = current_run(session.config)  # The read-only steps already run within this hook.
        return (yield)

    def send_changes(self, send: Callable[..., Iterator[bool]], step: str, changes: Sequence[Change]) -> Iterator[bool]:
        """Apply the changes of one command with `send`, and interrupt that if one of them is the point."""
        self._record_kinds(changes)
        position = self._find_point(step, changes)
        if position is None or not self._claim():
            return send(*changes)
        return self._interrupt_changes(send, list(changes), position)

    def send_command(self, remote: Remote, send: Callable[[], Any]) -> Any:
        """Send one command, and interrupt it if the point names no change and this is the first command of its step."""
        self._may_send.wait()
        if self._wanted.get("change") or not self._is_wanted(self._step_of(remote), remote.name) or not self._claim():
            return send()
        with self._interrupting():
            return send()

    def _find_point(self, step: str, changes: Sequence[Change]) -> int | None:
        pattern = self._wanted.get("change")
        if not pattern:
            return None
        for position, change in enumerate(changes):
            if self._is_wanted(step, change.host) and re.match(pattern, f"{type(change).__name__} {change.describe()}"):
                return position
        return None

    def _step_of(self, remote: Remote) -> str:
        """Return the ID of the step that waits for a command. Other work in the background has its own connections."""
        if threading.current_thread().name == "requorum-fetch":
            return BACKGROUND_FETCH
        if self._run is None or remote is not self._run.remotes.get(remote.name):
            return ""
        return str(self._run.step_on(remote.name))

    def _is_wanted(self, step_id: str, host: str) -> bool:
        step, _, step_host = step_id.removeprefix("test_").removesuffix("]").partition("[")
        if self._wanted.get("step") and step != self._wanted["step"].removeprefix("test_"):
            return False
        if not self._wanted.get("host"):
            return True
        return any(self._wanted["host"] in (name, name.partition(".")[0]) for name in (host, step_host))

    def _claim(self) -> bool:
        """Return whether the caller is the first to reach the point, among all threads and workers."""
        if not self._first_arrival.acquire(blocking=False):
            return False
        if self._folder is not None:
            try:
                (self._folder / "claimed").touch(exist_ok=False)
            except FileExistsError:
                return False
        return True

    def _interrupt_changes(
        self, send: Callable[..., Iterator[bool]], changes: list[Any], position: int
    ) -> Iterator[bool]:
        """Interrupt a command at the change in this position, so that the host gets exactly that far."""
        awaited_text = ""
        if self._how == "after":
            with self._interrupting():
                list(send(*changes[: position + 1]))
        elif position > 0 and self._how == "cut":
            changes[position] = _Held(changes[position])
            awaited_text = _HELD
        elif position > 0 and self._how in ("before", "pause"):
            yield from send(*changes[:position])
            changes = changes[position:]
        results = send(*changes)
        with self._interrupting(awaited_text):
            first_result = next(results)  # This sends the whole command.
        yield first_result
        yield from results

    @contextmanager
    def _interrupting(self, awaited_text: str = "") -> Iterator[None]:
        """Interrupt before, during or after the block, which sends the commands of the point."""
        if self._how == "pause":
            self._pause()
        else:
            self._report("reached")
        if self._how == "before":
            _kill()
        _thread.trigger = _Trigger(awaited_text, self._interrupt_command)
        try:
            yield
        finally:
            _thread.trigger = None
            self._report("ended")
        if self._how == "after":
            _kill()

    def _interrupt_command(self, session: Any) -> None:
        self._report("begun")
        if self._how == "cut":
            session.channel.get_transport().close()
            # The result of a short command may have arrived already. It is discarded.
            raise SessionLostError("the connection was cut before the result was read")
        if self._how == "signal":
            send_signal = os.killpg if self._wanted["to"] == "group" else os.kill
            send_signal(os.getpgid(0), int(self._wanted["signal"]))  # The controller leads the process group.

    def _pause(self) -> None:
        assert self._folder is not None
        self._may_send.clear()
        self._report("reached")
        deadline = time.monotonic() + PAUSE_SECONDS
        try:
            while not (self._folder / "go").exists():
                if time.monotonic() > deadline:
                    raise TimeoutError(f"the test did not create {self._folder}/go")
                time.sleep(0.005)
        finally:
            self._may_send.set()

    def _record_kinds(self, changes: Sequence[Change]) -> None:
        if self._folder is not None:
            with suppress(FileNotFoundError), (self._folder / "kinds").open("a", encoding="utf-8") as file:
                file.writelines(f"{type(change).__name__}\n" for change in changes)

    def _report(self, name: str) -> None:
        if self._folder is not None:
            with suppress(FileNotFoundError):  # The test does not wait for the workers of a killed controller.
                (self._folder / name).touch()


class _Held:
    """A change of a shared command, before which the host waits until the connection is closed."""

    def __init__(self, change: Any) -> None:
        self._change = change

    def script(self) -> str:
        return _HOLD + str(self._change.script())

    def __getattr__(self, name: str) -> Any:
        return getattr(self._change, name)


class _Trigger:
    """Calls `act` with the session once, when a script is running on its host and has printed `text`."""

    def __init__(self, text: str, act: Callable[[Any], None]) -> None:
        self._text = text.encode()
        self._act = act
        self._output = b""
        self._has_fired = False

    def notice(self, session: Any, data: bytes, *, is_running: bool) -> None:
        if self._has_fired:
            return
        self._output += data
        if is_running and self._text in self._output:
            self._has_fired = True
            self._act(session)


class _WatchedOutput:
    """The standard output of a command, which a trigger reads too."""

    def __init__(self, sink: Marked, session: Any, trigger: _Trigger) -> None:
        self._sink = sink
        self._session = session
        self._trigger = trigger

    def write(self, data: bytes) -> None:
        self._sink.write(data)
        self._trigger.notice(self._session, data, is_running=self._sink.began)


def _kill() -> None:
    os.kill(os.getpid(), signal.SIGKILL)


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Put the saboteur between the executor and its changes, and between a `Remote` and its connection."""
    saboteur = Saboteur(json.loads(os.environ["REQUORUM_SABOTAGE"]))
    config.pluginmanager.register(saboteur)
    real_execute_changes = Executor._execute
    real_send = executor._send
    real_attempt = Remote._attempt
    real_execute_command = client.execute

    def execute_changes(self: Executor, *changes: Change) -> None:
        _thread.step = self._step
        real_execute_changes(self, *changes)

    def send(shell: Any, first: Change, later: Sequence[Change]) -> Iterator[bool]:
        def send_together(*changes: Change) -> Iterator[bool]:
            return real_send(shell, changes[0], changes[1:])

        return saboteur.send_changes(send_together, _thread.step, [first, *later])

    def attempt(self: Remote, *arguments: Any) -> Any:
        return saboteur.send_command(self, lambda: real_attempt(self, *arguments))

    def execute_command(session: Any, *arguments: Any, stdout: Any, **options: Any) -> int:
        trigger = getattr(_thread, "trigger", None)
        if trigger is not None and isinstance(stdout, Marked):
            stdout = _WatchedOutput(stdout, session, trigger)
        return real_execute_command(session, *arguments, stdout=stdout, **options)

    Executor._execute = execute_changes
    executor._send = send
    Remote._attempt = attempt
    client.execute = execute_command
