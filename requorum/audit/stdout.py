"""Print the result of a command."""

import os
import sys
from collections.abc import Iterable
from pathlib import Path


def show(text: str) -> None:
    """Print lines, with escapes for what the terminal's encoding lacks."""
    encoding = sys.stdout.encoding or "utf-8"
    try:
        print(text.encode(encoding, "backslashreplace").decode(encoding), flush=True)
    except BrokenPipeError:  # A reader such as `head` has left. The command still finishes, with its own exit code.
        _discard_output()


def write_bytes(parts: Iterable[bytes]) -> None:
    """Write bytes as they are, until the reader leaves. Raises OSError for any other failure."""
    try:
        sys.stdout.buffer.writelines(parts)
        sys.stdout.buffer.flush()
    except OSError as error:
        _discard_output()  # Python would otherwise try to write the buffer again when it exits.
        if not isinstance(error, BrokenPipeError):
            raise


def _discard_output() -> None:
    with Path(os.devnull).open("wb") as nowhere:
        os.dup2(nowhere.fileno(), sys.stdout.fileno())
