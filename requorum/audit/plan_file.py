"""plan.json: what an approver reads and `--plan-file` enforces. The keys are a stored format."""

import json
import re
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass, field

from requorum.audit import plan_legacy
from requorum.audit.decoding import FieldError, decode
from requorum.audit.journal.records import ChangeValues

NAME = "plan.json"
FORMAT, VERSION = "requorum-plan", 1
MAX_BYTES = 16 * 2**20

RECOVERY, REPORTS = "<recovery>", "<reports>"
"""The placeholders for the recovery's ID and for the cluster's reports directory."""

_QUOTED_LOCAL_PATH = re.compile(r"'((?:backup/|<)[^'\n]*)'")
"""A path on the control node, which is quoted only on a machine where its directory has special characters."""
_RAFT_POSITION = re.compile(rf"-\d+\.\d+-(?={RECOVERY})")
"""The term and index in a backup's name."""
_TIME = re.compile(r"\b20\d\d-?\d\d-?\d\d[T _-]?\d\d:?\d\d:?\d\d(?![\da-f])(\.\d+)?Z?")
"""A time, such as the name of another run."""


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
    """The lines of its command or diff. They are for readers."""
    compared: ChangeValues | None = None
    """None in the plans of releases up to 0.10.0."""

    @property
    def text(self) -> str:
        return "\n".join(self.change)

    @property
    def values(self) -> ChangeValues:
        return self.compared or plan_legacy.values_of(self.text)

    @property
    def key(self) -> tuple[str, str, ChangeValues]:
        """Changes with equal keys are the same."""
        return self.step, self.host, self.values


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

    @property
    def has_values(self) -> bool:
        return all(change.compared for change in self.changes)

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


def with_placeholders(text: str, placeholders: Iterable[tuple[str, str]]) -> str:
    """Return a change's description, or one of its values, without the names and paths that depend on the run.

    Args:
        placeholders: the run's names and paths, each with what replaces it, in the order in which to replace them.
    """
    for name, placeholder in placeholders:
        text = text.replace(name, placeholder)
    text = _QUOTED_LOCAL_PATH.sub(r"\1", text)
    text = _RAFT_POSITION.sub("-", text)
    return _TIME.sub("<time>", text)


def as_planned(
    shown: str, compared: ChangeValues | None, placeholders: Sequence[tuple[str, str]]
) -> tuple[str, ChangeValues]:
    """Return the text and the values that a plan has for a change of the journal. Without values, its text stands for them."""
    if compared is None:
        text = plan_legacy.stored_text(shown, placeholders)
        return text, plan_legacy.values_of(text)
    return with_placeholders(shown, placeholders), compared.map(lambda value: with_placeholders(value, placeholders))


def with_hidden_differences(text: str, own: ChangeValues, other: ChangeValues) -> str:
    """Return a change's description, and a line for each value in which it differs from another but which it does not show."""
    lines = [text]
    if own.kind == other.kind:
        for name in own.values | other.values:
            value = own.values.get(name, "")
            is_shown = "\n" in value or (value != "" and value in text)
            if value != other.values.get(name, "") and not is_shown:
                lines.append(f"({name}: {value or 'none'})")
    return "\n".join(lines)


def heading(text: str) -> str:
    """Return a change in one line. For a diff, that names the file."""
    first, second, *_ = [*text.splitlines(), "", ""]
    return f"write {second[4:]}" if first.startswith("--- ") and second.startswith("+++ ") else first
