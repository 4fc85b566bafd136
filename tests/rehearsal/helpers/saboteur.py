"""A pytest plugin (`-p saboteur`) that kills its own run or cuts a connection at an exact point, or lists all points.

A point is one command on a host: the step ID, `change` or `read`, and an ordinal. A step's changes and reads are counted
separately. The plugin runs in the run's own process, between Requorum and the connection, so it hits a point exactly. For
example, a change is journaled but not yet sent, or is applied but its result is not yet journaled. If a change reads a
database, the number of commands depends on the layout of its pages, so only the first of several such reads is a point.

REQUORUM_SABOTAGE is JSON: {"record": FILE} or {"point": POINT, "how": HOW, "meet": DIRECTORY}. Where hosts work
concurrently, ordinals vary. For a kill there, replace "point" with "change", a regular expression that is matched against
each change's class name, a space and its description. With "step", it is matched only in steps whose ID begins with that
text. HOW is one of:

- before, after: kill the run before or after the command.
- cut: close the connection once the host reports that the script is running, before the result is read.
- meet: wait until DIRECTORY/go exists. The test can act on the host meanwhile, or prepare to act during the script.

With "point", the hosts of a step run one after another, so that the point also determines the state of the other hosts. Add
"concurrent" to keep them concurrent, as in an operator's run.

The plugin reports its progress by creating files in DIRECTORY:

- reached: the run is at the point.
- begun: the script is running on the host.
- ended: its result has arrived.
- cut: the connection was cut. The content says whether the exit code had already arrived.
"""

import json
import os
import re
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from requorum.hosts.recovery.backups.fetch import BackgroundFetch
from requorum.hosts.recovery.run import Run
from requorum.plugin.state import current_run
from requorum.remote import client as sending
from requorum.remote.channel import Marked, SessionLostError
from requorum.remote.client import Remote
from requorum.run.change import Change
from requorum.run.executor import Executor

MEET_SECONDS = 120.0
RUNNING, FINISHED = "while the change ran", "right after the change, its result unread"
"""The possible contents of the file `cut`."""
_READS_PAGES = "set -e -o pipefail\ndd if="

_lock = threading.Lock()
_seen: Counter[str] = Counter()
_step = "survey"
_runs: list[Run] = []
_changing = threading.local()
_watched = threading.local()


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> Iterator[None]:
    _runs[:] = [current_run(session.config)]  # the read-only steps run before the confirmation, within this hook
    return (yield)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    global _step
    _step = item.name
    try:
        return (yield)
    finally:
        _step = "end"


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    wanted = json.loads(os.environ["REQUORUM_SABOTAGE"])
    if "point" in wanted and "concurrent" not in wanted and config.getoption("numprocesses", None) is None:
        config.option.numprocesses = 0
    apply_change, attempt, execute = Executor._execute, Remote._attempt, sending.execute

    def flagged(self: Executor, change: Change) -> None:
        with _flag_as_change(change):
            apply_change(self, change)

    def sabotaged(self: Remote, call: Any, *sinks: Any) -> Any:
        if _is_further_page_read(call):
            return attempt(self, call, *sinks)
        return _sabotaged(wanted, self, lambda: attempt(self, call, *sinks))

    def executed(session: Any, *arguments: Any, stdout: Marked, **options: Any) -> int:
        watch = getattr(_watched, "watch", None)
        channel = getattr(session, "channel", session)  # a release passes paramiko's channel itself
        sink = stdout if watch is None else _Watched(stdout, lambda: watch(channel))
        return execute(session, *arguments, stdout=sink, **options)

    BackgroundFetch.start = lambda self: None  # its commands would belong to no point; step 78 fetches instead
    # A fault can hit between two changes of one command. Only separate commands let a test choose that moment.
    Executor.apply_together = Executor.apply
    Executor._execute = flagged
    Remote._attempt = sabotaged
    sending.execute = executed


@contextmanager
def _flag_as_change(change: Change) -> Iterator[None]:
    _changing.now = f"{type(change).__name__} {change.describe()}"
    try:
        yield
    finally:
        _changing.now = ""


def _is_further_page_read(call: Any) -> bool:
    """Return whether this command and the one before it both read pages of a database, as part of a change."""
    was_reading = getattr(_changing, "reads_pages", False)
    _changing.reads_pages = bool(getattr(_changing, "now", "")) and getattr(call, "shown", "").startswith(_READS_PAGES)
    return was_reading and _changing.reads_pages


def _sabotaged(wanted: dict[str, str], remote: Remote, proceed: Callable[[], Any]) -> Any:
    change = getattr(_changing, "now", "")
    kind = "change" if change else "read"
    step = _step_of(remote)
    with _lock:
        _seen[f"{step} {kind}"] += 1
        point = f"{step} {kind} {_seen[f'{step} {kind}']}"
    if "record" in wanted:
        with open(wanted["record"], "a", encoding="utf-8") as stream:
            stream.write(f"{point} {remote.name} {change.partition(' ')[0]}".rstrip() + "\n")
    is_wanted_change = (
        "change" in wanted and re.match(wanted["change"], change) and step.startswith(wanted.get("step", ""))
    )
    if point != wanted.get("point") and not is_wanted_change:
        return proceed()
    return _at_the_point(wanted["how"], Path(wanted["meet"]) if "meet" in wanted else None, proceed)


def _step_of(remote: Remote) -> str:
    """Return the step of a command. pytest knows only the first host of a step whose hosts run concurrently."""
    return _runs[0].step_on(remote.name) or _step if _runs else _step


def _at_the_point(how: str, folder: Path | None, proceed: Callable[[], Any]) -> Any:
    _write_signal(folder, "reached")
    if how == "before":
        os.kill(os.getpid(), signal.SIGKILL)
    elif how == "meet":
        assert folder is not None
        _wait_for_go(folder)
    with _watching(_cut(folder) if how == "cut" else lambda channel: _write_signal(folder, "begun")):
        try:
            result = proceed()
        finally:
            _write_signal(folder, "ended")
    if how == "after":
        os.kill(os.getpid(), signal.SIGKILL)
    return result


def _write_signal(folder: Path | None, name: str, text: str = "") -> None:
    if folder is not None:
        (folder / name).write_text(text, encoding="utf-8")


@contextmanager
def _watching(watch: Callable[[Any], None]) -> Iterator[None]:
    """Call `watch` with the channel whenever a command of this thread starts running on its host."""
    _watched.watch = watch
    try:
        yield
    finally:
        _watched.watch = None


class _Watched:
    """An output sink that calls `begun` once, when the host signals that the script is running."""

    def __init__(self, sink: Marked, begun: Callable[[], None]) -> None:
        self._sink, self._begun, self._has_notified = sink, begun, False

    def write(self, data: bytes) -> None:
        self._sink.write(data)
        if self._sink.began and not self._has_notified:
            self._has_notified = True
            self._begun()


def _cut(folder: Path | None) -> Callable[[Any], None]:
    def cut(channel: Any) -> None:
        channel.get_transport().close()  # nothing more arrives from the host
        has_finished = channel.exit_status >= 0
        _write_signal(folder, "cut", FINISHED if has_finished else RUNNING)
        if has_finished:  # discard a result that arrived before the cut, or this would be an undisturbed run
            raise SessionLostError("the connection was cut before the result was read")

    return cut


def _wait_for_go(folder: Path) -> None:
    end = time.monotonic() + MEET_SECONDS
    while not (folder / "go").exists():
        if time.monotonic() > end:
            raise TimeoutError(f"the test did not create {folder}/go")
        time.sleep(0.005)
