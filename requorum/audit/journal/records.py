"""The records of a journal: one frozen class for each kind. No I/O.

Kinds and field names are a stored format. Times are UTC in ISO 8601 with a final Z. `step` is a step's ID as pytest
shows it, such as ``test_fence[etcd-1.example.com]``; it is empty outside of steps.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import ClassVar, Literal, get_args

from requorum.common.rescued import Rescued

Phase = Literal["precondition", "action", "postcondition"]
StepOutcome = Literal["passed", "failed", "blocked", "interrupted", "deferred", "skipped"]
ChangeResult = Literal["held", "done", "failed", "unknown", "skipped", "planned"]
NoteTopic = Literal["", "writable", "rolled-back", "rollback-failed", "assumption", "manual-task", "postponed"]
TaskCause = Literal["", "lost-writes", "reused-revisions"]
Mode = Literal["recovery", "abort", "preconditions", "plan", "checks", "trial", "restore-test"]
"""Only a journal has "trial". The steps of `--run-step` run as in a recovery."""
MemberState = Literal[
    "serving",
    "not-serving",
    "stopped",
    "fenced",
    "forced",
    "joining",
    "restarting",
    "started",
    "restored",
    "unreachable",
    "unknown",
]
DataState = Literal["", "intact", "gone", "damaged", "hidden", "other-history"]
NoReturn = Literal["", "possible", "passed"]
Availability = Literal["read", "missing", "damaged", "unread", "unrecorded"]
LossExtent = Literal["none", "unknown", "some", "since-snapshot"]
"""What is established about lost writes. Each value outweighs those before it."""
Severity = Literal["failure", "warning", "note"]
CheckpointSource = Literal["check", "backup"]

INVENTORY_COPY, CONFIRMATION = "inventory.yaml", "confirmation.txt"
"""The files in a run's directory with the inventory as it was loaded, and with the text to confirm."""

ATTACHMENTS = "attachments"
"""The directory for attachments in a run's directory."""

DISCARDED = "discarded"
"""The directory for the lists of discarded keys in a run's directory."""

ABORT_TOO_LATE = "abort-too-late"
"""The problem code of an abort after the point of no return. The report then suggests finishing the recovery."""


@dataclass(frozen=True)
class Run:
    """The first record: who ran which command with which inventory."""

    kind: ClassVar[str] = "run"
    run: str
    recovery: str
    """The ID of the recovery. It equals `run` here; `VerdictGiven.recovery` overrides it when a recovery is resumed."""
    cluster: str
    mode: Mode
    operator: str
    machine: str
    argv: tuple[str, ...]
    versions: tuple[str, ...]
    inventory: str
    inventory_sha256: str
    reason: str = ""
    """The value of `--reason`, such as a ticket."""
    inventory_copy: str = ""
    """The name of the inventory's copy in the run directory; empty if there is none."""
    tried_steps: tuple[str, ...] = ()
    """The values of `--run-step`."""


@dataclass(frozen=True)
class HostSurveyed:
    kind: ClassVar[str] = "host"
    host: str
    reached: bool
    found: tuple[tuple[str, str], ...]
    """Pairs of label and value, for display."""
    state: MemberState = "unknown"
    """The state of the host's member. It is unknown for a client-only host."""
    is_without_member: bool = False
    """It was not surveyed although it responds over SSH, because no member could be identified on it."""
    data: DataState = ""
    """What the member has; empty if that was not read, or if it serves the cluster's data."""

    @property
    def responds(self) -> bool:
        return self.reached or self.is_without_member


@dataclass(frozen=True)
class ForcedLog:
    """Where the survivor's WAL ends before a forced start. A voter that returns later is compared with this."""

    cluster_id: int
    term: int
    index: int
    revision: int
    """That of the survivor's database, which has only committed writes."""
    voters: tuple[int, ...]
    read: tuple[int, ...]
    """The voters whose whole WAL the survivor is known to have."""
    is_only_doubt: bool = False
    """Nothing is lost unless the other voters have it."""


