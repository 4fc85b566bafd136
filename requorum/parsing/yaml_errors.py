"""Locate a YAML syntax error for the operator."""

from __future__ import annotations

import re

import yaml

from requorum.parsing.urls import HIDDEN

NO_YAML = (yaml.MarkedYAMLError, yaml.reader.ReaderError)
"""The exceptions that PyYAML raises for invalid YAML."""

_NOTICED_LATER = {
    "while scanning a simple key": "a name without its colon",
    "while scanning a quoted scalar": "a quote that is not closed",
}
"""Errors that the parser notices only on a later line, by its description of where they begin."""
_QUOTED = re.compile(r"""(alias|anchor|tag|handle) ['"].*""")
"""A value that begins with `*`, `&` or `!` is read as one of these, and PyYAML quotes it. It may be a password."""


def locate_error(text: str, error: yaml.MarkedYAMLError | yaml.reader.ReaderError) -> tuple[int, str]:
    """Return the line to fix (from 1) and what was found there."""
    if isinstance(error, yaml.reader.ReaderError):
        return text.count(
            "\n", 0, error.position
        ) + 1, "a byte that is not UTF-8, or a character that YAML does not allow"
    if error.context in _NOTICED_LATER and error.context_mark:
        return error.context_mark.line + 1, _NOTICED_LATER[error.context]
    mark = error.problem_mark or error.context_mark
    found = (error.problem or "none").removeprefix("but ").removeprefix("found ")  # as in "but found another document"
    return mark.line + 1 if mark else 1, _QUOTED.sub(rf"\1 {HIDDEN}", found)
