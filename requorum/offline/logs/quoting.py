"""Make a line of a log safe to show."""

import re

from requorum.common.parsing.etcd_log import readable_log
from requorum.common.parsing.urls import HIDDEN
from requorum.remote.recording import recorded_errors

_START = 135
_GAP = " ... "
_END = 100
_BARE_CREDENTIALS = re.compile(r"[^\s\"/:]+:(?!//\[redacted\]@)\S+@")
"""Go quotes the address of a proxy that it cannot parse, which may lack a scheme or have a slash in its password."""


def quote_line(text: str) -> str:
    """Return the message of a log line without secrets and control characters, and short enough to show."""
    message = _BARE_CREDENTIALS.sub(f"{HIDDEN}@", readable_log(recorded_errors(text)))
    message = "".join(filter(str.isprintable, message)).strip()
    if len(message) <= _START + len(_GAP) + _END:
        return message
    return f"{message[:_START]}{_GAP}{message[-_END:]}"  # Go puts the cause of an error at its end.
