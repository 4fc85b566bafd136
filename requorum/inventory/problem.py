"""Problems in an inventory, each with its line and its fix."""

from __future__ import annotations

import unicodedata
from dataclasses import dataclass
from pathlib import Path

_MAX_LENGTH = 80
_MAX_LISTED = 3


def quoted(text: str) -> str:
    """Return the text quoted, shortened and escaped for a terminal."""
    shortened = text if len(text) <= _MAX_LENGTH else text[: _MAX_LENGTH - 1] + "…"
    return f"'{printable(shortened)}'"


def printable(text: str) -> str:
    """Return the text with every unprintable or control character escaped."""
    return "".join(char if char.isprintable() else char.encode("unicode_escape").decode("ascii") for char in text)


def invisible_advice(text: str) -> str:
    """Return a fix that lists the invisible characters in the text, or "" if it has none.

    Line breaks and tabs do not count as invisible.
    """
    invisible = [char for char in dict.fromkeys(text) if not char.isprintable() and char not in "\n\r\t"]
    if not invisible:
        return ""
    listed = [f"U+{ord(char):04X} ({_name(char)})" for char in invisible[:_MAX_LISTED]]
    listed += ["more"] * (len(invisible) > _MAX_LISTED)
    return f"remove the invisible characters: {', '.join(listed)}; retyping the text is the safest way"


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
        where = f"{printable(str(self.path))}:{self.line}: {printable(self.field)[:_MAX_LENGTH]}"
        return f"{where}: expected {self.expected}, found {self.found}; fix: {self.fix}"


class InventoryError(Exception):
    """The inventory cannot be used. `problems` lists every problem found, in file order."""

    def __init__(self, problems: tuple[InventoryProblem, ...]) -> None:
        super().__init__(problems)
        self.problems = problems

    def __str__(self) -> str:
        return "\n".join(str(problem) for problem in self.problems)


class Problems:
    """Collect the problems of one file, so that they can all be reported at once."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._all: list[InventoryProblem] = []

    def add(self, line: int, field: str, expected: str, found: str, fix: str) -> None:
        """Record one problem. `line` counts from 1."""
        self._all.append(InventoryProblem(self.path, line, field, expected, found, fix))

    def error(self) -> InventoryError | None:
        """Return one error with all distinct problems in file order, or None if there are none."""
        if not self._all:
            return None
        return InventoryError(tuple(sorted(dict.fromkeys(self._all), key=lambda problem: problem.line)))
