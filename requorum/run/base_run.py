"""What every run has, however etcd is deployed: its identity, its directory, its journal and its diagnosis."""

import os
import platform
import secrets
import socket
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import KW_ONLY, dataclass, field, fields
from datetime import UTC, datetime
from importlib.metadata import version
from pathlib import Path
from typing import IO, Any, TypeVar

from requorum import __version__
from requorum.audit.journal.file import Journal, utc_now
from requorum.audit.journal.records import (
    INVENTORY_COPY,
    ChangeValues,
    Checkpoint,
    Mode,
    PlannedStep,
    ProbeWritten,
    VerdictGiven,
)
from requorum.audit.journal.records import Run as RunRecord
from requorum.common.fetched import POINTER, CopyPlaces
from requorum.common.request import Request
from requorum.common.times import parse_time
from requorum.etcd.bump import Bump
from requorum.etcd.config.agreement import MemberSettings
from requorum.etcd.tls.clocks import find_agreed_time
from requorum.inventory import Inventory
from requorum.inventory.ssh_config import current_user
from requorum.remote import CommandEnded
from requorum.remote.lock import Owner
from requorum.remote.step_local import StepLocal
from requorum.run.backup_ahead import NewestBackups
from requorum.run.checkpoints import read_checkpoints
from requorum.run.copies import choose_places, create_place, list_places
from requorum.run.deferred import NEEDS_LOST_QUORUM, DeferredError
from requorum.run.diagnosis import Diagnosis
from requorum.run.executor import Executor
from requorum.run.verdict import Verdict

T = TypeVar("T")
SomeRun = TypeVar("SomeRun", bound="BaseRun")
NAME_FORMAT = "%Y%m%dT%H%M%SZ"


class ByType:
    """Holds at most one value of each type, for procedures and platforms whose types the run does not know."""

    def __init__(self) -> None:
        self.by_type: dict[type, Any] = {}

    def get(self, kind: type[T]) -> T | None:
        return self.by_type.get(kind)

    def put(self, value: T) -> T:
        self.by_type[type(value)] = value
        return value

    def close(self) -> None:
        """Close each value that can be closed."""
        for value in self.by_type.values():
            if hasattr(value, "close"):
                value.close()


