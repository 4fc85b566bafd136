"""Describe a change so that the same change reads the same in every run, for any operator and on any control node."""

from __future__ import annotations

import re
from collections.abc import Iterable

RECOVERY, REPORTS = "<recovery>", "<reports>"
"""The placeholders for the recovery's ID and for the cluster's reports directory."""

_OWN_RECORD = re.compile(rf"^--- .*\n\+\+\+ ((?:/var/lib/requorum|{REPORTS})/.*\.json)(?:\n[-+ @\\].*)*", re.MULTILINE)
"""The diff of a file in which a recovery describes itself: its operator, its time and the state that it found."""

_QUOTED_LOCAL_PATH = re.compile(r"'((?:backup/|<)[^'\n]*)'")
"""A path on the control node, which is quoted only on a machine where its directory has special characters."""

_VOLATILE = tuple(
    (re.compile(pattern), replacement)
    for pattern, replacement in (
        (rf"-\d+\.\d+-(?={RECOVERY})", "-"),  # the Raft term and index in a backup's name
        (r"(keeps etcd down on this host: ).*", r"\1a recovery."),
        (r"(append a hard state to \S+/)\S+ at byte \d+: [0-9a-f]+", r"\1<last segment>"),
        (r"(save the original segment as \S+/)\S+", r"\1<last segment>"),
        (r"(compare every key) at revision \d+", r"\1"),
        (r"(--bump-revision) \d+", r"\1 <amount>"),  # it grows while a cluster that is to be replaced accepts writes
        (r"(compacted revision by) \d+", r"\1 <amount>"),
        (r"(has replaced process) \d+", r"\1 <PID>"),
        (r"\b\d{4}-?\d\d-?\d\d[T _-]?\d\d:?\d\d:?\d\d(\.\d+)?Z?", "<time>"),
    )
)


def stable_text(shown: str, placeholders: Iterable[tuple[str, str]]) -> str:
    """Return the description of a change without what differs from run to run.

    Args:
        shown: the description in the journal.
        placeholders: the run's names and paths, each with what replaces it, in the order in which to replace them.
    """
    for text, placeholder in placeholders:
        shown = shown.replace(text, placeholder)
    shown = _QUOTED_LOCAL_PATH.sub(r"\1", shown)
    shown = _OWN_RECORD.sub(r"write \1", shown)
    for pattern, replacement in _VOLATILE:
        shown = pattern.sub(replacement, shown)
    return shown


def heading(text: str) -> str:
    """Return a change in one line. For a diff, that names the file."""
    first, second, *_ = [*text.splitlines(), "", ""]
    return f"write {second[4:]}" if first.startswith("--- ") and second.startswith("+++ ") else first
