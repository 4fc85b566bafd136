"""`--json`: standard output gets one JSON document and nothing else, however the command ends.

A subcommand adds its fields to `args.document`. They are described in docs/reference/automation.md.
"""

import argparse
import dataclasses
import json
import os
import re
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stderr, suppress
from typing import Any, TextIO, cast

from requorum.cli.parser import INTERRUPTED, TROUBLE, USAGE_ERROR, report_interruption

Document = dict[str, Any]

OPTION = "--json"
_CLASSES = {INTERRUPTED: "interrupted", 3: "internal error", USAGE_ERROR: "invalid", 6: "refused"}


def add_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(OPTION, action="store_true", help="print the result as JSON, and all else to stderr")


def common_fields(code: int, errors: str = "", success: str = "") -> Document:
    """Return the fields that every result has, for one of which only the exit code and printed errors are known."""
    plain = re.sub(r"\x1b\[[0-9;]*m", "", errors)
    message = re.sub(r"^(ERROR: | {7})", "", plain, flags=re.M).strip()
    outcome = success if code in (0, 5) else _CLASSES.get(code, "failed")
    return {"exit": int(code), "class": outcome, "message": message, "codes": [], "next": []}


def run_with_document(command: str, run: Callable[[Document], int]) -> int:
    """Run a command with its output on standard error, print its document, and return its exit code."""
    document: Document = {"clusters": []} if command == "check" else {}
    errors, code = _RecordingStream(sys.stderr), 1
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        with _stdout_on_stderr(), redirect_stderr(cast(TextIO, errors)):
            try:
                code = run(document)
            except KeyboardInterrupt:
                code = report_interruption()
    except SystemExit as error:  # a wrong command line
        code = int(error.code or 0)
        if code == TROUBLE:
            document["class"] = _CLASSES[USAGE_ERROR]
    except Exception as error:
        outcome = "failed" if isinstance(error, OSError) else "internal error"
        document.update({"class": outcome, "message": f"{type(error).__name__}: {error}"})
        raise
    finally:
        common = common_fields(code, "".join(errors.texts), "checks" if command == "check" else "")
        is_printed = _print({"schema": 1, "command": command, **common, **document, "exit": code})
    return TROUBLE if command == "diff" and not is_printed else code or int(not is_printed)


def _print(document: Document) -> bool:
    try:
        with open(1, "w", encoding="ascii", closefd=False) as output:
            json.dump(document, output, default=dataclasses.asdict, indent=2)
            output.write("\n")
    except OSError as error:
        if isinstance(error, BrokenPipeError) and document["command"] == "diff":  # a long list, piped to `head`
            return True
        sys.stderr.write(f"ERROR: The command has ended, but its JSON document cannot be written: {error.strerror}.\n")
        return False
    return True


@contextmanager
def _stdout_on_stderr() -> Iterator[None]:
    """Redirect the descriptor, so that pytest, its workers and site steps cannot write to standard output either."""
    saved = os.dup(1)
    os.dup2(2, 1)
    try:
        yield
    finally:
        with suppress(OSError):
            sys.stdout.flush()
        os.dup2(saved, 1)
        os.close(saved)


class _RecordingStream:
    """A stream that keeps a copy of its text. argparse and pytest print their usage errors instead of raising them."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self.texts: list[str] = []

    def write(self, text: str) -> int:
        self.texts.append(text)
        return self._stream.write(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)
