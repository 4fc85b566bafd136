"""A three-way merge of text, line by line."""

from __future__ import annotations

from difflib import SequenceMatcher


def merge_edits(base: str, ours: str, theirs: str) -> str | None:
    """Apply the changes from `base` to `ours` to `theirs`. Returns None if both changed the same lines."""
    lines, result = base.splitlines(keepends=True), theirs.splitlines(keepends=True)
    new = ours.splitlines(keepends=True)
    same = SequenceMatcher(None, lines, result, autojunk=False).get_matching_blocks()
    # Go backwards, so that the line numbers of the remaining changes stay valid.
    for kind, start, end, new_start, new_end in reversed(
        SequenceMatcher(None, lines, new, autojunk=False).get_opcodes()
    ):
        if kind == "equal":
            continue
        shift = next((b - a for a, b, size in same if a <= start and end <= a + size and size), None)
        if shift is None:
            return None
        result[start + shift : end + shift] = new[new_start:new_end]
    return "".join(result)
