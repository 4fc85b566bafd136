"""Parse YAML within limits on nesting and aliases, and locate its errors. Every YAML file passes `check_limits`.

A few lines of aliases can stand for billions of values. The limits are checked on the parser's events, so nothing is
expanded, and a document that passes can be walked recursively.
"""

import re
from dataclasses import dataclass
from typing import Any

import yaml

from requorum.common.parsing.urls import HIDDEN
from requorum.common.parsing.words import line_at

NO_YAML = (yaml.MarkedYAMLError, yaml.reader.ReaderError)
"""The exceptions that PyYAML raises for invalid YAML."""

_NOTICED_LATER = {
    "while scanning a simple key": "a name without its colon",
    "while scanning a quoted scalar": "a quote that is not closed",
}
"""Errors that the parser notices only on a later line, by its description of where they begin."""
_QUOTED = re.compile(r"""(alias|anchor|tag|handle) ['"].*""")
"""A value that begins with `*`, `&` or `!` is read as one of these, and PyYAML quotes it. It may be a password."""


_SEPARATING_TABS = re.compile(r"(?<=[^\s?-])[ \t]*\t[ \t]*")


MAX_DEPTH = 100
"""The limit on levels of nesting, including those reached through aliases."""
MAX_ALIASED = 1_000_000
"""The default limit on the values that aliases stand for. It allows thousands of hosts that share their variables."""
MAX_ALIASED_IN_CONFIG = 50_000
"""The limit for a configuration file, whose values are all visited, some of them many times."""
FAST_LOADER: type[yaml.SafeLoader] = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
"""libyaml, if it is installed. It is much faster, but its character offsets are not consistent."""

_TOO_DEEP = f"nesting deeper than the limit of {MAX_DEPTH} levels"
_CHARACTERS_PER_VALUE = 100
"""A long text counts as several values."""


class YamlLimitError(yaml.MarkedYAMLError):
    """The text exceeds a limit. `problem` names the limit, and `problem_mark` has the line."""


@dataclass(slots=True)
class _Extent:
    """The size of a node if its aliases were written out."""

    values: int = 1
    levels: int = 0
    is_open: bool = False


def compose(
    text: str, *, loader: type[yaml.SafeLoader] = yaml.SafeLoader, max_aliased: int = MAX_ALIASED
) -> yaml.Node | None:
    """Return the root node of the single document, or None if there is none. Raises yaml.YAMLError."""
    check_limits(text, max_aliased)
    root: yaml.Node | None = yaml.compose(text, loader)
    return root


def compose_config(text: str, loader: type[yaml.SafeLoader] = yaml.SafeLoader) -> yaml.Node | None:
    """Like `compose`, for a configuration file of a program that accepts tabs between tokens."""
    return compose(without_tabs(text), loader=loader, max_aliased=MAX_ALIASED_IN_CONFIG)


def load(text: str, *, loader: type[yaml.SafeLoader] = yaml.SafeLoader, max_aliased: int = MAX_ALIASED) -> Any:
    """Return the data of the single document. Raises yaml.YAMLError, or ValueError for a value such as a wrong date."""
    check_limits(text, max_aliased)
    return yaml.load(text, loader)


def check_limits(text: str, max_aliased: int = MAX_ALIASED) -> None:
    """Raise YamlLimitError if the text exceeds a limit. Syntax errors are left to the loader that follows."""
    # PyYAML's own parser accepts some text that libyaml rejects, and must then be checked in its place.
    for loader in (FAST_LOADER, yaml.SafeLoader):
        try:
            exceeded = _first_excess(text, loader, max_aliased)
        except (yaml.YAMLError, ValueError, OverflowError) as error:
            # Newer libyaml has a higher limit of its own, which it reaches while reading ahead.
            if isinstance(error, yaml.MarkedYAMLError) and "nesting depth" in str(error.problem):
                raise _excess(error.problem_mark, _TOO_DEEP) from None
            continue
        if exceeded is not None:
            raise exceeded
        return


def _first_excess(text: str, loader: type[yaml.SafeLoader], max_aliased: int) -> YamlLimitError | None:
    anchors: dict[str | None, _Extent] = {}
    parents, aliased = [_Extent()], 0
    for event in yaml.parse(text, loader):
        if isinstance(event, yaml.ScalarEvent):
            node = anchors[event.anchor] = _Extent(1 + len(event.value) // _CHARACTERS_PER_VALUE)
        elif isinstance(event, yaml.CollectionStartEvent):
            anchors[event.anchor] = _Extent(levels=1, is_open=True)
            parents.append(anchors[event.anchor])
            node = _Extent(values=0)
        elif isinstance(event, yaml.CollectionEndEvent):
            node = parents.pop()
            node.is_open = False
        elif isinstance(event, yaml.AliasEvent):
            node = anchors.get(event.anchor, _Extent())
            aliased += node.values
            if node.is_open:
                return _excess(
                    event.start_mark, f"an alias inside its own anchor, which exceeds the limit of {MAX_DEPTH} levels"
                )
            if aliased > max_aliased:
                return _excess(
                    event.start_mark, f"aliases that expand to more than the limit of {max_aliased:,} values"
                )
        else:
            continue
        if len(parents) - 1 + node.levels > MAX_DEPTH:
            return _excess(event.start_mark, _TOO_DEEP)
        parents[-1].values += node.values
        parents[-1].levels = max(parents[-1].levels, node.levels + 1)
    return None


def _excess(at: Any, problem: str) -> YamlLimitError:
    """Return the error for a position, which may be a mark of libyaml."""
    return YamlLimitError(problem=problem, problem_mark=yaml.Mark(at.name, at.index, at.line, at.column, None, 0))


def without_tabs(text: str) -> str:
    """Replace separating tabs with spaces, preserving every position. Tabs that YAML forbids are left in place.

    YAML allows tabs between tokens and before comments, and the parsers of OpenShift and Ansible accept them. PyYAML's
    pure Python parser, which is used here for its consistent positions, rejects the whole file.
    """
    return _SEPARATING_TABS.sub(lambda match: " " * len(match[0]), text)


def locate_error(text: str, error: yaml.MarkedYAMLError | yaml.reader.ReaderError) -> tuple[int, str]:
    """Return the line to fix (from 1) and what was found there."""
    if isinstance(error, yaml.reader.ReaderError):
        return line_at(text, error.position), "a byte that is not UTF-8, or a character that YAML does not allow"
    if error.context in _NOTICED_LATER and error.context_mark:
        return error.context_mark.line + 1, _NOTICED_LATER[error.context]
    mark = error.problem_mark or error.context_mark
    fault = (error.problem or "none").removeprefix("but ").removeprefix("found ")  # as in "but found another document"
    return mark.line + 1 if mark else 1, _QUOTED.sub(rf"\1 {HIDDEN}", fault)
