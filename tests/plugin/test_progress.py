"""Long work of a step reaches the terminal, from the only process and from a worker."""

import os
import select
import time
from contextlib import suppress

import pytest

from tests.plugin.small_project import Project

LONG_WORK = """

@step(35, "Work for long", on="others", when=LOST, parallel=True)
def test_long(host):
    from requorum.common import progress

    with action("work"), progress.task("Copy the data", host.name, 8_000_000_000) as task:
        end = time.monotonic() + 30
        while not (HERE / "go").exists() and time.monotonic() < end:
            task.advance(1_000_000)
            time.sleep(0.01)
"""


@pytest.mark.parametrize(("args", "hosts"), [((), "b"), (("-n2",), "bc")], ids=["plain", "n2"])
def test_bars_appear_and_are_erased(
    project: Project, monkeypatch: pytest.MonkeyPatch, args: tuple[str, ...], hosts: str
) -> None:
    monkeypatch.setenv("TERM", "xterm")
    with (project.folder / "runbook/test_1_all.py").open("a") as steps:
        steps.write(LONG_WORK)
    pid, terminal = project.on_a_terminal("--confirm=small", *args)
    bars = [f"{host}: Copy the data [".encode() for host in hosts]
    shown, deadline = b"", time.monotonic() + 90
    with suppress(OSError):  # the run has ended
        while time.monotonic() < deadline:
            if select.select([terminal], [], [], 0.05)[0]:
                shown += os.read(terminal, 65536)
            if any(all(bar in frame for bar in bars) for frame in shown.split(b"\x1b[J")):
                (project.folder / "go").touch()
    os.close(terminal)
    text = shown.decode(errors="replace")
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0, text
    assert (project.folder / "go").exists(), text
    assert " of 8.0 GB, " in text
    assert "Copy the data" not in text.rpartition("\x1b[J")[2]
    assert "report.html" in text.rpartition("\x1b[J")[2]
