"""Problems in an inventory, each with its line and its fix."""

import re
import unicodedata
from dataclasses import dataclass
from pathlib import Path

from requorum.common.parsing.identity import AGE_SECRET
from requorum.common.parsing.utf8 import printable
from requorum.common.text import name_some, truncate
from requorum.inventory.hints import ETCD_PASSWORD_FIX, PASSWORD_FIX

_MAX_LENGTH = 80
_MAX_LISTED = 3
MAX_SHOWN = 6
"""How many errors or warnings of one file are printed."""
_SECRETS = (
    re.compile(r"((?:pass|passw(?:or)?d|passphrase|pwd?|secret)[:=]|PRIVATE KEY-----).+", re.IGNORECASE | re.DOTALL),
    re.compile(r"(:)(?!//)[^\s:]+(?=@)"),
)
"""A password that is joined to its name, a pasted private key, and the password in `user:password@host`."""


def _without_secrets(text: str) -> str:
    for secret in _SECRETS:
        text = secret.sub(r"\1…", text)
    return AGE_SECRET.sub("…", text)


def quoted(text: str) -> str:
    """Return the text quoted, shortened and escaped for a terminal, without any password in it."""
    shortened = truncate(_without_secrets(text), _MAX_LENGTH)
    return f"'{printable(shortened)}'"


def invisible_advice(text: str) -> str:
    """Return a fix that lists the invisible characters in the text, or "" if it has none.

    Line breaks and tabs do not count as invisible.
    """
    invisible = [char for char in dict.fromkeys(text) if not char.isprintable() and char not in "\n\r\t"]
    if not invisible:
        return ""
    listed = [f"U+{ord(char):04X} ({_name(char)})" for char in invisible]
    return f"remove the invisible characters: {name_some(listed, _MAX_LISTED)}; retyping the text is the safest way"


def _name(char: str) -> str:
    if unicodedata.category(char) == "Cs":
        return "a lone surrogate"
    return unicodedata.name(char, "a control character" if unicodedata.category(char) == "Cc" else "unnamed")


@dataclass(frozen=True, slots=True)
class InventoryProblem:
    """One error in an inventory: where it is, what was expected, what was found, and how to fix it."""

    path: Path
    line: int
    field: str
    expected: str
    found: str
    fix: str

    def __str__(self) -> str:
        where = _locate(self.path, self.line, self.field)
        return f"{where}: expected {self.expected}, found {self.found}; fix: {self.fix}"


def _locate(path: Path, line: int, field: str) -> str:
    return f"{printable(str(path))}:{line}: {printable(_without_secrets(field))[:_MAX_LENGTH]}"


def password_problem(path: Path, line: int, field: str) -> InventoryProblem:
    """Return the problem of a password in the inventory. It does not contain the password."""
    field = re.split(r"[\s:=]", field)[0] or "inventory"
    fix = ETCD_PASSWORD_FIX if field.startswith("etcd.auth") else PASSWORD_FIX
    return InventoryProblem(path, line, field, "no password in an inventory", "one", fix)


class InventoryError(Exception):
    """The inventory cannot be used. `problems` lists every problem found, in file order."""

    def __init__(self, problems: tuple[InventoryProblem, ...]) -> None:
        super().__init__(problems)
        self.problems = problems

    def __str__(self) -> str:
        return "\n".join(_shorten([str(problem) for problem in self.problems], "error"))


def _shorten(messages: list[str], noun: str) -> list[str]:
    """Return the first messages, and a line that counts the others. That line never stands for a single message."""
    if len(messages) <= MAX_SHOWN + 1:
        return messages
    return [*messages[:MAX_SHOWN], f"The file has {len(messages) - MAX_SHOWN:,} more {noun}s. Correct these first."]


class Problems:
    """Collect the problems of one file, so that they can all be reported at once."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._all: list[InventoryProblem] = []
        self._passwords: dict[int, InventoryProblem] = {}
        self._warnings: list[str] = []

    @property
    def warnings(self) -> list[str]:
        """Mistakes with which the file still loads, because a release has accepted them."""
        return _shorten(self._warnings, "warning")

    def add(self, line: int, field: str, expected: str, found: str, fix: str) -> None:
        """Record one problem. `line` counts from 1."""
        self._all.append(InventoryProblem(self.path, line, field, expected, found, fix))

    def warn(self, line: int, field: str, text: str) -> None:
        self._warnings.append(f"{_locate(self.path, line, field)}: {text}")

    def add_password(self, line: int, field: str) -> None:
        """Record a password. No other problem of its line is reported, as that might show a part of the password."""
        self._passwords.setdefault(line, password_problem(self.path, line, field))

    def error(self) -> InventoryError | None:
        """Return one error with all distinct problems in file order, or None if there are none."""
        problems = [
            *(problem for problem in self._all if problem.line not in self._passwords),
            *self._passwords.values(),
        ]
        if not problems:
            return None
        return InventoryError(tuple(sorted(dict.fromkeys(problems), key=lambda problem: problem.line)))
