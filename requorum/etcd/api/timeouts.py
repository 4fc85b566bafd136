"""Tell a request that a member was too slow for from one that has not reached it."""

import re

SLOW_REQUEST_SECONDS = 20
"""The timeout of a request to a member that may have a slow disk."""

_UNANSWERED = re.compile("deadline exceeded|timed out|no leader|leader changed|too many requests")
_NOT_ASKED = re.compile("connection error|connection refused|while dialing|handshake|kubectl got no answer")


def has_timed_out(error: str) -> bool:
    """Return whether etcdctl's error says that the member had the request, but did not finish it in time."""
    return bool(_UNANSWERED.search(error)) and not _NOT_ASKED.search(error)
