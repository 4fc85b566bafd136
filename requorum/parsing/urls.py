"""Host names in URLs."""

from __future__ import annotations

from urllib.parse import urlsplit

THIS_MACHINE = ("localhost", "127.0.0.1", "::1")
"""The loopback names, which mean a different machine on each host."""


def host_of(url: str) -> str:
    """Return the host of a URL in lower case; empty if there is none or the URL is malformed."""
    try:
        return (urlsplit(url).hostname or "").lower()
    except ValueError:
        return ""
