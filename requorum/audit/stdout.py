"""Print the result of a command. A standard output that is closed or full never stops the command's work."""

import io
import os
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import TextIO

DESCRIPTORS = range(1024)
"""Not every system can list the open descriptors. The terminal's are opened early, so their numbers are low."""


class GuardedOutput(io.TextIOWrapper):
    """Standard output, which drops all text once it cannot be written. Its `buffer` still raises OSError."""

    has_lost_text = False
    """Text was dropped, although no reader had left."""

    def write(self, text: str) -> int:
        try:
            return super().write(text)
        except OSError as error:
            give_up(self, error)
            return len(text)

    def flush(self) -> None:
        try:
            super().flush()
        except OSError as error:
            give_up(self, error)


def guard() -> None:
    """Put a `GuardedOutput` in place of the process's standard output, unless a caller has redirected that."""
    original = sys.stdout
    if original is not sys.__stdout__:
        return
    if original is None:
        # Otherwise the next file, such as the journal, would get this descriptor. Writing to it still fails.
        os.dup2(os.open(os.devnull, os.O_RDONLY), 1)
    buffer = open(1, "wb", closefd=False)  # noqa: SIM115 (it lasts as long as the process)
    encoding = original.encoding if original else "utf-8"
    errors = original.errors if original else "replace"
    sys.stdout = GuardedOutput(buffer, encoding, errors, line_buffering=True)


def give_up(stream: TextIO, error: OSError) -> None:
    """Discard the rest of the output. Say so on standard error, unless a reader such as `head` has left."""
    discard(stream)
    if isinstance(error, BrokenPipeError):
        return
    if isinstance(sys.stdout, GuardedOutput):
        sys.stdout.has_lost_text = True
    with suppress(OSError):
        os.write(2, f"Standard output cannot be written: {error.strerror}. The rest of it is discarded.\n".encode())


def show(text: str) -> None:
    """Print lines, with escapes for what the terminal's encoding lacks."""
    encoding = sys.stdout.encoding or "utf-8"
    print(text.encode(encoding, "backslashreplace").decode(encoding), flush=True)


def write_bytes(parts: Iterable[bytes]) -> None:
    """Write bytes as they are, until the reader leaves. Raises OSError for any other failure."""
    try:
        sys.stdout.buffer.writelines(parts)
        sys.stdout.buffer.flush()
    except OSError as error:
        discard(sys.stdout)
        if not isinstance(error, BrokenPipeError):
            raise
    except KeyboardInterrupt:
        # Python flushes the buffer when it exits, and would wait for a reader that has paused, such as `less`.
        with Path(os.devnull).open("wb") as nowhere:
            os.dup2(nowhere.fileno(), sys.stdout.fileno())
        raise


def discard(stream: TextIO) -> None:
    """Redirect a broken stream to /dev/null. Python would otherwise flush it again when it exits, and exit with 120.

    That includes every other descriptor of the same terminal or pipe, such as the copies that pytest keeps.
    """
    broken = os.fstat(stream.fileno())
    with Path(os.devnull).open("r+b") as nowhere:
        for descriptor in DESCRIPTORS:
            with suppress(OSError):  # It is not open.
                if os.path.samestat(os.fstat(descriptor), broken):
                    os.dup2(nowhere.fileno(), descriptor)
