"""Decide what the journal records of a command and its output.

Output is recorded only if its command declares how. The declaration belongs to the command's text, and is lost if that
text is extended or edited, so a command that nobody has judged records only the size of its output.
"""

import re
import threading
from collections.abc import Callable
from functools import lru_cache

from requorum.common.parsing.secrets import redact_log
from requorum.common.text import command_title
from requorum.remote.redact import redact

OutputFilter = Callable[[str], str]
"""Takes a command's standard output, which may be incomplete, and returns what may be recorded."""

_CONTENT = re.compile(r"(?<=printf %s )\S+(?= \| base64 -d)|(?<![A-Za-z0-9+/])[A-Za-z0-9+/]{120,}={0,2}")
"""The content of a file in a command. The journal has the change's redacted diff instead."""

_QUOTED_CHARACTERS = 200

_redacting = threading.Lock()


class _Declared(str):
    output_filter: OutputFilter


def filtered(command: str, output_filter: OutputFilter) -> str:
    """Return the command, declared so that the journal records what the filter leaves of its output."""
    declared = _Declared(command)
    declared.output_filter = output_filter
    return declared


def harmless(command: str) -> str:
    """Return the command, declared to print no configuration, environment or value of a key. Its output is recorded."""
    return filtered(command, str)


def is_harmless(command: str) -> bool:
    return isinstance(command, _Declared) and command.output_filter is str


def recorded_output(command: str, stdout: str) -> str:
    if isinstance(command, _Declared):
        return redact(command.output_filter(stdout))
    return omitted(stdout)


def omitted(text: str) -> str:
    """Return what is recorded in place of a text. It has no checksum, against which a short secret could be guessed."""
    return f"[{len(text)} characters not recorded]" if text else ""


def recorded_errors(stderr: str) -> str:
    """Return what may be recorded of a command's error output, which may quote a service log."""
    return redact_log(redact(stderr)) if stderr else ""


def name_command(command: str) -> str:
    """Return what a message calls a command. A script would fill the screen, so it gets the title that it has in the report."""
    recorded = recorded_command(command).strip()
    if "\n" in recorded or len(recorded) > _QUOTED_CHARACTERS:
        return f'the script "{command_title(recorded)}"'
    return f"`{recorded}`"


def recorded_command(command: str) -> str:
    # All hosts get a command at the same moment. Without the lock, each thread would miss the cache.
    with _redacting:
        return _redact_command(command)


@lru_cache(maxsize=128)  # the same few commands are sent to every host many times
def _redact_command(command: str) -> str:
    return redact(_CONTENT.sub("[content]", command))
