"""Hide secrets in text that comes from an operator's files."""

from __future__ import annotations

import re

_SECRET = re.compile(r"(\w*(?:pass|secret|token|key)\w*['\"]?\s*[=:]\s*)(?:'[^']*'|\"[^\"]*\"|\S+)", re.IGNORECASE)


def hide_secrets(text: str) -> str:
    """Return the text with every value redacted whose name suggests a password, a token or a key."""
    return _SECRET.sub(r"\1[redacted]", text)
