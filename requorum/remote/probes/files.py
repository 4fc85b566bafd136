"""Read files byte for byte, and tell a missing file from an unreadable one."""

import base64
from collections.abc import Mapping
from dataclasses import dataclass, field

from requorum.common.shell import shell_script

PRINT_CONTENT = shell_script("remote/probes/files.sh")
"""Shell: `print_content NAME [PATH]` prints the line that `parse_files` reads."""


@dataclass(frozen=True, slots=True)
class Files:
    texts: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The content by path. Bytes that are not UTF-8 are surrogate escapes."""
    missing: tuple[str, ...] = ()
    unreadable: Mapping[str, str] = field(default_factory=dict)
    """Why a file could not be read, by path."""
    answers: Mapping[str, str] = field(default_factory=dict, repr=False)
    """What other programs report about the settings, by topic. It is never recorded."""

    def __or__(self, other: Files) -> Files:
        texts, unreadable = {**self.texts, **other.texts}, {**self.unreadable, **other.unreadable}
        return Files(texts, (*self.missing, *other.missing), unreadable, {**self.answers, **other.answers})

    def __contains__(self, path: str) -> bool:
        """Return whether an attempt was made to read a file."""
        return path in self.texts or path in self.missing or path in self.unreadable


def parse_files(output: str) -> Files:
    """Parse the lines of `print_file`, and ignore all others. Raises ValueError for damaged content."""
    texts, missing, unreadable, answers = {}, [], {}, {}
    for line in output.split("\n"):
        key, _, value = line.partition("=")
        if key == "file":
            content, _, path = value.partition(" ")
            texts[path] = base64.b64decode(content, validate=True).decode("utf-8", "surrogateescape")
        elif key == "answer":
            content, _, topic = value.partition(" ")
            answers[topic] = base64.b64decode(content, validate=True).decode("utf-8", "replace")
        elif key == "missing":
            missing.append(value)
        elif key == "unreadable":
            path, _, reason = value.rpartition(": ")
            unreadable[path] = reason
    return Files(texts, tuple(missing), unreadable, answers)
