"""Read a systemd unit file or drop-in as systemd does.

A value passes through three stages: splitting into words, `%` specifiers, and in a command `$` variables.
`Word.value` is the result of the first stage. `etcd.config.systemd` has the other two.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache

from requorum.common.parsing.errors import FileContentError
from requorum.common.parsing.words import Word, WordBuilder, line_at

_BLANKS = " \t\r\n"
_LINE = re.compile(r"([^\r\n]*)(?:\r\n|\n\r|\r|\n|\Z)")
_ASSIGNMENT = re.compile(r"[A-Za-z_][A-Za-z0-9_]*=")
_PREFIX = re.compile(r"[-@:+!|]*")
_ESCAPE = re.compile(
    r"""\\(?:([abfnrtvs\\"'])|x([0-9a-fA-F]{2})|([0-3][0-7]{2})|u([0-9a-fA-F]{4})|U(00(?:0[0-9a-fA-F]|10)[0-9a-fA-F]{4}))"""
)
_ESCAPED = dict(zip("abfnrtvs", "\a\b\f\n\r\t\v ", strict=True))
_COMMENTS_CHANGED = 240
"""From this version on, a backslash at the end of a comment has no effect."""


class UnitFileError(FileContentError):
    """The file contains something that Requorum cannot read safely."""


@dataclass(frozen=True, slots=True)
class Directive(Word):
    """One `Name=value`. The fields of `Word` describe the value, with its lines joined and its quotes still in it."""

    section: str
    name: str
    path: str
    lines: tuple[int, ...] = field(repr=False)
    """The line of each character of the value."""


@dataclass(frozen=True, slots=True)
class Command:
    """One command line of a directive such as `ExecStart=`."""

    prefix: str
    """The characters before the executable, such as `-`. With `:`, variables are not expanded."""
    executable: Word
    """Its value is without the prefix."""
    arguments: tuple[Word, ...]
    """Without the name for the process that follows the executable if the prefix has `@`."""


@lru_cache(maxsize=128)  # every check of an edit parses the same few files again
def directives(text: str, path: str, systemd_version: int | None = None) -> tuple[Directive, ...]:
    """Return the directives in order, without the lines that systemd ignores.

    Raises UnitFileError if systemd would refuse the file, or if a directive of `[Service]` depends on the version of
    systemd and `systemd_version` does not settle it.
    """
    parsed, section = [], ""
    for line, follows_continued_comment in _logical_lines(text):
        name, equals, rest = line.value.partition("=")
        name, where = name.strip(_BLANKS), f"{path}, line {line.line}"
        if name.startswith(".include "):
            raise UnitFileError(f"{where}: Requorum does not follow .include, which systemd no longer supports.")
        if name.startswith("["):
            if equals or not name.endswith("]"):
                raise UnitFileError(f"{where}: expected a section header such as [Service].")
            section = name[1:-1]
        elif section and name and equals:
            value, first = rest.strip(_BLANKS), len(line.value) - len(rest.lstrip(_BLANKS))
            spans = line.spans[first : first + len(value)]
            start, end = (spans[0][0], spans[-1][1]) if spans else (line.spans[-len(rest) - 1][1],) * 2
            lines = tuple(line_at(text, at) for at, _ in spans)
            parsed.append(Directive(value, start, end, line.line, spans, section, name, path, lines))
        else:
            continue
        if follows_continued_comment and section == "Service" and (systemd_version or 0) < _COMMENTS_CHANGED:
            raise UnitFileError(
                f"{path}, line {line.line - 1}: the comment ends in a backslash, so old versions of systemd ignore the "
                "next line, and later versions do not. Remove the backslash, and also that line if it is not meant to apply."
            )
    return tuple(parsed)


def effective(all_directives: Iterable[Directive], name: str, section: str = "Service") -> tuple[Directive, ...]:
    """Return the directives of a name after the last empty one, which resets the list.

    `all_directives` are those of the unit file, followed by those of its drop-ins.
    """
    kept: list[Directive] = []
    for directive in all_directives:
        if (directive.section, directive.name) == (section, name):
            kept = [*kept, directive] if directive.value else []
    return tuple(kept)


def environment(directive: Directive) -> tuple[Word, ...]:
    """Return the `NAME=value` words of `Environment=`. Like systemd, skip other words and stop at a syntax error."""
    words = []
    for word, is_closed, has_bad_escape in _split(directive):
        if not is_closed or has_bad_escape:
            break
        if _ASSIGNMENT.match(word.value):
            words.append(word)
    return tuple(words)


def words(directive: Directive) -> Iterator[Word]:
    """Yield the words of a directive. Raises UnitFileError for an unclosed quote."""
    for word, is_closed, _ in _split(directive):
        if not is_closed:
            raise UnitFileError(f"{directive.path}, line {directive.line}: a quote in {directive.name}= is not closed.")
        yield word


def commands(directive: Directive) -> tuple[Command, ...]:
    """Return the command lines of a directive such as `ExecStart=`. Raises UnitFileError for an unclosed quote."""
    lines: list[list[Word]] = [[]]
    for word in words(directive):
        if word.value == ";" and word.end - word.start == 1:
            lines.append([])
        elif word.value == "\\;" and word.end - word.start == 2:
            lines[-1].append(replace(word, value=";", spans=((word.start, word.end),)))
        else:
            lines[-1].append(word)
    parsed = []
    for first, *rest in filter(None, lines):
        prefix = match[0] if (match := _PREFIX.match(first.value)) else ""
        executable = replace(first, value=first.value[len(prefix) :], spans=first.spans[len(prefix) :])
        parsed.append(Command(prefix, executable, tuple(rest["@" in prefix :])))
    return tuple(parsed)


def split_variable(value: str) -> tuple[Word, ...]:
    """Return the words that `$NAME` becomes in a command. Their offsets are in `value`."""
    whole = Word(value, 0, len(value), 1, tuple((at, at + 1) for at in range(len(value))))
    return tuple(word for word, _, _ in _split(whole, has_c_escapes=False))


def _logical_lines(text: str) -> Iterator[tuple[Word, bool]]:
    """Yield each line joined with its continuations, and whether a comment that ends in a backslash precedes it.

    A comment between continued lines is skipped. Old versions pass it on as arguments, with which etcd does not start.
    """
    line, follows_continued_comment = None, False
    for match in _LINE.finditer(text, int(text.startswith("\ufeff"))):
        content = match[1]
        is_continued = (len(content) - len(content.rstrip("\\"))) % 2 == 1
        if content.lstrip(_BLANKS)[:1] in ("#", ";"):
            follows_continued_comment = follows_continued_comment if line else is_continued
            continue
        line = line or WordBuilder(match.start())
        for at, char in enumerate(content[:-1] + " " if is_continued else content, match.start()):
            line.add(char, at, at + 1)
        if is_continued:
            line.spans[-1] = (match.end(1) - 1, match.end())
        else:  # the last match is empty, and ends a line that is continued at the end of the file
            yield line.build(text, match.end(1)), follows_continued_comment
            line, follows_continued_comment = None, False


def _split(whole: Word, *, has_c_escapes: bool = True) -> Iterator[tuple[Word, bool, bool]]:
    """Yield each word, whether its quotes are closed, and whether it has an escape that systemd does not know."""
    text, spans, at = whole.value, whole.spans, 0
    while at < len(text):
        if text[at] in _BLANKS:
            at += 1
            continue
        word, quote_char, has_bad_escape = WordBuilder(spans[at][0]), "", False
        first = at
        while at < len(text) and (quote_char or text[at] not in _BLANKS):
            char, end = text[at], at + 1
            if char == "\\":
                char, end = _unescape(text, at) if has_c_escapes else (text[end : end + 1], end + 1)
                end = min(end, len(text))
                has_bad_escape |= char == text[at:end]
            elif char == quote_char or (not quote_char and char in "'\""):
                char, quote_char = "", "" if quote_char else char
            word.add(char, spans[at][0], spans[end - 1][1])
            at = end
        line = whole.lines[first] if isinstance(whole, Directive) else whole.line
        yield Word(word.value, word.start, spans[at - 1][1], line, tuple(word.spans)), not quote_char, has_bad_escape


def _unescape(text: str, at: int) -> tuple[str, int]:
    """Return the character of the escape at an offset, and its end. An unknown escape is returned as it is written."""
    if match := _ESCAPE.match(text, at):
        if match[1]:
            return _ESCAPED.get(match[1], match[1]), match.end()
        if code := int(match[3], 8) if match[3] else int(match[2] or match[4] or match[5], 16):
            is_byte = match[2] or match[3]
            return bytes([code]).decode("utf-8", "surrogateescape") if is_byte else chr(code), match.end()
    return text[at : at + 2], at + 2


def read_file_state(properties: Mapping[str, str]) -> str:
    """Return `UnitFileState` from the output of `systemctl show`. systemd 219 (RHEL 7) reports `bad` for a masked unit."""
    state = properties.get("UnitFileState", "")
    return "masked" if state == "bad" and properties.get("LoadState") == "masked" else state
