"""Tabs between the words of a YAML text. Pure."""

from __future__ import annotations

import re

_BETWEEN = re.compile(r"(?<=[^\s?-])[ \t]*\t[ \t]*")


def without_tabs(text: str) -> str:
    """The text with blanks for its tabs, every position as it was; but where no reader of YAML allows them: they stay.

    YAML parts words, and comments, by tabs as well. libyaml, and what OpenShift and Ansible read with, takes them; the
    parser of PyYAML that tells positions the same everywhere refuses the whole file.
    """
    return _BETWEEN.sub(lambda found: " " * len(found[0]), text)