@dataclass
class BaseRun(ABC):
    """The state that all processes of a run share. The controller builds it and sends a copy to each worker."""

    mode: Mode
    inventory: Inventory
    folder: Path
    """The directory for this run's journal and reports. Nothing in it is secret."""
    name: str
    operator: str
    controller: int
    """The process ID of the controller."""
    argv: tuple[str, ...]
    _: KW_ONLY
    diagnosis: Diagnosis | None = None
    """What the procedures have made of the survey."""
    recovery: str = ""
    """The name of the run that began the recovery: this one, unless it resumes another."""
    token: str = field(default_factory=lambda: secrets.token_hex(6))
    """Identifies this run in host locks."""
    since: str = field(default_factory=lambda: f"{utc_now()[:19]}Z")
    local_state: ByType = field(default_factory=ByType)
    """What the platforms and the plugin have read on the control node."""
    assumed: Diagnosis | None = None
    """The outage that the current step assumes in place of `diagnosis`. See `checks_readiness`."""
    approved_plan: str = ""
    """The SHA-256 of the file given with `--plan-file`."""
    approved_survivor: str = ""
    """That plan's survivor."""
    approved_changes: tuple[ChangeValues, ...] = ()
    """That plan's changes."""
    request: Request = field(default_factory=Request)
    """What the operator has asked for. Its flags are those that `inventory` has when the run is created."""
    places: CopyPlaces | None = None
    """Where the fetched copies go, once `place_copies` has chosen that."""
    pending_steps: tuple[PlannedStep, ...] = ()
    """The site steps that earlier runs of the recovery have left pending."""

    @property
    def is_bump_approved(self) -> bool | None:
        """Whether the approved plan bumps the revision; None without a plan."""
        if not self.approved_plan:
            return None
        return any("bump" in change.values for change in self.approved_changes)

    @classmethod
    def create(
        cls: type[SomeRun], mode: Mode, inventory: Inventory, reports: Path, argv: tuple[str, ...], **values: Any
    ) -> SomeRun:
        """Create a run with its own directory under `reports`, named after the UTC time. Raises OSError."""
        parent = reports / inventory.cluster
        stamp = datetime.now(UTC).strftime(NAME_FORMAT)
        for name in (stamp, *(f"{stamp}-{n}" for n in range(2, 100))):
            try:
                (parent / name).mkdir(parents=True, mode=0o700)
            except FileExistsError:
                continue
            operator = f"{os.environ.get('SUDO_USER') or current_user()}@{socket.gethostname()}"
            return cls(mode, inventory, parent / name, name, operator, os.getpid(), argv, **values)
        raise FileExistsError(f"{parent / stamp} already exists, as do all its numbered variants")

    def __post_init__(self) -> None:
        """Create the state that each process has for itself."""
        self._step = StepLocal("")
        self._running: dict[str, str] = {}
        self.journal = Journal(self.folder / "journal.jsonl", syncs_steps=self.changes)
        self.lock: IO[str] | None = None
        self.surveyed_at = time.monotonic()
        self._checkpoints: list[Checkpoint] | None = None
        self.newest_backups = NewestBackups(self.inventory, self.folder.parent)

    def __getstate__(self) -> dict[str, Any]:
        """Return what a worker needs: the fields. It opens its own connections, journal and lock."""
        return {shared.name: getattr(self, shared.name) for shared in fields(self)}

    def __setstate__(self, state: dict[str, Any]) -> None:
        self.__dict__.update(state)
        self.__post_init__()

    @abstractmethod
    def hosts(self, role: str) -> tuple[str, ...]:
        """Return the hosts that have a role, in their order."""

    @abstractmethod
    def member_settings(self) -> list[MemberSettings]:
        """Return the settings of the members, without those whose data is known to be gone."""

    @abstractmethod
    def executor(self, step: str) -> Executor:
        """Return the executor for a step's action."""

    @abstractmethod
    def close(self) -> None:
        """Close the connections and release the locks."""

    @property
    def checks_readiness(self) -> bool:
        """The steps are evaluated for assumed outages."""
        return False

    @property
    def began_at(self) -> datetime:
        """When this run began, to the second. It is the same in every process of the run."""
        return parse_time(self.since)

    @property
    def agreed_time(self) -> datetime:
        """When this run began, by most clocks. The revision and the Raft index follow it, so one clock must not decide."""
        return find_agreed_time(self.began_at, self.list_clock_offsets())

    def list_clock_offsets(self) -> list[float]:
        """Return how many seconds each clock that was read is ahead of the control node's."""
        return []

    @property
    def bump(self) -> Bump | None:
        """Whether the revision is bumped; None unless the recovery restores a snapshot or forces a member."""
        return self.current_diagnosis.bump

    @property
    def step(self) -> str:
        """The step that the caller is part of; empty outside a step. Commands are journaled under it."""
        return self._step.get()

    def step_on(self, host: str) -> str:
        """Return the step of a command on a host. A thread that a concurrent step has started counts for that host's."""
        running = self._running.copy()
        return self.step or running.get(host) or next(iter(running.values()), "")

    @contextmanager
    def running(self, step: str, host: str) -> Iterator[None]:
        """Within the block, the caller runs this step on this host."""
        self._step.set(step)
        self._running[host] = step
        try:
            yield
        finally:
            del self._running[host]
            self._step.set("")

    @contextmanager
    def as_preconditions(self, journal: Journal) -> Iterator[None]:
        """Within the block, this is a run of `--preconditions` with another journal. No other step may be running."""
        temporary = {"mode": "preconditions", "journal": journal, "pending_steps": (), "_running": {}}
        temporary["_step"] = StepLocal("")
        own = {name: vars(self)[name] for name in temporary}
        vars(self).update(temporary)
        try:
            yield
        finally:
            vars(self).update(own)

    @contextmanager
    def writing_test_key(self, host: str, key: str) -> Iterator[None]:
        """Journal that the block writes and deletes a test key. If the block raises, the result stays unknown."""
        step = self.step_on(host)
        self.journal.add(ProbeWritten(step, host, key, "unknown"))
        yield
        self.journal.add(ProbeWritten(step, host, key, "done"))

    @property
    def current_diagnosis(self) -> Diagnosis:
        """The diagnosis, or the assumed outage if there is one. Raises RuntimeError before the survey."""
        if self.diagnosis is None:
            raise RuntimeError("the cluster has not been surveyed yet")
        return self.assumed or self.diagnosis

    def defer_if_assumed(self, reason: str = NEEDS_LOST_QUORUM) -> None:
        """Raise DeferredError if the outage is only assumed. Call this before a read that needs a real one."""
        if self.assumed is not None:
            raise DeferredError(reason)

    @property
    def changes(self) -> bool:
        """This run may change hosts once the operator has confirmed."""
        return self.mode in ("recovery", "abort")

    @property
    def acts(self) -> bool:
        """There is something to do, and nothing prevents it."""
        if self.request.run_step:
            return self.current_diagnosis.verdict is Verdict.HEALTHY and self.current_diagnosis.may_continue
        return (self.current_diagnosis.rollback or self.current_diagnosis).acts or self.has_only_pending_steps

    @property
    def is_idle(self) -> bool:
        """The shipped steps have nothing to change and nothing to refuse."""
        diagnosis = self.current_diagnosis
        if diagnosis.rollback:
            return not (diagnosis.rollback.hosts or diagnosis.rollback.problems)
        return diagnosis.verdict is Verdict.HEALTHY and diagnosis.may_continue

    @property
    def has_only_pending_steps(self) -> bool:
        return bool(self.pending_steps) and self.mode != "checks" and self.is_idle

    @property
    def gives_all_clear(self) -> bool:
        """This recovery or plan is about to say that the cluster is healthy, and that there is nothing to do."""
        diagnosis = self.current_diagnosis
        is_healthy = diagnosis.verdict is Verdict.HEALTHY and diagnosis.may_continue and not self.acts
        return is_healthy and self.mode in ("recovery", "plan")

    def place_copies(self, needed: int) -> None:
        """Choose where this many bytes of fetched copies go, unless that is done."""
        self.places = self.places or choose_places(self.inventory, self.name, needed)

    @property
    def copies(self) -> CopyPlaces:
        """Where the fetched copies go. Until that is chosen, it is where they would go at best."""
        if self.places is None:
            best = list_places(self.inventory, self.name)[0]
            return CopyPlaces(best, best, is_encrypted=False)
        return self.places

    @property
    def backup_folder(self) -> Path:
        """The directory on the control node in which this run writes and reads its fetched copies."""
        return self.copies.working

    def create_backup_folder(self) -> None:
        """Create that directory, and name it in the run's own. If that fails, the first step that needs it says why."""
        self.keep(POINTER, self.copies.as_pointer(self.folder))
        with suppress(OSError):
            create_place(self.backup_folder)

    def read_checkpoints(self) -> list[Checkpoint]:
        """Return what earlier checks and backups have recorded of the cluster. They are read once."""
        if self._checkpoints is None:
            self._checkpoints = read_checkpoints(self.folder.parent, self.inventory.backup.to, self.inventory.cluster)
        return self._checkpoints

    def look_for_backups(self) -> None:
        """Begin to read the newest backups beside the survey, if this run is likely to compare them with its plan."""
        if self.mode not in ("checks", "abort") and not self.request.chooses_data:
            self.newest_backups.start()

    def keep(self, name: str, content: bytes) -> str:
        """Write a file to the run's directory and return its name, or "" if it cannot be written.

        The journal has the content or its hash, and decides whether a run can go on with a full disk.
        """
        try:
            (self.folder / name).write_bytes(content)
        except OSError:
            with suppress(OSError):
                (self.folder / name).unlink()
            return ""
        return name

    def begin(self) -> None:
        """Copy the inventory and write the first record of the journal."""
        packages = ("pytest", "pytest-testinfra", "pytest-xdist", "paramiko", "allure-pytest")
        versions = (f"requorum {__version__}", f"python {platform.python_version()}")
        self.journal.add(
            RunRecord(
                run=self.name,
                recovery=self.name,
                cluster=self.inventory.cluster,
                mode="trial" if self.request.run_step and self.changes else self.mode,
                operator=self.operator,
                machine=socket.gethostname(),
                argv=self.argv,
                versions=versions + tuple(f"{name} {version(name)}" for name in packages),
                inventory=str(self.inventory.path),
                inventory_sha256=self.inventory.sha256,
                reason=self.request.reason,
                tried_steps=self.request.run_step,
                inventory_copy=self.keep(INVENTORY_COPY, self.inventory.source) if self.inventory.source else "",
            )
        )

    def make_verdict_record(self, checkpoint: Checkpoint | None, *, has_alarm: bool) -> VerdictGiven:
        """Return the journal's record of the diagnosis, with the fields that every deployment has."""
        diagnosis = self.current_diagnosis
        return VerdictGiven(
            verdict=diagnosis.verdict.value,
            proof=diagnosis.proof,
            advice=diagnosis.advice,
            survivor="",
            loss=diagnosis.loss,
            assessed_loss=diagnosis.possible_loss.assess(self.inventory.host_names),
            hosts=self.inventory.host_names,
            recovery=self.recovery,
            codes=tuple(dict.fromkeys(problem.code for problem in diagnosis.problems)),
            decisions=self.inventory.decisions.flags,
            checkpoint=checkpoint,
            never_written=diagnosis.never_written,
            has_alarm=has_alarm,
        )

    def has_controller(self) -> bool:
        return self.controller in (os.getpid(), os.getppid())

    @property
    def owner(self) -> Owner:
        """How this run appears in the hosts' locks."""
        return Owner(self.token, self.name, self.operator, self.since)

    def _record_command(self, ended: CommandEnded) -> None:
        self.journal.add(ended.as_record(self.step_on(ended.host)))
