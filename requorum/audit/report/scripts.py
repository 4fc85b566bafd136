"""Collect the scripts of a page, so that it shows each of them once. No I/O.

Most scripts begin with the same shell functions. Those are shown once too, as shared parts to which the scripts link.
Invariant: a script's pieces, with each shared part in its place, are exactly the text that was run.
"""

import re
from collections import defaultdict
from dataclasses import dataclass
from itertools import groupby

_LONGEST_INLINE = 300
"""A shorter command is shown where it ran, and a shorter part in its script."""
_FUNCTION = re.compile(r"^(\w+)\(\) [{(]", re.MULTILINE)
_LINE_AT_TOP_LEVEL = re.compile(r"^(?=[^\s})])", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class SharedPart:
    number: int
    text: str

    @property
    def title(self) -> str:
        """Its number, with the first functions that it defines."""
        names = _FUNCTION.findall(self.text)
        listed = ", ".join(names[:2]) + (", …" if names[2:] else "")
        return f"part {self.number}: {listed}" if names else f"part {self.number}"


@dataclass(frozen=True, slots=True)
class Script:
    number: int
    text: str
    pieces: tuple[str | SharedPart, ...]


@dataclass(frozen=True, slots=True)
class Listing:
    scripts: list[Script]
    parts: list[SharedPart]


class Scripts:
    """The long commands that a page has referred to so far."""

    def __init__(self) -> None:
        self._numbers: dict[str, int] = {}

    def refer_to(self, command: str) -> int:
        """Return the number under which a command is listed; 0 if it is short enough to be shown in its place."""
        if len(command) <= _LONGEST_INLINE:
            return 0
        return self._numbers.setdefault(command, len(self._numbers) + 1)

    def list_all(self) -> Listing:
        blocks_by_script = {script: _LINE_AT_TOP_LEVEL.split(script) for script in self._numbers}
        users: dict[str, set[int]] = defaultdict(set)
        for script, blocks in blocks_by_script.items():
            for block in blocks:
                users[block].add(self._numbers[script])

        parts: dict[str, SharedPart] = {}
        scripts = []
        for script, blocks in blocks_by_script.items():
            pieces: list[str | SharedPart] = []
            # Neighbouring blocks that the same scripts have form one part.
            for numbers, neighbours in groupby(blocks, key=users.__getitem__):
                text = "".join(neighbours)
                if len(numbers) > 1 and len(text) > _LONGEST_INLINE:
                    pieces.append(parts.setdefault(text, SharedPart(len(parts) + 1, text)))
                else:
                    pieces.append(text)
            scripts.append(Script(self._numbers[script], script, tuple(pieces)))
        return Listing(scripts, list(parts.values()))