@dataclass(frozen=True)
class LossPeriod:
    """The period in which every write that can be missing was acknowledged."""

    since: str
    until: str
    """Empty if nothing shows when the lost members stopped."""
    evidence: str
    """What shows `since`, in a sentence."""
    headline: str

    @property
    def statement(self) -> str:
        """The headline. Releases up to 0.10.0 recorded it with an ending that was read as a certain loss."""
        return self.headline.replace(", if there were any", " may be missing")


@dataclass(frozen=True)
class SeenMember:
    """A member that was serving at a checkpoint."""

    place: str
    """Identifies its machine or its StatefulSet. Two clusters can have the same name and the same IDs."""
    member_id: int
    started_at: float | None
    """When its process began, by its own clock; None if that is unknown."""


@dataclass(frozen=True)
class Checkpoint:
    """A position in a cluster's history that includes every write which was acknowledged before a time."""

    source: CheckpointSource
    at: float
    """In seconds since the epoch."""
    cluster_id: int
    term: int
    index: int
    revision: int
    members: tuple[SeenMember, ...]


@dataclass(frozen=True)
class AssessedLoss:
    """What one diagnosis has established about the loss. `KeysDiscarded` adds the counts once the run has acted."""

    extent: LossExtent
    reasons: tuple[str, ...] = ()
    """The lines that explain the extent."""
    forecasts: tuple[str, ...] = ()
    """The lines with counts from before the run."""
    read: tuple[str, ...] = ()
    """The members that were found serving or empty, or whose data was read."""
    unread: tuple[str, ...] = ()
    has_unread_writes: bool = False
    """Writes may be lost that are in no data that was read, so any count is a lower bound."""
    is_restated: bool = False
    """It only stands in for the loss of an earlier run, which knew more."""
    is_from_all_files: bool = False
    """It follows from the files of all members, including the damaged ones."""
    forced: ForcedLog | None = None
    period: LossPeriod | None = None
    expected_keys: int = 0
    """How many keys are known to be lost before any list is written."""
    backup: str = ""
    """The name of a backup whose later writes the operator has agreed to lose."""
    v2_keys: int = 0
    """How many v2 keys the restored backup has. A snapshot does not contain them."""
    has_later_writes: bool = False
    """The data that a restore replaces is known to have writes that the snapshot lacks."""
    replaces_cluster: bool = False
    """That data does not continue the snapshot."""

    @property
    def certainty(self) -> str:
        """The first word of every statement of this loss."""
        if self.extent == "none":
            return "None"
        return "Certain" if self.extent == "some" or self.has_later_writes or self.v2_keys else "Possible"


@dataclass(frozen=True)
class VerdictGiven:
    kind: ClassVar[str] = "verdict"
    verdict: str
    proof: tuple[str, ...]
    advice: tuple[str, ...]
    survivor: str
    loss: str
    hosts: tuple[str, ...]
    """The hosts in the inventory."""
    recovery: str = ""
    """The ID of the recovery that this run starts or resumes."""
    codes: tuple[str, ...] = ()
    """The codes of the problems that keep the runbook from acting."""
    never_written: bool = False
    """The cluster has quorum, and nothing was ever written to its v3 store."""
    leader_lost_at: str = ""
    """When the last member lost its leader, by its service log and its own clock; empty if no log shows that."""
    past_no_return: bool | None = None
    """Whether the member list has changed since the recovery began; None if that is not known."""
    decisions: tuple[str, ...] = ()
    """The flags that applied, such as `--lost etcd-1`, whether they were typed or remembered."""
    has_alarm: bool = False
    """A serving member has the NOSPACE or CORRUPT alarm, so the cluster refuses writes although it has quorum."""
    is_force_chosen: bool = False
    """The operator asks for a forced start, although the verdict is not `lost`."""
    inventory_decisions: tuple[str, ...] = ()
    """The decisions that keys of the inventory make, spelled as flags."""
    assessed_loss: AssessedLoss | None = None
    """The value that `loss` puts into words; None if no loss is stated."""
    checkpoint: Checkpoint | None = None
    """Only a check records one."""
    exercise: str = ""
    """It is `preview` or `drill` if the outage is one of those."""
    variables: tuple[tuple[str, str], ...] = ()
    """In a preview, each host with the shell lines that set the variables of `PlannedStep.by_hand`."""

    @property
    def forces(self) -> bool:
        return self.verdict == "lost" or self.is_force_chosen


