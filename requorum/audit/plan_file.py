"""plan.json: what an approver reads and `--plan-file` enforces. The keys are a stored format."""

import json
import re
from collections.abc import Iterable
from dataclasses import asdict, dataclass, field, replace

from requorum.audit.decoding import FieldError, decode

NAME = "plan.json"
FORMAT, VERSION = "requorum-plan", 1
MAX_BYTES = 16 * 2**20

RECOVERY, REPORTS = "<recovery>", "<reports>"
"""The placeholders for the recovery's ID and for the cluster's reports directory."""

_OWN_RECORD = re.compile(rf"^--- .*\n\+\+\+ ((?:/var/lib/requorum|{REPORTS})/.*\.json)(?:\n[-+ @\\].*)*", re.MULTILINE)
"""The diff of a file in which a recovery describes itself: its operator, its time and the state that it found."""

_QUOTED_LOCAL_PATH = re.compile(r"'((?:backup/|<)[^'\n]*)'")
"""A path on the control node, which is quoted only on a machine where its directory has special characters."""

_WHOLE_MOVE = re.compile(r"^(mv .*)/\* (.*(?<!/log)(?<!/log'))/    \(all but .*\)$")
"""Up to release 0.6.0, a move aside also took other programs' files. A plan that allows that covers today's move."""

_BUMP = re.compile(r"(--bump-revision|compacted revision by) (?:\d+|<amount>)")
"""A plan has no key for a revision bump. In a restore, only the text of a change shows it."""

_VOLATILE = tuple(
    (re.compile(pattern), replacement)
    for pattern, replacement in (
        (rf"-\d+\.\d+-(?={RECOVERY})", "-"),  # the Raft term and index in a backup's name
        (r"(keeps etcd down on this host: ).*", r"\1a recovery."),
        (r"(append a hard state to \S+/)\S+ at byte \d+: [0-9a-f]+", r"\1<last segment>"),
        (r"(save the original segment as \S+/)\S+", r"\1<last segment>"),
        (r"(compare every key) at revision \d+", r"\1"),
        (_BUMP, r"\1 <amount>"),  # it grows while a cluster that is to be replaced accepts writes
        (r"(has replaced process) \d+", r"\1 <PID>"),
        (r"\b\d{4}-?\d\d-?\d\d[T _-]?\d\d:?\d\d:?\d\d(\.\d+)?Z?", "<time>"),
    )
)


class PlanFileError(ValueError):
    """A file is not a plan that this version can use. The message continues a sentence that begins with the file's name."""


@dataclass(frozen=True)
class Basis:
    """The state of the cluster that a plan is for, and the decisions that follow from it."""

    verdict: str
    survivor: str
    data_loss: list[str]
    roles: dict[str, list[str]]
    """By host."""
    cluster_id: str
    members: list[str]
    """Each member's ID and peer URLs. A host that rejoins gets a new ID, so a later outage has another list."""
    removals: list[str]
    """The IDs of the members that a cluster with quorum will remove."""
    last_wal_index: int
    """Where the data of a survivor that will be forced ends; 0 with quorum, where it keeps growing."""
    finished_recoveries: list[str]
    """What earlier recoveries have left on the survivor at their end: a snapshot, or the record of a restore."""
    site_files: dict[str, str]
    """The SHA-256 of each source file of the site steps."""
    snapshot: str = ""
    """The SHA-256 of the snapshot that a restore starts from. A restore has no `survivor`."""
    decisions: list[str] = field(default_factory=list)
    """The flags that the plan was made with, such as `--lost etcd-1`."""


@dataclass(frozen=True)
class PlannedChange:
    number: str
    title: str
    step: str
    host: str
    change: list[str]
    """The lines of its command or diff, as `stable_text` returns them."""

    @property
    def key(self) -> tuple[str, str, str]:
        """The step, the host and the text. Changes with equal keys are the same."""
        return self.step, self.host, "\n".join(self.change)

    @property
    def is_bump(self) -> bool:
        return any(map(_BUMP.search, self.change))


@dataclass(frozen=True)
class Plan:
    cluster: str
    run: str
    operator: str
    requorum: str
    """The version that made the plan."""
    summary: list[str]
    """The summary that `--plan` printed. It is for readers, and is not compared."""
    basis: Basis
    changes: list[PlannedChange]

    def as_bytes(self) -> bytes:
        text = json.dumps({"format": FORMAT, "version": VERSION, **asdict(self)}, indent=2, ensure_ascii=False)
        return f"{text}\n".encode("utf-8", "backslashreplace")


def parse(content: bytes) -> Plan:
    """Return the plan in a file's content. Raises PlanFileError."""
    if len(content) > MAX_BYTES:
        raise PlanFileError("is too large to be a plan")
    try:
        data = json.loads(content)
    except (ValueError, RecursionError) as error:
        raise PlanFileError(f"is damaged or is not a plan: it is not valid JSON ({error})") from None
    if not isinstance(data, dict) or data.get("format") != FORMAT:
        raise PlanFileError("is not a plan of Requorum")
    if data.get("version") != VERSION:
        raise PlanFileError(f"has format version {data.get('version')}, but this Requorum reads version {VERSION}")
    try:
        return decode(Plan, data)
    except FieldError as error:
        raise PlanFileError(f"is damaged: {error}") from None


def in_present_words(plan: Plan) -> Plan:
    """Return a plan with its changes described as this version describes them."""
    changes = [replace(planned, change=list(map(_as_move_of_member, planned.change))) for planned in plan.changes]
    return replace(plan, changes=changes)


def _as_move_of_member(shown: str) -> str:
    return _WHOLE_MOVE.sub(r"\1/member \2/    (only etcd's own files)", shown)


def stable_text(shown: str, placeholders: Iterable[tuple[str, str]]) -> str:
    """Return the description of a change without what differs from run to run.

    Args:
        shown: the description in the journal.
        placeholders: the run's names and paths, each with what replaces it, in the order in which to replace them.
    """
    for text, placeholder in placeholders:
        shown = shown.replace(text, placeholder)
    shown = _QUOTED_LOCAL_PATH.sub(r"\1", shown)
    shown = _OWN_RECORD.sub(r"write \1", _as_move_of_member(shown))
    for pattern, replacement in _VOLATILE:
        shown = pattern.sub(replacement, shown)
    return shown


def heading(text: str) -> str:
    """Return a change in one line. For a diff, that names the file."""
    first, second, *_ = [*text.splitlines(), "", ""]
    return f"write {second[4:]}" if first.startswith("--- ") and second.startswith("+++ ") else first
