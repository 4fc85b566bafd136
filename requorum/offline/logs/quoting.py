"""Make a line of a log safe to show."""

import re

from requorum.common.parsing.etcd_log import readable_log
from requorum.common.parsing.urls import HIDDEN
from requorum.common.text import excerpt
from requorum.remote.recording import recorded_errors

_BARE_CREDENTIALS = re.compile(r"[^\s\"/:]+:(?!//\[redacted\]@)\S+@")
"""Go quotes the address of a proxy that it cannot parse, which may lack a scheme or have a slash in its password."""


def quote_line(text: str) -> str:
    """Return the message of a log line without secrets and control characters, and short enough to show."""
    message = _BARE_CREDENTIALS.sub(f"{HIDDEN}@", readable_log(recorded_errors(text)))
    return excerpt("".join(filter(str.isprintable, message)), limit=240)
