"""Read the facts that a journal stores only as text: most are from the first release, which lacked some typed fields.

Releases up to 0.7.0 store the statement of loss that way. Only this module and `plan_legacy` match message text.
The texts below are a stored format: do not reword them.

A record is upgraded in memory only. The hash chain covers the bytes in the file, so it still verifies.
"""

import re
import shlex
from collections.abc import Container
from typing import Any

from requorum.audit.journal.records import (
    ABORT_TOO_LATE,
    AssessedLoss,
    ChangeEnded,
    LossExtent,
    Noted,
    NoteTopic,
    PhaseEnded,
    Record,
    RunOutline,
    VerdictGiven,
)
from requorum.common.text import diff_path

WRITABLE = "writes are possible again"
TAKEN_BACK = "the way back was taken: "
NOT_TAKEN_BACK = "THE WAY BACK DID NOT COME TO ITS END: "
BY_HAND = "by hand: "
FINISH = "finish the recovery: the same command without --abort"
NEVER_WRITTEN = (
    "nothing was ever written to it by the v3 API: it is new, holds v2 data only, or every member was emptied and founded "
    "it again"
)

NOT_ASKED = "`confirm: false` in the inventory"
_WITHOUT_BUMP = (
    "Clients that saw a higher revision miss events silently.",
    "Requorum has restarted the control plane, but no other client",
    "etcd's revision may have gone back",
)
"""Each task for lack of a bump has one of these."""
_SINCE_SNAPSHOT = ("Every write since the snapshot was taken", "Every write after the snapshot's revision")
_UNREAD_WRITES = "How many there were is unknown."
_LOSSLESS = (
    r"None\.( .*)?",
    r"Every acknowledged write in the WAL of \S+ is kept\.",
    r"The data of every voting member was read, so no write is unaccounted for\.",
    r"No write is unaccounted for: .*",
    r"\S+ lost its leader at .* UTC\.",
    r"It is not known when \S+ lost its leader\.",
    r"The survivor has every write that is on .*",
    r"The other cluster on .* is discarded\. No user has written to it\.",
)
"""The lines of a statement of loss that report none."""

_TOPICS: dict[str, NoteTopic] = {
    WRITABLE: "writable",
    TAKEN_BACK: "rolled-back",
    NOT_TAKEN_BACK: "rollback-failed",
    BY_HAND: "manual-task",
}


def derive_fields(record: Record, stored: Container[str]) -> dict[str, Any]:
    """Return values for the typed fields that are not among the `stored` ones, derived from the record's text."""
    fields = _derive_first_release(record, stored)
    if isinstance(record, VerdictGiven | RunOutline) and record.loss and record.assessed_loss is None:
        fields["assessed_loss"] = _parse_loss(record.loss, is_restated=not record.forces)
    if isinstance(record, Noted) and record.is_lasting and "cause" not in stored:
        fields["cause"] = "reused-revisions" if any(text in record.text for text in _WITHOUT_BUMP) else ""
    return fields


def _derive_first_release(record: Record, stored: Container[str]) -> dict[str, Any]:
    match record:
        case Noted() if "topic" not in stored:
            return {"topic": note_topic(record.text)}
        case VerdictGiven() if "never_written" not in stored:
            return {"never_written": NEVER_WRITTEN in record.proof}
        case PhaseEnded() if "codes" not in stored:
            return {"codes": (ABORT_TOO_LATE,) if FINISH in record.advice.splitlines() else ()}
        case ChangeEnded() if "writes" not in stored:
            return {"writes": _written_path(record.shown), "removes": _only_argument("rm", record.shown)}
    return {}


def _parse_loss(text: str, *, is_restated: bool) -> AssessedLoss:
    """Return the value of a statement of loss. It is none only if every line is known to report none."""
    lines = [line.removeprefix("Within the kept history: ") for line in text.splitlines()]
    extent: LossExtent = "unknown"
    if all(re.fullmatch("|".join(_LOSSLESS), line) for line in lines):
        extent = "none"
    elif text.startswith(_SINCE_SNAPSHOT):
        extent = "since-snapshot"
    reasons = tuple(re.sub(r"^(None|Unknown)\. ?", "", text).splitlines())
    return AssessedLoss(extent, reasons, has_unread_writes=_UNREAD_WRITES in text, is_restated=is_restated)


def note_topic(text: str) -> NoteTopic:
    """Return the topic that the first release expressed by the start of a note, or "" if there is none."""
    return next((topic for prefix, topic in _TOPICS.items() if text.startswith(prefix)), "")


def _written_path(shown: str) -> str:
    """Return the path of a file write, which was shown as a diff or, if the diff was empty, as ``write PATH``."""
    return diff_path(shown) if shown.startswith("--- ") else _only_argument("write", shown)


def _only_argument(command: str, shown: str) -> str:
    """Return PATH if `shown` is exactly ``COMMAND PATH``, otherwise ""."""
    if not shown.startswith(f"{command} "):
        return ""
    try:
        _, path = shlex.split(shown)
    except ValueError:  # an open quote, or more than one argument
        return ""
    return path
