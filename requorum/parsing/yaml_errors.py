"""Where a text is no YAML, for who has to mend it. Pure."""

from __future__ import annotations

import yaml

NO_YAML = (yaml.MarkedYAMLError, yaml.reader.ReaderError)
"""What reading such a text raises."""

_NOTICED_LATER = {
    "while scanning a simple key": "a name without its colon",
    "while scanning a quoted scalar": "a quote that is not closed",
}
"""By the parser's words for where they begin. It gives up lines below, or at the end of the file."""


def locate_error(text: str, error: yaml.MarkedYAMLError | yaml.reader.ReaderError) -> tuple[int, str]:
    """The line of `text` that is to be mended, from 1, and what was found there."""
    if isinstance(error, yaml.reader.ReaderError):
        return text.count("\n", 0, error.position) + 1, "a byte that is no UTF-8, or a character that it does not allow"
    if error.context in _NOTICED_LATER and error.context_mark:
        return error.context_mark.line + 1, _NOTICED_LATER[error.context]
    mark = error.problem_mark or error.context_mark
    found = (error.problem or "none").removeprefix("but ").removeprefix("found ")  # "but": another document
    return mark.line + 1 if mark else 1, found