@dataclass(frozen=True)
class StoreMeasured:
    """The size of a member's store. A later record of the same moment replaces an earlier one."""

    kind: ClassVar[str] = "store"
    moment: Literal["before", "after"]
    """Before the run has changed any data, or at its end."""
    host: str
    revision: int
    keys: int | None = None


@dataclass(frozen=True)
class MemberMeasured:
    """How fast and how full a running member is. None or an empty value means unknown."""

    host: str
    commit_seconds: float | None = None
    """The median time of the test requests. One that did not commit counts as 5 seconds."""
    syncs: tuple[int, ...] = ()
    """The number of WAL syncs in `period` that took up to 1 ms, 2 ms and so on to 8.192 s, and then longer."""
    period: str = ""
    period_seconds: float | None = None
    is_recent: bool = False
    """`period` is the time for which this run has observed the member."""
    round_trip_seconds: float | None = None
    """The mean round trip to the farthest peer."""
    database_bytes: int | None = None
    bytes_in_use: int | None = None
    quota_bytes: int | None = None
    total_syncs: tuple[int, ...] = ()
    """As `syncs`, but from `started_at` until `read_at`. The next check subtracts them."""
    started_at: float | None = None
    read_at: float = 0


@dataclass(frozen=True)
class PerformanceFinding:
    severity: Severity
    code: str
    host: str
    summary: str
    remedy: str


@dataclass(frozen=True)
class PerformanceMeasured:
    """The speed and size of the running members. A later record replaces an earlier one."""

    kind: ClassVar[str] = "performance"
    members: tuple[MemberMeasured, ...]
    findings: tuple[PerformanceFinding, ...]


@dataclass(frozen=True)
class RepairFound:
    kind: ClassVar[str] = "repair"
    name: str
    title: str
    hosts: tuple[str, ...]
    is_alone: bool
    """No new cluster is started, so the run is called a repair."""
    no_return_steps: tuple[str, ...]
    """The functions of the steps that cannot be undone."""


@dataclass(frozen=True)
class SnapshotGiven:
    """The snapshot of a restore. A run that lacks the file, such as an abort, records what the recovery marker says."""

    kind: ClassVar[str] = "snapshot"
    source: str
    """A path on the control node, or HOST:PATH."""
    sha256: str
    revision: int
    """Before any bump."""
    is_restore: bool
    """This run's recovery restores it. False if the diagnosis refused that, or found the restore finished."""
    bump: int = 0
    """The amount by which the restore raises the revision."""
    size: int | None = None
    """In bytes. This and the following fields are None or empty if the file was not read."""
    keys: int | None = None
    has_checksum: bool | None = None
    taken_at: str = ""
    etcd_version: str = ""
    notes: tuple[str, ...] = ()
    modified_at: str = ""
    """The file's modification time, which may be that of a copy."""
    to_revision: str = ""
    """For a replay, the requested revision or `latest`. It is made from `base` and `wal`, of which one may be empty."""
    base: str = ""
    wal: str = ""
    rescue: Rescued | None = None
    is_rebuild: bool = False
    """A StatefulSet is rebuilt from its own volumes, and not from a snapshot that the operator has given."""
    copies_old_data: bool = False
    """The old data is backed up even if none of it is replayed, as in a StatefulSet."""


@dataclass(frozen=True)
class RestoreTested:
    """What a restore test has found. None or an empty value means that it did not get that far."""

    kind: ClassVar[str] = "restore-test"
    backup: str = ""
    """The path or URL of the newest backup."""
    taken_at: str = ""
    age_seconds: int | None = None
    keys: int | None = None
    """This and `revision` are the manifest's."""
    revision: int | None = None
    has_v2: bool = False
    host: str = ""
    """The host whose sandbox has served those keys."""
    seconds: dict[str, float] = field(default_factory=dict)
    """By phase, in their order."""


