"""Fit the progress display into a pytest session: keep it away from pytest's own output, and include xdist's workers."""

import json
import os
import tempfile
from collections.abc import Generator
from contextlib import ExitStack, suppress
from dataclasses import astuple, replace

import pytest
lazy from xdist.workermanage import WorkerController

from requorum.audit.progress_display import ProgressDisplay
from requorum.common import progress

DISPLAY = pytest.StashKey[ProgressDisplay]()
_WORKER_INPUT_KEY = "requorum_progress"


class _WorkerFeed:
    """The updates of one worker, which appends them to a temporary file. They are no evidence, so the journal has none."""

    def __init__(self) -> None:
        descriptor, self.path = tempfile.mkstemp(prefix="requorum-progress-")
        self._file = os.fdopen(descriptor, "rb", buffering=0)
        self._partial = b""
        self._running: dict[str, progress.Update] = {}
        self.is_down = False

    def __call__(self) -> list[progress.Update]:
        """Return the new updates. The tasks of a worker that is down have ended."""
        if self.is_down:
            ended, self._running = self._running, {}
            return [replace(update, has_ended=True) for update in ended.values()]
        *lines, self._partial = (self._partial + self._file.read()).split(b"\n")
        updates = []
        for line in lines:
            with suppress(ValueError):  # a full disk cuts lines short
                updates.append(progress.Update(*json.loads(line)))
        for update in updates:
            self._running[update.task] = update
        return updates

    def close(self) -> None:
        self.is_down = True
        self._file.close()
        with suppress(OSError):  # the worker removes it, unless it never started
            os.unlink(self.path)


def send_to_controller(config: pytest.Config) -> None:
    """In a worker, pass all updates to the controller."""
    path = getattr(config, "workerinput", {}).get(_WORKER_INPUT_KEY, "")
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_APPEND)  # stays open: a background thread may outlive the session
        os.unlink(path)
    except OSError:
        return

    def send(update: progress.Update) -> None:
        with suppress(OSError):
            os.write(descriptor, json.dumps(astuple(update)).encode() + b"\n")

    cleanup = ExitStack()
    cleanup.enter_context(progress.listening(send))
    config.add_cleanup(cleanup.close)


class ProgressHooks:
    """Runs the controller's display from now until pytest prints its summary."""

    def __init__(self, config: pytest.Config, display: ProgressDisplay) -> None:
        self._display = config.stash[DISPLAY] = display
        self._feeds: dict[WorkerController, _WorkerFeed] = {}
        self._running, self._collecting = ExitStack(), ExitStack()
        self._running.enter_context(display.running())
        config.add_cleanup(self._close)

    def pytest_sessionstart(self) -> None:
        """Pause after the survey, while pytest prints its header and what it collects."""
        self._collecting.enter_context(self._display.paused())

    def pytest_runtest_logstart(self) -> None:
        """Resume with the first step."""
        self._collecting.close()

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node: WorkerController) -> None:
        """Give a worker a file for its updates. A run goes on without them if there is no room for it."""
        with suppress(OSError):
            feed = self._feeds[node] = _WorkerFeed()
            node.workerinput[_WORKER_INPUT_KEY] = feed.path
            self._display.sources.append(feed)

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: WorkerController) -> None:
        """Stop showing the tasks of a worker that has ended or was killed."""
        if node in self._feeds:
            self._feeds[node].is_down = True

    @pytest.hookimpl(wrapper=True, trylast=True)
    def pytest_sessionfinish(self) -> Generator[None]:
        """Stop after the final survey, before pytest prints the failures."""
        try:
            return (yield)
        finally:
            self._close()

    def _close(self) -> None:
        self._running.close()
        self._collecting.close()
        for feed in self._feeds.values():
            feed.close()
