"""The signals that stop a run cleanly: Ctrl-C, SIGTERM, and the SIGHUP that follows a dropped SSH session."""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from types import FrameType
from typing import NoReturn

NUMBERS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
STOP_SIGNALS = "Ctrl-C, SIGTERM or SIGHUP"
"""The signals, for messages."""

_DESCRIPTORS = "/proc/self/fd"


def install_handlers() -> None:
    """Make SIGTERM and SIGHUP act like Ctrl-C. Under nohup, SIGHUP stays ignored."""
    signal.signal(signal.SIGTERM, _interrupt)
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        signal.signal(signal.SIGHUP, _interrupt)


def ignore() -> None:
    for number in NUMBERS:
        signal.signal(number, signal.SIG_IGN)


def leave_hang_up_to_controller() -> None:
    """Ignore SIGHUP in a worker, so that its step finishes. The controller ends the run."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)


def _interrupt(number: int, frame: FrameType | None) -> NoReturn:
    if number == signal.SIGHUP:
        signal.signal(signal.SIGHUP, signal.SIG_IGN)  # an exiting shell sends it a second time
        detach_from_terminals()
    raise KeyboardInterrupt(signal.Signals(number).name)


def detach_from_terminals() -> None:
    """Redirect every descriptor of the lost terminal to /dev/null, so that write errors cannot prevent the report.

    All descriptors are checked because pytest keeps a copy of its own for when it stops capturing.
    """
    null = os.open(os.devnull, os.O_RDWR)
    for name in os.listdir(_DESCRIPTORS):
        with suppress(OSError):  # the descriptor of the listing itself is closed by now
            if os.readlink(f"{_DESCRIPTORS}/{name}").startswith(("/dev/pts/", "/dev/tty")):
                os.dup2(null, int(name))