@dataclass(frozen=True)
class Confirmed:
    """The operator's response to the confirmation that precedes the first change."""

    kind: ClassVar[str] = "confirmed"
    how: str
    """Where the response came from: the terminal or an option."""
    by: str
    given: bool
    text: str = ""
    """The exact text that was shown."""
    file: str = ""
    """The name of the file with that text in the run directory; empty if there is none."""


@dataclass(frozen=True)
class StateChange:
    """From this time on, a member was in this state."""

    at: str
    host: str
    state: MemberState


@dataclass(frozen=True)
class Action:
    """A step that changed something or did not finish."""

    step: str
    name: str
    host: str
    began: str
    ended: str
    outcome: StepOutcome


@dataclass(frozen=True)
class RunOutline:
    """What a report needs of one run of a recovery. A run records the outlines of the runs that it continues."""

    kind: ClassVar[str] = "earlier-run"
    run: str
    availability: Availability = "read"
    """"unread" means that the journal was too large or too slow. A damaged one is outlined up to its fault."""
    operator: str = ""
    mode: str = ""
    reason: str = ""
    began: str = ""
    last: str = ""
    """The time of the last record."""
    result: str = ""
    journal_records: int = 0
    journal_head: str = ""
    verdict: str = ""
    surveyed_at: str = ""
    loss: str = ""
    leader_lost_at: str = ""
    writable_at: str = ""
    relapses: tuple[tuple[str, str], ...] = ()
    """The start and end of each later period without quorum, which a failed join caused and its rollback ended."""
    found_past_no_return: bool | None = None
    """See `VerdictGiven.past_no_return`."""
    no_return: NoReturn = ""
    """Whether this run changed the member list. "possible" means that it stopped while doing so."""
    no_return_at: str = ""
    no_return_step: str = ""
    states: tuple[StateChange, ...] = ()
    actions: tuple[Action, ...] = ()
    alarm_until: str = ""
    """When the alarm that the survey found was disarmed, or `last` if it never was; empty if there was none."""
    is_force_chosen: bool = False
    """See `VerdictGiven.is_force_chosen`."""
    faults: tuple[tuple[str, str], ...] = ()
    """The members that the survey found failed, each with a sentence."""
    decisions: tuple[str, ...] = ()
    """Who decided what, in sentences."""
    backups: tuple[BackupVerified, ...] = ()
    before: StoreMeasured | None = None
    assessed_loss: AssessedLoss | None = None
    discarded: tuple[KeysDiscarded, ...] = ()
    """Without the names of the keys."""
    tasks: tuple[Noted, ...] = ()
    """The manual tasks that its own steps have listed."""
    repeated_steps: tuple[str, ...] = ()
    """The steps that have listed a task in an earlier run, and have passed in this one."""
    bump: int = 0
    """See `Ended.bump`."""

    @property
    def forces(self) -> bool:
        return self.verdict == "lost" or self.is_force_chosen


SITE_ACTION, PROMOTION = "SiteAction", "PromoteMember"
"""Two values of `ChangeValues.kind`."""


@dataclass(frozen=True)
class ChangeValues:
    """What a plan compares of a change. Releases up to 0.10.0 did not record it."""

    kind: str
    values: dict[str, str] = field(hash=False)
    """By name. Empty and false values are left out."""

    def map(self, convert: Callable[[str], str]) -> ChangeValues:
        """Return a copy in which each value is converted."""
        return ChangeValues(self.kind, {name: convert(value) for name, value in self.values.items()})


@dataclass(frozen=True)
class PlanRecorded:
    """The run wrote plan.json, or compared the cluster with an approved one. A later record replaces an earlier one."""

    kind: ClassVar[str] = "plan-file"
    result: Literal["written", "matches", "resumed", "differs"]
    sha256: str
    run: str
    """The run that made the plan."""
    operator: str
    """Who made the plan."""
    changes: tuple[tuple[str, str, str], ...] = ()
    """The step, host and text of each planned change."""
    placeholders: tuple[tuple[str, str], ...] = ()
    """This run's names and paths, each with what stands for it in `changes`."""
    earlier: tuple[int, ...] = ()
    """The indices of the `changes` that the journals of earlier runs show as applied."""
    differences: tuple[str, ...] = ()
    compared: tuple[ChangeValues, ...] = ()
    """The values of each of the `changes`; empty if the plan has only their text."""


