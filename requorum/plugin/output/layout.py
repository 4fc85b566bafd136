"""Lay out text for a terminal or a log file.

Prose is wrapped at spaces. Commands, paths and anything in backticks are never broken, so they can be pasted.
"""

import re
from collections.abc import Iterable, Sequence
from typing import TypeVar

from requorum.common.text import align

WIDTH = 80
LABEL_WIDTH = 10
"""The column in which the text of a labelled line starts."""
_width = WIDTH

_Key = TypeVar("_Key")
_Value = TypeVar("_Value")

_WORD = re.compile(r"(?:`[^`]*`|\S)+")
"""A unit that stays on one line: a word, or a span in backticks with the punctuation around it."""
_PATH = re.compile(r"/(?:[^:/]*[^:/\s]/)+[^\s/]*\w")
"""A line that is only an absolute path. Its directories may have spaces."""
_SENTENCE_END = re.compile(r"[^\s.][.:?]$")
_PROGRAM = re.compile(
    r"([A-Z][A-Z0-9_]*=\S*|sudo|ssh\S*|scp|systemctl|journalctl|etcdctl\d?|etcdutl|docker|podman|oc|openssl|master-\w+"
    r"|pytest|python3?|cp|mv|rm|cat|ls|mkdir|chown|chmod|restorecon|yum|mount|tar) "
)
_SHELL_SYNTAX = re.compile(r" (--?[A-Za-z]|\|\|? |&& |>>? |\$\()")


def set_width(columns: int = WIDTH) -> None:
    global _width
    _width = columns


def is_command(line: str) -> bool:
    """Return whether a line of a message is a command. This affects only line wrapping.

    An indented line always counts as one. So does a line that looks like shell and does not end like a sentence.
    """
    if line[:1].isspace():
        return True
    if _SENTENCE_END.search(line) or re.match(r"[A-Z][a-z]*\b", line):
        return False
    return bool(_PROGRAM.match(line) or _SHELL_SYNTAX.search(re.sub(r"`[^`]*`", "", line)))


def wrap(text: str, first: str = "", rest: str | None = None, *, columns: int = 0) -> str:
    """Wrap the prose in `text`. The first line starts with `first`, the others with `rest` (default: as many spaces)."""
    indent = " " * len(first) if rest is None else rest
    lines: list[str] = []
    for source in text.strip("\n").splitlines() or [""]:
        prefix = indent if lines else first
        if is_command(source):
            lines.append(f"{prefix}{'  ' if lines else ''}{source[2:] if source.startswith('  ') else source}")
            continue
        words: list[str] = []
        for word in [source] if _PATH.fullmatch(source) else _WORD.findall(source):
            if words and len(prefix) + len(" ".join([*words, word])) > (columns or _width):
                lines.append(prefix + " ".join(words))
                prefix = indent
                words = []
            words.append(word)
        lines.append(prefix + " ".join(words))
    return "\n".join(line.rstrip() for line in lines)


def flowed(text: str) -> str:
    """Return the text with consecutive sentences joined into a paragraph. Commands and lists keep their lines."""
    lines: list[str] = []
    for line in text.split("\n"):
        follows_prose = lines and lines[-1].endswith((".", ":")) and not is_command(lines[-1])
        if follows_prose and re.match(r"[A-Z][a-z]*,? .*[.:]$", line):
            lines[-1] += f" {line}"
        else:
            lines.append(line)
    return "\n".join(lines)


def grouped(pairs: Iterable[tuple[_Key, _Value]]) -> dict[_Key, list[_Value]]:
    """Return the values of each key, in the order in which they first appear."""
    groups: dict[_Key, list[_Value]] = {}
    for key, value in pairs:
        groups.setdefault(key, []).append(value)
    return groups


def merge_hosts(items: Iterable[tuple[str, str]], hosts: Sequence[str]) -> list[tuple[str, str]]:
    """Merge the labelled texts that differ only in the host with which they begin."""
    pairs = []
    for label, text in items:
        host = next((name for name in hosts if text.startswith((f"{name}. ", f"{name}: "))), "")
        pairs.append(((label, text.removeprefix(host)), host))
    return [(label, ", ".join(unique(names)) + rest) for (label, rest), names in grouped(pairs).items()]


def labelled(label: str, *messages: str) -> str:
    """Return messages in a column to the right of a label, each starting on a new line."""
    return wrap("\n".join(messages), f"{label:{LABEL_WIDTH - 1}} ", " " * LABEL_WIDTH)


def table(rows: Sequence[Sequence[str]]) -> str:
    return "\n".join(align(rows))


def flatten(text: str) -> str:
    return " ".join(text.split())


def sentence(text: str) -> str:
    """Return the text with a full stop at its end, unless it has one or ends with a command."""
    text = text.rstrip()
    ends_with_command = "\n" in text and is_command(text.rpartition("\n")[2])
    if not text or text.endswith((".", "?", "!")) or ends_with_command:
        return text
    return f"{text}."


def unique(messages: Iterable[str]) -> tuple[str, ...]:
    """Return the messages in order, without empty ones and repeats."""
    return tuple(dict.fromkeys(message for message in messages if message.strip()))


def status_and_number(status: str, number: float | str, width: int) -> str:
    """Return a status with a step's number aligned to the right. A number such as 58.5 takes room from the status."""
    return f"{status} {number:>{max(0, width - len(status) - 1)}}"
