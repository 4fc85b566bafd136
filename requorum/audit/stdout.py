"""Print the result of a command."""

import os
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import TextIO

DESCRIPTORS = range(1024)
"""Not every system can list the open descriptors. The terminal's are opened early, so their numbers are low."""


def show(text: str) -> None:
    """Print lines, with escapes for what the terminal's encoding lacks."""
    encoding = sys.stdout.encoding or "utf-8"
    try:
        print(text.encode(encoding, "backslashreplace").decode(encoding), flush=True)
    except BrokenPipeError:  # A reader such as `head` has left. The command still finishes, with its own exit code.
        discard(sys.stdout)


def write_bytes(parts: Iterable[bytes]) -> None:
    """Write bytes as they are, until the reader leaves. Raises OSError for any other failure."""
    try:
        sys.stdout.buffer.writelines(parts)
        sys.stdout.buffer.flush()
    except OSError as error:
        discard(sys.stdout)
        if not isinstance(error, BrokenPipeError):
            raise


def discard(stream: TextIO) -> None:
    """Redirect a broken stream to /dev/null. Python would otherwise flush it again when it exits, and exit with 120.

    That includes every other descriptor of the same terminal or pipe, such as the copies that pytest keeps.
    """
    broken = os.fstat(stream.fileno())
    with Path(os.devnull).open("wb") as nowhere:
        for descriptor in DESCRIPTORS:
            with suppress(OSError):  # It is not open.
                if os.path.samestat(os.fstat(descriptor), broken):
                    os.dup2(nowhere.fileno(), descriptor)