@dataclass(frozen=True)
class PlannedStep:
    step: str
    number: float
    title: str
    host: str
    stage: str
    section: str
    """The step's docstring."""
    by_hand: tuple[str, ...] = ()
    """The commands with which an operator would do the step without Requorum."""
    is_last: bool = False
    """It is a site step that runs once the run's outcome is known."""


@dataclass(frozen=True)
class Planned:
    """All steps of the run, in order. It is written before the first step, so a report can list those not reached."""

    kind: ClassVar[str] = "planned"
    steps: tuple[PlannedStep, ...]


@dataclass
class SiteHistory:
    """What the site steps have left in the earlier runs of a recovery. A run with site steps records it before them."""

    kind: ClassVar[str] = "site-history"
    verdict: str = ""
    """That of the first run."""
    recoveries: tuple[str, ...] = ()
    """The recovery IDs of those runs. A rejoin has its own, and so has an attempt that wrote no marker."""
    has_begun: bool = False
    """A shipped step has changed a host."""
    missing: tuple[str, ...] = ()
    """The hosts that the last successful run has left out."""
    pending: dict[str, tuple[PlannedStep, ...]] = field(default_factory=dict)
    """The steps that have neither passed nor been skipped, by the mode that runs them."""
    done: dict[str, str] = field(default_factory=dict)
    """The IDs of the steps that `once=True` does not repeat, each with the reason."""
    memory: dict[str, str] = field(default_factory=dict)
    """The latest `Remembered.value` of each name."""
    is_maintenance: bool = False
    """Those runs have only worked on a healthy cluster."""


@dataclass(frozen=True)
class Remembered:
    """A site step has changed its fixture `memory`."""

    kind: ClassVar[str] = "remembered"
    step: str
    host: str
    name: str
    value: str
    """In JSON; empty if the name was deleted."""


@dataclass(frozen=True)
class StepBegan:
    kind: ClassVar[str] = "step-began"
    step: str
    host: str


@dataclass(frozen=True)
class StepEnded:
    kind: ClassVar[str] = "step-ended"
    step: str
    host: str
    outcome: StepOutcome
    reason: str
    """Why the step did not pass; empty if it passed."""


@dataclass(frozen=True)
class PhaseBegan:
    kind: ClassVar[str] = "word-began"
    step: str
    host: str
    word: Phase
    text: str


@dataclass(frozen=True)
class PhaseEnded:
    """A phase ended. `expected`, `found` and `advice` are set only if it failed."""

    kind: ClassVar[str] = "word-ended"
    step: str
    host: str
    word: Phase
    text: str
    outcome: StepOutcome
    expected: str
    found: str
    advice: str
    codes: tuple[str, ...] = ()
    """The codes of the problems that made the phase fail."""
    exited: tuple[str, ...] = ()
    """The hosts on which the phase found that etcd keeps exiting."""


@dataclass(frozen=True)
class CommandRan:
    """A command that ran on a host. Its output is capped and secrets are redacted."""

    kind: ClassVar[str] = "command"
    step: str
    host: str
    command: str
    exit: int | None
    """The exit status; None if it never arrived."""
    milliseconds: int
    stdout: str
    stderr: str


@dataclass(frozen=True)
class ChangeIntended:
    """A change is about to start. This record is synced to disk first."""

    kind: ClassVar[str] = "change-intended"
    step: str
    host: str
    change: str
    """The identity of the change, which `ChangeEnded` repeats."""
    shown: str
    """The change for display: a command or a unified diff."""
    seconds: float = 0
    """How long the change may take."""
    compared: ChangeValues | None = None


