"""Handle tabs that separate tokens in YAML."""

from __future__ import annotations

import re

_BETWEEN = re.compile(r"(?<=[^\s?-])[ \t]*\t[ \t]*")


def without_tabs(text: str) -> str:
    """Replace separating tabs with spaces, preserving every position. Tabs that YAML forbids are left in place.

    YAML allows tabs between tokens and before comments, and the parsers of OpenShift and Ansible accept them. PyYAML's
    pure Python parser, which is used here for its consistent positions, rejects the whole file.
    """
    return _BETWEEN.sub(lambda found: " " * len(found[0]), text)
