"""Describe an error in site code by its file and line, without a traceback."""

import traceback
from collections.abc import Sequence
from pathlib import Path

import pytest

from requorum.common.environment_secrets import hide_environment
from requorum.plugin.site.assertions import describe_assertion
from requorum.remote.recording import recorded_errors
from requorum.remote.redact import redact

SITE_ERRORS = (Exception, SystemExit, pytest.fail.Exception)
"""What site code raises when it fails. Ctrl-C and a skip are not among them."""


class SiteError(Exception):
    """Site code cannot be used as it is. The message says where and why."""


def is_site_file(file: str, directories: Sequence[Path]) -> bool:
    """Return whether a file is site code. The packages and launchers of a virtual environment in there are not."""
    path = Path(file)
    return path.suffix == ".py" and any(
        path.is_relative_to(directory) and "site-packages" not in path.relative_to(directory).parts
        for directory in directories
    )


def redact_site_text(text: str) -> str:
    """Return a text that site code has composed, without recognizable secrets and those of the environment."""
    return redact(hide_environment(text))


def describe_error(error: BaseException) -> str:
    """Return what went wrong, with secrets redacted."""
    if isinstance(error, AssertionError):
        return _redact_error(describe_assertion(error))
    if isinstance(error, (SiteError, pytest.fail.Exception)):
        return redact_site_text(str(error))
    message = error.msg if isinstance(error, SyntaxError) else str(error)
    return _redact_error(f"{type(error).__name__} was raised{f': {message}' if message else '.'}")


def _redact_error(text: str) -> str:
    return recorded_errors(hide_environment(text))


def locate_error(error: BaseException, directories: Sequence[Path]) -> str:
    """Return the innermost place in site code that the error passed through, and its code; empty if there is none."""
    frames = [(frame.filename, frame.lineno, frame.line) for frame in traceback.extract_tb(error.__traceback__)]
    if isinstance(error, SyntaxError) and error.filename:
        frames.append((error.filename, error.lineno, error.text))
    for file, line, code in reversed(frames):
        if is_site_file(file, directories):
            return f"At {file}:{line}\n  {redact((code or '').strip())}".rstrip()
    return ""
