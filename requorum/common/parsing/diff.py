"""Compare texts line by line: a unified diff that shows redacted lines, and a three-way merge."""

from collections.abc import Callable
from difflib import SequenceMatcher

from requorum.common.parsing.urls import HIDDEN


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


def merge_edits(base: str, ours: str, theirs: str) -> str | None:
    """Apply the changes from `base` to `ours` to `theirs`. Returns None if both changed the same lines."""
    lines, result = base.splitlines(keepends=True), theirs.splitlines(keepends=True)
    new = ours.splitlines(keepends=True)
    same = SequenceMatcher(None, lines, result, autojunk=False).get_matching_blocks()
    changes = SequenceMatcher(None, lines, new, autojunk=False).get_opcodes()
    # Go backwards, so that the line numbers of the remaining changes stay valid.
    for kind, start, end, new_start, new_end in reversed(changes):
        if kind == "equal":
            continue
        shift = next((b - a for a, b, size in same if a <= start and end <= a + size and size), None)
        if shift is None:
            return None
        result[start + shift : end + shift] = new[new_start:new_end]
    return "".join(result)
