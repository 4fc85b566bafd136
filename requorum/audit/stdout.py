"""Print the result of a command."""

import os
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import TextIO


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
    """Redirect a broken stream to /dev/null. Python would otherwise flush it again when it exits, and exit with 120."""
    with Path(os.devnull).open("wb") as nowhere:
        os.dup2(nowhere.fileno(), stream.fileno())
