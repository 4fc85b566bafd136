"""Host names and credentials in URLs."""

import re
from urllib.parse import urlsplit

HIDDEN = "[redacted]"
"""What is recorded in place of a secret."""
_CREDENTIALS = re.compile(r"://[^\s/\"]+@")

THIS_MACHINE = ("localhost", "127.0.0.1", "::1")
"""The loopback names, which mean a different machine on each host."""


def host_of(url: str) -> str:
    """Return the host of a URL in lower case; empty if there is none or the URL is malformed."""
    try:
        return (urlsplit(url).hostname or "").lower()
    except ValueError:
        return ""


def without_credentials(text: str) -> str:
    """Return the text with the user and password of every URL redacted. A user name alone may be a token."""
    return _CREDENTIALS.sub(f"://{HIDDEN}@", text)


def in_url(host: str) -> str:
    """Return a host as it is written before a port: an IPv6 address gets brackets."""
    return f"[{host}]" if ":" in host else host