@dataclass(frozen=True)
class ChangeEnded:
    kind: ClassVar[str] = "change-ended"
    step: str
    host: str
    change: str
    shown: str
    result: ChangeResult
    """"held" means that it was already applied. "skipped" means that an earlier change in its command has failed."""
    detail: str
    writes: str = ""
    """The path of the file that the change writes, if it is of that kind."""
    removes: str = ""
    """The path of the file that the change removes, if it is of that kind."""
    compared: ChangeValues | None = None


@dataclass(frozen=True)
class ProbeWritten:
    """Requorum writes a test key to etcd and deletes it again. That is no change: it is in no plan, and is not counted."""

    kind: ClassVar[str] = "test-key"
    step: str
    host: str
    key: str
    result: Literal["unknown", "done"]
    """"unknown" is recorded before each attempt, and "done" after one that has succeeded."""
    is_in_copy: bool = False
    """It was sent to a sandbox etcd, whose data is to replace the member's. That etcd's answer is not known."""


@dataclass(frozen=True)
class WaitBegan:
    kind: ClassVar[str] = "wait-began"
    step: str
    host: str
    what: str
    seconds: float


@dataclass(frozen=True)
class HostAwaited:
    """How long the run has waited for a host that did not respond to SSH. The next run may then wait less."""

    kind: ClassVar[str] = "host-awaited"
    step: str
    host: str
    address: str
    """With the port. It is empty for a host behind a gateway."""
    seconds: float
    found_by: str
    """The run that has found the host unreachable: this one or an earlier one. It is empty if there is none to rely on."""


@dataclass(frozen=True)
class Noted:
    """A note for the reader, such as a warning, a manual task, or that the cluster accepts writes again."""

    kind: ClassVar[str] = "note"
    step: str
    host: str
    text: str
    topic: NoteTopic = ""
    """What the note means to code; nothing depends on `text`."""
    is_lasting: bool = False
    """Its step cannot tell whether this manual task is done, so every later run of the recovery lists it."""
    subject: str = ""
    """The work that a note with the topic `postponed` leaves for a later run."""
    code: str = ""
    """The problem code of a warning."""
    cause: TaskCause = ""
    """What may have happened, and makes this manual task necessary. A later run can rule it out."""


@dataclass(frozen=True)
class SectionBegan:
    """An `allure.step` in site code started. Sections can be nested."""

    kind: ClassVar[str] = "section-began"
    step: str
    host: str
    section: str
    """The identity of the section, which `SectionEnded` repeats."""
    title: str


@dataclass(frozen=True)
class SectionEnded:
    kind: ClassVar[str] = "section-ended"
    step: str
    host: str
    section: str
    outcome: StepOutcome


@dataclass(frozen=True)
class Attached:
    """Site code called `allure.attach`."""

    kind: ClassVar[str] = "attachment"
    step: str
    host: str
    name: str
    media_type: str
    file: str
    """The name of its file in `ATTACHMENTS`."""
    sha256: str


@dataclass(frozen=True)
class Printed:
    """What a step wrote to `stdout` or `stderr`. It is capped, and secrets are redacted."""

    kind: ClassVar[str] = "printed"
    step: str
    host: str
    stream: str
    text: str


@dataclass(frozen=True)
class FetchPending:
    """A backup that has to be fetched before the run ends. A `BackupVerified` with the same `copy` completes it."""

    kind: ClassVar[str] = "fetch"
    step: str
    host: str
    place: str
    """Its path on the host."""
    copy: str
    """The name of the archive on the control node, as `backup/NAME`."""
    size: int
    """The estimated number of bytes."""
    is_redundant: bool = False
    """Another backup has the same history, and is fetched instead."""


@dataclass(frozen=True, slots=True)
class BackupVerified:
    """A backup that was verified. One that is fetched in the background has a record for the host and one for the archive."""

    kind: ClassVar[str] = "backup"
    step: str
    host: str
    place: str
    """Its path on the host."""
    copy: str
    """The name of its copy on the control node, as `backup/NAME`; empty if it was not fetched."""
    sha256: str
    holds: str
    """What it was verified to contain."""


