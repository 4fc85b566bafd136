"""The signals that stop a run cleanly: Ctrl-C, SIGTERM, and the SIGHUP that follows a dropped SSH session.

A confirmed run ignores SIGHUP, because nobody would be there to resume it.
"""

import errno
import os
import signal
import sys
import termios
import threading
from contextlib import suppress
from types import FrameType
from typing import NoReturn

from requorum.audit.stdout import DESCRIPTORS

NUMBERS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
STOP_SIGNALS = "Ctrl-C, SIGTERM or SIGHUP"
"""The signals, for messages."""

terminated = threading.Event()
"""It is set by SIGTERM, whose sender wants the process to end soon and cannot answer a question."""


def install_handlers() -> None:
    """Make SIGTERM and SIGHUP act like Ctrl-C. Under nohup, SIGHUP stays ignored."""
    signal.signal(signal.SIGTERM, _interrupt)
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        signal.signal(signal.SIGHUP, _interrupt)


def ignore() -> None:
    for number in NUMBERS:
        signal.signal(number, signal.SIG_IGN)


def accept_again() -> None:
    """Let Ctrl-C and SIGTERM interrupt again after `ignore`."""
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, _interrupt)


def ignore_hang_up() -> None:
    """Go on if the terminal closes. The programs that are started from now on inherit that."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)


def _interrupt(number: int, frame: FrameType | None) -> NoReturn:
    if number == signal.SIGTERM:
        terminated.set()
    if number == signal.SIGHUP:
        signal.signal(signal.SIGHUP, signal.SIG_IGN)  # an exiting shell sends it a second time
        detach_from_terminals()
    raise KeyboardInterrupt(signal.Signals(number).name)


def detach_from_terminals() -> None:
    """Redirect every descriptor of the lost terminal to /dev/null, so that write errors cannot prevent the report.

    All descriptors are checked because pytest keeps a copy of its own for when it stops capturing.
    """
    null = os.open(os.devnull, os.O_RDWR)
    for descriptor in DESCRIPTORS:
        if _is_terminal(descriptor) or _is_revoked(descriptor):
            os.dup2(null, descriptor)


def _is_revoked(descriptor: int) -> bool:
    """Return whether a descriptor is open but has lost its file, as macOS and the BSDs leave that of a closed terminal."""
    if sys.platform != "linux":
        with suppress(OSError):
            os.get_inheritable(descriptor)  # raises unless it is open
            return not os.path.exists(descriptor)
    return False


def _is_terminal(descriptor: int) -> bool:
    """Return whether a descriptor belongs to a terminal. Unlike `isatty`, this includes one that has hung up."""
    try:
        termios.tcgetattr(descriptor)
    except termios.error as error:
        return error.args[0] in (errno.EIO, errno.ENXIO)
    return True
