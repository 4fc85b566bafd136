"""Force and bump the survivor's copy in the background, while its data is backed up and the hosts are fenced.

Invariant: that copy is used only if the stopped survivor has the same WAL and revision as the copy started from. Until
then it stays a partial copy, which any later run discards. In every other case the copy is made again.

A member without a leader appends no entries, but it saves its commit index only when it stops. So the copy gets the commit
index that the survivor's own WAL is going to have.
"""

import os
from concurrent.futures import Future
from dataclasses import dataclass, field, fields, replace
from typing import Any, ClassVar

from requorum.common.shell import call, quote, sh, shell_script
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.changes import sandbox
from requorum.hosts.changes.backup import STAMP
from requorum.hosts.changes.wal import Append
from requorum.hosts.diagnosis.preflight.capacity import database_bytes
from requorum.hosts.facts.bump import bump_stage
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.restore import Stage
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.operations.etcd import commit_record
from requorum.hosts.procedures.bump.changes import StageBump, revision_of_backup
from requorum.hosts.recovery.background import Background
from requorum.hosts.recovery.run import Run
from requorum.remote import Remote, RemoteError, harmless
from requorum.run.change import ChangeFailedError, Shell
from requorum.run.patroni.plan import PatroniPlan

SMALLEST_BYTES = 32 << 20
"""A smaller database is copied and loaded too quickly to be worth a second connection, unless the host is far."""
_COPIES = 4
"""This copy, the backup and the test of the WAL may share a disk, which must not fill up."""


class UnusableCopyError(Exception):
    """The copy that was made in the background must not be used. The message says why, as a clause."""


@dataclass(frozen=True)
class BumpAlongside(StageBump):
    """Like StageBump, but etcd may be running without a leader, and the result stays a partial copy."""

    commit: Append = field(kw_only=True)
    """The hard state that is appended to the copy's WAL, at the end that the survey found."""
    size: int = field(kw_only=True)
    """The bytes in the data directory."""
    takes_host_lock: ClassVar[bool] = False

    def act(self) -> str:
        lines = [
            STAMP,
            shell_script("hosts/procedures/bump/early_copy.sh"),
            f"copy_for_bump() {{\n{self._copy_data()}\n}}",
            call("copy_idle_member", f"{self.snap_dir}/db", self.commit.segment) + " || return 1",
            self.commit.to(quote(self.commit.segment)),
        ]
        return "\n".join(lines)

    def bump(self, shell: Shell) -> int:
        """Make the copy, and return the revision of its database. Raises ChangeFailedError and RemoteError."""
        if self.record is None:
            raise RuntimeError("this copy has no bump")
        return self._copy_and_bump(shell, self.record)

    def _run(self, shell: Shell, title: str, body: str) -> str:
        # The member is still running, and must not be short of memory. A sandbox may load all of the WAL.
        room = sandbox.require_room("0", database=4 * self.size)
        return super()._run(shell, title, sh(t"scratch={self.scratch}\n{room:raw}\n{body:raw}"))

    def _finish(self) -> str:
        return "flush_bump_copy"


@dataclass(frozen=True)
class AdoptCopy(StageBump):
    """Complete StageBump with the copy that `BumpAlongside` has made. It has the same description, and the same result."""

    planned_as = "StageBump"

    def act(self) -> str:
        return f"""{IS_RUNNING}
! etcd_lives || {{ echo "etcd is running, so the copy of its data was not staged" >&2; return 1; }}
{self._finish()}"""

    def do(self, shell: Shell) -> bool:
        self._run(shell, "stage the copy that was made in the background", self.act())
        return True


@dataclass(frozen=True)
class EarlyCopy:
    """A copy that this process is making, or has made."""

    change: BumpAlongside
    surveyed: DataDir
    revision: Future[int]
    """The revision of the copied database, before its WAL was applied."""

    def adopt(self, remote: Remote, wanted: StageBump, stopped: DataDir) -> AdoptCopy:
        """Wait for the copy, and return the change that stages it in place of `wanted`.

        Raises UnusableCopyError unless it was made from the data that the stopped survivor has, and RemoteError.
        """
        try:
            revision = self.revision.result()
        except (ChangeFailedError, RemoteError) as error:
            raise UnusableCopyError(str(error).partition("\n")[0].removesuffix(".")) from None
        own, force = self.change.force, wanted.force
        if own is None or force is None or stopped.last != self.surveyed.last or stopped.commit != own.commit:
            raise UnusableCopyError("the survivor's WAL ends with other entries, or has another commit index")
        if force.has_unapplied_writes and not own.has_unapplied_writes:
            raise UnusableCopyError("the survivor's WAL has writes that the survey did not find")
        if stopped.db is None or stopped.db.revision != revision or revision_of_backup(remote, force) != revision:
            raise UnusableCopyError("the survivor's database or its backup has another revision")
        if remote.run(harmless(self._compare_wal()), seconds=120).exit != 0:
            raise UnusableCopyError("its WAL differs from the survivor's")
        return AdoptCopy(**fields_of(replace(wanted, test_keys=self.change.test_keys)))

    def _compare_wal(self) -> str:
        """Return the command that succeeds if the copy has the survivor's records, and etcd has kept the one after them."""
        commit = self.change.commit
        copied = f"{self.change.staging}.{Stage.PARTIAL.value}/member/wal"
        segments = " ".join(quote(f"{directory}/{commit.segment}") for directory in (self.change.wal_dir, copied))
        return (
            f"#: compare the copy's WAL with the survivor's\ncmp -n {commit.offset} {segments} && {commit.test(copied)}"
        )


def is_worthwhile(run: Run, survivor: HostFacts) -> bool:
    """Return whether an early copy is likely to be used, saves time, and leaves room for the other copies."""
    if run.mode != "recovery" or run.controller != os.getpid():  # The step that needs it may run in another worker.
        return False
    if run.current_diagnosis.plan(PatroniPlan).clusters:  # The removal of its keys is appended to the WAL later.
        return False
    is_quick = database_bytes(survivor) < SMALLEST_BYTES and not run.remotes[survivor.name].is_far
    if bump_stage(survivor) is not None or is_quick:
        return False
    machine = survivor.machine
    needed = _COPIES * machine.data_used
    return machine.data_room.has_space_for(needed) and machine.backup_room.has_space_for(needed)


def begin_copy(run: Run, survivor: HostFacts, change: StageBump) -> None:
    """Begin a change of a forced copy ahead of its step. `run.resources` then has the `EarlyCopy`."""
    data = survivor.data
    if data is None or data.log is None or change.force is None:
        raise RuntimeError("an early copy needs the surveyed WAL and a forced start")
    commit = commit_record(data.log, change.force.commit)
    early = BumpAlongside(**fields_of(change), commit=commit, size=survivor.machine.data_used)
    revision = run.resource(Background, Background).start(survivor.name, early.bump)
    run.resources.put(EarlyCopy(early, data, revision))


def fields_of(change: StageBump) -> dict[str, Any]:
    """Return the arguments that make the same change in another class."""
    return {member.name: getattr(change, member.name) for member in fields(change)}
