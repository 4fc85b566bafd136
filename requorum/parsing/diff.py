"""A unified diff that shows redacted lines in place of the real ones."""

from __future__ import annotations

from collections.abc import Callable
from difflib import SequenceMatcher

from requorum.parsing.urls import HIDDEN


def unified_hunks(old: str, new: str, redact: Callable[[str], str]) -> list[str]:
    """Return the lines of the hunks, with one line of context. `redact` takes a whole text and keeps its line breaks."""
    real = [_lines(old), _lines(new)]
    before, after = (_shown(lines, redact) for lines in real)
    hunks = []
    for group in SequenceMatcher(None, real[0], real[1]).get_grouped_opcodes(1):
        hunks.append(f"@@ -{_range(group[0][1], group[-1][2])} +{_range(group[0][3], group[-1][4])} @@")
        for kind, old_start, old_end, new_start, new_end in group:
            hunks += [f"{' ' if kind == 'equal' else '-'}{line}" for line in before[old_start:old_end]]
            hunks += [f"+{line}" for line in after[new_start:new_end] if kind != "equal"]
    return hunks


def _lines(text: str) -> list[str]:
    *complete, last = text.split("\n")
    return [*(f"{line}\n" for line in complete), *([last] if last else [])]


def _shown(lines: list[str], redact: Callable[[str], str]) -> list[str]:
    shown = _lines(redact("".join(lines))) if lines else []
    return [line.removesuffix("\n") for line in shown] if len(shown) == len(lines) else [HIDDEN] * len(lines)


def _range(start: int, end: int) -> str:
    return str(end) if end - start == 1 else f"{start + (end > start)},{end - start}"
