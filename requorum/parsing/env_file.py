"""Parse an environment file as systemd's `EnvironmentFile` does, keeping the position of each value."""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from requorum.parsing.secrets import redact_assignment

_ASSIGNMENT = re.compile(r"\s*([A-Za-z_][A-Za-z0-9_]*)=")
_PLAIN = re.compile(r"""[^\s$`\\"'~;&|<>()]*|'[^'\\]*'|"[^$`\\"]*\"""")
"""Matches a value that a shell and systemd read identically."""


class EnvFileError(ValueError):
    """The file contains something that Requorum cannot read or write safely."""


@dataclass(frozen=True, slots=True)
class Assignment:
    """One assignment of a variable."""

    key: str
    value: str = field(repr=False)
    """The value without quotes. It is `text[start:end]`."""
    start: int
    end: int
    line: int
    """The line number, from 1."""


def assignments(text: str, path: str) -> tuple[Assignment, ...]:
    """Return the assignments in a text, in order. For systemd, the last assignment of a variable counts.

    Raises EnvFileError for a line that is neither a comment nor an assignment, or that ends in a backslash.
    """
    found, at = [], 0
    for number, raw_line in enumerate(text.splitlines(keepends=True), start=1):
        begin, at = at, at + len(raw_line)
        line = raw_line.splitlines()[0]
        if not line.strip() or line.lstrip()[0] in "#;":
            continue
        match = _ASSIGNMENT.match(line)
        if not match:
            raise EnvFileError(f"{path}, line {number}: expected NAME=VALUE or a comment, found {_quote(line)}")
        if line.endswith("\\"):
            raise EnvFileError(f"{path}, line {number}: the line ends in a backslash. Join it with the next one.")
        rest = line[match.end() :]
        start, value = begin + match.end() + len(rest) - len(rest.lstrip()), rest.strip()
        if value[:1] in ("'", '"'):
            if len(value) < 2 or value[-1] != value[0]:
                raise EnvFileError(f"{path}, line {number}: expected a closing {value[0]}, found {_quote(line)}")
            start, value = start + 1, value[1:-1]
        found.append(Assignment(match.group(1), value, start, start + len(value), number))
    return tuple(found)


def _quote(line: str) -> str:
    return repr(redact_assignment(line.strip(" \t")))


def require_certain_comments(text: str, path: str) -> None:
    """Raise EnvFileError if a comment ends in a backslash and the next line is the last assignment of its variable.

    systemd before version 254 takes that line as part of the comment. Later versions, a shell and Docker read it.
    """
    lines = text.splitlines(keepends=True)
    for one in {one.key: one for one in assignments(text, path)}.values():
        if one.line > 1 and is_continued_comment(lines[one.line - 2]):
            raise EnvFileError(
                f"{path}, line {one.line - 1}: the comment ends in a backslash, so systemd before version 254 ignores "
                f"{one.key} in the next line, and later versions do not. Remove the backslash, and also that "
                "assignment if it is not meant to apply."
            )


def is_continued_comment(line: str) -> bool:
    """Return whether a line is a comment whose line feed is escaped by a backslash."""
    content = line.removesuffix("\n")
    return content.lstrip()[:1] in ("#", ";") and (len(content) - len(content.rstrip("\\"))) % 2 == 1


def require_shell_compatible(text: str, path: str) -> None:
    """Raise EnvFileError for a line that a shell would read differently from systemd."""
    for number, line in enumerate(text.split("\n"), start=1):
        if line.lstrip()[:1] in ("", "#"):
            continue
        match = _ASSIGNMENT.match(line)
        if line.endswith("\r") or not match or not _PLAIN.fullmatch(line[match.end() :].rstrip(" \t")):
            raise EnvFileError(
                f"{path}, line {number}: a shell may read {_quote(line)} differently from systemd. "
                "The etcd pod sources this file. "
                "Remove trailing comments, `$`, `;` and carriage returns, and put values with spaces in single quotes."
            )
