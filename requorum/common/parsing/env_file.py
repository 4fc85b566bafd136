"""Read and edit an environment file as the program that loads it does: systemd, Docker or a shell.

An edit changes the given variables only. Its result is parsed again to verify that.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from enum import Enum
from functools import lru_cache

from requorum.common import shell
from requorum.common.parsing.errors import FileContentError
from requorum.common.parsing.secrets import redact_assignment
from requorum.common.parsing.shell_words import ShellCommand, ShellSyntaxError, commands, read_word
from requorum.common.parsing.words import PLAIN, Word, WordBuilder, line_at, splice

NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_SHELL_NAME = re.compile(rf"({NAME.pattern})=")
_DOCKER_LINE = re.compile(r"^(?:\A\ufeff)?[^\S\n]*([^=\n]*?)(?:=(.*?))?\r?$", re.MULTILINE)
_NO_EFFECT = re.compile(r"(set [-+](?:[aeux]+|o \w+)|\[[\w.-]+\]|[A-Z_][A-Z0-9_]* =.*|)\r?", re.DOTALL)
"""Shell commands that assign nothing: options, and lines for which the shell reports `command not found`."""
_QUOTES_CHANGED = 241
"""Before this version, systemd removed every backslash between quotes."""
_COMMENTS_CHANGED = 254
"""Before this version, a backslash continued a comment on the next line."""
OLDEST_SYSTEMD, NEWEST_SYSTEMD = _QUOTES_CHANGED - 1, _COMMENTS_CHANGED
"""Versions that stand for the oldest and the newest syntax."""


class EnvFileError(FileContentError):
    """The file contains something that Requorum cannot read or write safely."""


class Dialect(Enum):
    """The program that loads the file."""

    SYSTEMD = "systemd"
    """`EnvironmentFile=`."""
    DOCKER = "Docker"
    """`docker run --env-file`."""
    SHELL = "the shell"
    """`source` or `.`."""


@dataclass(frozen=True, slots=True)
class Assignment(Word):
    """One assignment of a variable. The fields of `Word` describe its value."""

    key: str
    is_known: bool = True
    """False if the value comes from outside the file, such as from a command."""
    is_exported: bool = False
    """A shell assigns it with `export`."""


@lru_cache(maxsize=128)  # every check of an edit parses the same few files again
def assignments(
    text: str, path: str, dialect: Dialect = Dialect.SYSTEMD, systemd_version: int | None = None
) -> tuple[Assignment, ...]:
    """Return all assignments in order, without the lines that the program ignores. Raises EnvFileError.

    Use `variables` for the effective values: it also checks that they are certain.
    """
    if dialect is Dialect.SYSTEMD:
        return tuple(_read_as_systemd(text, path, systemd_version or NEWEST_SYSTEMD))
    return tuple(_read_as_docker(text, path) if dialect is Dialect.DOCKER else _read_as_shell(text, path))


def variables(
    text: str,
    path: str,
    dialect: Dialect = Dialect.SYSTEMD,
    *,
    is_needed: Callable[[str], bool] = lambda _: True,
    systemd_version: int | None = None,
) -> dict[str, Assignment]:
    """Return the last assignment of each variable.

    Raises EnvFileError if the file cannot be read, or if the value of a variable that `is_needed` is uncertain: it comes
    from outside the file, or depends on the version of systemd and `systemd_version` does not settle it.
    """
    first, *others = _readings(text, path, dialect, systemd_version)
    for other in others:
        for key in filter(is_needed, first | other):
            if key not in first or key not in other or first[key].value != other[key].value:
                raise _version_error(text, path, first.get(key) or other[key])
    for assignment in first.values():
        if not assignment.is_known and is_needed(assignment.key):
            raise EnvFileError(
                f"{path}, line {assignment.line}: {dialect.value} takes the value of {assignment.key} from outside this file, "
                "so Requorum cannot determine it. Write the value itself."
            )
    return first


def edit(
    text: str,
    path: str,
    values: Mapping[str, str],
    dialect: Dialect = Dialect.SYSTEMD,
    *,
    systemd_version: int | None = None,
) -> str:
    """Return the text with the last assignment of each variable changed, or one appended. Every other byte is kept.

    Raises EnvFileError if a value cannot be written, or if another variable would change with it.
    """

    def read(candidate: str) -> list[dict[str, tuple[str, bool]]]:
        readings = _readings(candidate, path, dialect, systemd_version)
        return [{key: (variable.value, variable.is_known) for key, variable in reading.items()} for reading in readings]

    for key, value in values.items():
        assigned = variables(text, path, dialect, is_needed=key.__eq__, systemd_version=systemd_version)
        expected = [reading | {key: (value, True)} for reading in read(text)]
        for candidate in _candidates(text, assigned, key, value, dialect):
            try:
                if read(candidate) == expected:
                    text = candidate
                    break
            except EnvFileError:
                continue
        else:
            raise EnvFileError(
                f"{path}: {key} cannot be written so that {dialect.value} reads the new value "
                "and every other variable keeps its own."
            )
    return text


def quote(value: str, dialect: Dialect) -> str:
    """Return a value as it is written after the equals sign. Docker has no quoting."""
    if dialect is Dialect.DOCKER or PLAIN.fullmatch(value):
        return value
    if dialect is Dialect.SHELL:
        return shell.quote(value)
    return '"' + re.sub(r'(["\\`$])', r"\\\1", value) + '"'


def _candidates(text: str, assigned: Mapping[str, Assignment], key: str, value: str, dialect: Dialect) -> Iterator[str]:
    """Yield texts that may assign the value, the smallest change first."""
    if old := assigned.get(key):
        yield splice(text, old, value)
        yield text[: old.start] + quote(value, dialect) + text[old.end :]
        return
    ending = "\r\n" if text.endswith("\r\n") and dialect is not Dialect.SHELL else "\n"
    export = "export " if any(variable.is_exported for variable in assigned.values()) else ""
    complete = text if text.endswith("\n") or not text else text + ending
    for gap in ("", ending):  # a blank line ends a last line that is continued
        yield f"{complete}{gap}{export}{key}={quote(value, dialect)}{ending}"


def _readings(text: str, path: str, dialect: Dialect, version: int | None) -> list[dict[str, Assignment]]:
    """Return the variables for each way in which the program may read the text."""
    versions = [version]
    if dialect is Dialect.SYSTEMD and version is None:
        versions = [NEWEST_SYSTEMD, _QUOTES_CHANGED, OLDEST_SYSTEMD]
    elif dialect is Dialect.SYSTEMD and version and version < _QUOTES_CHANGED:
        versions.append(_QUOTES_CHANGED)  # a distribution may have backported the change
    return [{variable.key: variable for variable in assignments(text, path, dialect, each)} for each in versions]


def _version_error(text: str, path: str, variable: Assignment) -> EnvFileError:
    if variable.line > 1 and _is_continued_comment(text.split("\n")[variable.line - 2]):
        return EnvFileError(
            f"{path}, line {variable.line - 1}: the comment ends in a backslash, so systemd before version {_COMMENTS_CHANGED} "
            f"ignores {variable.key} in the next line, and later versions do not. Remove the backslash, and also that "
            "assignment if it is not meant to apply."
        )
    return EnvFileError(
        f"{path}, line {variable.line}: the value of {variable.key} depends on the version of systemd, because of a backslash "
        "between quotes or at the end of a comment. Remove that backslash."
    )


def _is_continued_comment(line: str) -> bool:
    content = line.removesuffix("\n")
    return content.lstrip()[:1] in ("#", ";") and (len(content) - len(content.rstrip("\\"))) % 2 == 1


def _read_as_systemd(text: str, path: str, version: int) -> Iterator[Assignment]:
    comment = r"[^\r\n]*" if version >= _COMMENTS_CHANGED else r"(?:\\.|[^\r\n])*"
    next_item = re.compile(rf"[#;]{comment}|([^ \t\r\n][^=\r\n]*)(=[ \t]*)?", re.DOTALL)
    at = 0
    while match := next_item.search(text, at):
        at = match.end()
        if match[2]:
            word = _systemd_value(text, at, path, version)
            at = word.end
            key = match[1].rstrip(" \t")
            if NAME.fullmatch(key):
                yield Assignment(word.value, word.start, word.end, word.line, word.spans, key)


def _systemd_value(text: str, start: int, path: str, version: int) -> Word:
    """Read quoted parts, then an unquoted rest in which quotes are ordinary characters."""
    word = WordBuilder(start)
    at = start
    end = start
    quote_char = ""
    is_bare = False
    while at < len(text) and (quote_char or text[at] not in "\r\n"):
        char = text[at]
        after = text[at + 1 : at + 2]
        step = 1
        is_blank = not quote_char and char in " \t"
        opens_quote = not quote_char and not is_bare and char in "'\""
        if char == "\\" and (not quote_char or version < _QUOTES_CHANGED):
            step = 2
            is_bare = not quote_char
            word.add(after.strip("\r\n"), at, at + step)
        elif char == "\\" and quote_char == '"' and after in '"\\`$\n':
            step = 2
            word.add(after.strip("\n"), at, at + step)
        elif char == quote_char or opens_quote:
            quote_char = "" if quote_char else char
        elif is_bare or not is_blank:
            is_bare = not quote_char
            word.add(char, at, at + step)
        at = min(at + step, len(text))
        end = end if is_blank else at
    if quote_char and version >= _QUOTES_CHANGED:
        # systemd would take the rest of the file for the value, which is never intended.
        raise _line_error(text, path, start, f"a closing {quote_char}")
    # `end` follows the last character that is not an unquoted blank. The blanks after it are dropped.
    length = sum(begin < end for begin, _ in word.spans)
    word.value, word.spans = word.value[:length], word.spans[:length]
    return word.build(text, end)


def _read_as_docker(text: str, path: str) -> Iterator[Assignment]:
    for match in _DOCKER_LINE.finditer(text):
        key = match[1]
        value = match[2]
        if key.startswith("#") or (not key and value is None):
            continue
        if not key or " " in key or "\t" in key:
            raise _line_error(text, path, match.start(), "NAME=VALUE or a comment, as Docker requires")
        start, end = (match.end(1),) * 2 if value is None else match.span(2)
        spans = tuple((at, at + 1) for at in range(start, end))
        yield Assignment(value or "", start, end, line_at(text, start), spans, key, is_known=value is not None)


def _read_as_shell(text: str, path: str) -> Iterator[Assignment]:
    known: dict[str, str] = {}
    try:
        for command in commands(text, known):
            yield from _shell_assignments(text, path, command, known)
    except ShellSyntaxError as error:
        raise EnvFileError(f"{path}, line {error.line}: expected NAME=VALUE for the shell, found {error}") from None


def _shell_assignments(text: str, path: str, command: ShellCommand, known: dict[str, str]) -> Iterator[Assignment]:
    """Yield the assignments of one command, and enter them in `known`."""
    words = command.words
    expected = "NAME=VALUE or a comment, as a shell sources this file"
    if not words or command.operator not in ("", "\n", ";"):
        raise _line_error(text, path, command.end, expected)
    if _NO_EFFECT.fullmatch(" ".join(word.value for word in words)):
        return
    is_exported = words[0].value == "export"
    visible = dict(known) if is_exported else known  # the arguments of a command are expanded before it runs
    for word in words[is_exported:]:
        if name := _SHELL_NAME.match(text, word.start):
            assigned = read_word(text, name.end(), visible)
            known[name[1]] = assigned.value
            if not assigned.is_known:
                del known[name[1]]
            yield Assignment(
                assigned.value,
                assigned.start,
                assigned.end,
                assigned.line,
                assigned.spans,
                name[1],
                assigned.is_known,
                is_exported,
            )
        elif not is_exported or not NAME.fullmatch(word.value):
            raise _line_error(text, path, words[0].start, expected)


def _line_error(text: str, path: str, at: int, expected: str) -> EnvFileError:
    number = line_at(text, at)
    shown = redact_assignment(text.split("\n")[number - 1].strip(" \t"))
    return EnvFileError(f"{path}, line {number}: expected {expected}, found {shown!r}")