@dataclass(frozen=True)
class KeysDiscarded:
    """How the data that a run has discarded differs from the data that it has kept. It has no values."""

    kind: ClassVar[str] = "discarded-keys"
    hosts: tuple[str, ...]
    file: str = ""
    """The complete list, relative to the run directory; empty if the keys could not be compared."""
    sha256: str = ""
    names_sha256: str = ""
    """The hash of the list without its comments."""
    command: str = ""
    """Reads the discarded data from its backup; empty if no key is listed."""
    key_count: int = 0
    revision: int = 0
    kept_key_count: int = 0
    kept_revision: int = 0
    only_count: int = 0
    only: tuple[str, ...] = ()
    """The first of the keys that the kept data lacks."""
    changed_count: int = 0
    changed: tuple[str, ...] = ()
    """The first of the keys that have another value."""
    doubt: str = ""
    """Why the list is missing or may be incomplete."""
    deleted_count: int = 0
    deleted: tuple[str, ...] = ()
    """The first of the keys that were deleted in the discarded data, and that the kept data still has."""
    users: tuple[str, ...] = ()
    """The users that were added, changed or deleted only in the discarded data."""
    roles: tuple[str, ...] = ()
    is_altered: bool = False
    """The listed keys are the fault for which the member was replaced. No client has written them that way."""
    voters: tuple[int, ...] = ()
    """The voters of a `ForcedLog` whose whole WAL this list accounts for."""
    has_later_revisions: bool = False
    """One of those voters may have reached revisions that the survivor had not."""

    @property
    def lost_keys(self) -> int:
        if self.is_altered:
            return 0
        return self.only_count + self.changed_count + self.deleted_count

    @property
    def has_loss(self) -> bool:
        return bool(self.lost_keys or self.users or self.roles)


@dataclass(frozen=True)
class Ended:
    """The last record."""

    kind: ClassVar[str] = "ended"
    result: str
    """The outcome class; see docs/reference/exit-codes.md."""
    exit: int
    """The exit code of the process."""
    verdict: str
    survivor: str
    healthy: tuple[str, ...]
    missing: tuple[str, ...]
    writable_at: str
    answer: str
    """The outcome as the terminal describes it."""
    awaits: str = ""
    """The hosts that a successful run still waits for, and what to do when they return. `answer` includes this text."""
    by_hand: tuple[str, ...] = ()
    """The manual tasks that remain."""
    signer: str = ""
    """The fingerprint of the key that signs the seal. If signing then fails, a second `Ended` follows without it."""
    unsigned: str = ""
    """Why the seal is not signed, as a sentence. Both fields are empty in versions that wrote no seal."""
    bump: int | None = None
    """How far a finished restore or forced start has raised the revision; None for any other run."""
    state: str = ""
    """The state of the cluster when the run began, in a sentence. This field and the next four are empty before 0.9.0."""
    causes: tuple[str, ...] = ()
    """What to act on first. Each begins with its problem code in square brackets, if it has one."""
    also: str = ""
    """A sentence that names the problems which do not follow from those causes."""
    next_step: str = ""
    """What to do before `next_command`, or in place of it. Indented lines are commands."""
    next_command: str = ""
    """The one command to run next."""
    copies: str = ""
    """Where the fetched copies are, and whether they are encrypted, in sentences."""

    @property
    def has_next_step(self) -> bool:
        return bool(self.next_step or self.next_command)


Record = (
    Run
    | HostSurveyed
    | VerdictGiven
    | StoreMeasured
    | PerformanceMeasured
    | SnapshotGiven
    | RestoreTested
    | RepairFound
    | Confirmed
    | RunOutline
    | PlanRecorded
    | Planned
    | SiteHistory
    | Remembered
    | StepBegan
    | StepEnded
    | PhaseBegan
    | PhaseEnded
    | CommandRan
    | ChangeIntended
    | ChangeEnded
    | ProbeWritten
    | WaitBegan
    | HostAwaited
    | Noted
    | SectionBegan
    | SectionEnded
    | Attached
    | Printed
    | FetchPending
    | BackupVerified
    | KeysDiscarded
    | Ended
)

KINDS: dict[str, type[Record]] = {kind.kind: kind for kind in get_args(Record)}
