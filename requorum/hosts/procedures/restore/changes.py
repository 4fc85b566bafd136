"""Restore a snapshot into a staging directory, and put the result in the place of a member's data.

`hosts.facts.restore` describes the stages. In every change, `staging` is the staging directory's path without the stage.
"""

import base64
import shlex
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import cast

from requorum.common.shell import assign, call, quote, sh, shell_script
from requorum.etcd.api.responses import Api, Member, MemberList, Status
from requorum.etcd.bump import restore_flags
from requorum.etcd.storage.detach import Plan, keeps_old_members, plan_bump, plan_forgetting_members
from requorum.etcd.storage.errors import DataError
from requorum.etcd.versions import capabilities
from requorum.hosts.changes.base import HAS_LABELS, ScriptChange
from requorum.hosts.changes.data_dir import MOVE_FUNCTIONS
from requorum.hosts.changes.sandbox_restore import define_restore
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.restore import Stage
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.remote import Remote
from requorum.remote.probes.database import read_database
from requorum.remote.sync import SET_SYNC_PROGRAM
from requorum.run.change import ChangeFailedError, Shell, describe_failure
lazy from requorum.run.raft_index import StagedData, raise_index

_RESTORE_BYTES_PER_SECOND = 2_000_000
"""The lowest rate at which `snapshot restore` is assumed to copy, hash and index a database."""


def _path(staging: str, stage: Stage) -> str:
    return quote(f"{staging}.{stage.value}")


def at_stage(facts: HostFacts, staging: str, stage: Stage | None) -> HostFacts:
    """Return a host's facts with the staging directory at this stage; without that directory if `stage` is None."""
    name = staging.rpartition("/")[2]
    others = tuple(entry for entry in facts.machine.data_entries if entry.rpartition(".")[0] != name)
    entries = (*others, f"{name}.{stage.value}") if stage else others
    return replace(facts, machine=replace(facts.machine, data_entries=entries))


def define_staging(staging: str) -> str:
    """Return the functions of `staging.sh`, and set `$part`, `$staged` and `$installed` to the paths of those stages."""
    paths = assign(
        part=f"{staging}.{Stage.PARTIAL.value}",
        staged=f"{staging}.{Stage.STAGED.value}",
        installed=f"{staging}.{Stage.INSTALLED.value}",
    )
    return paths + SET_SYNC_PROGRAM + HAS_LABELS + shell_script("hosts/procedures/restore/staging.sh")


@dataclass(frozen=True)
class StageRestore(ScriptChange):
    """Run `snapshot restore` into the staging directory, and give the result etcd's owner, mode and SELinux label.

    The member's data is not touched. Data that was staged with other arguments is replaced. The WAL is always written
    below `member`, because etcd 3.2 has no `--wal-dir`; `InstallRestored` moves it.
    """

    snapshot: str
    """The snapshot's path on this host."""
    staging: str
    name: str
    peer_urls: tuple[str, ...]
    initial_cluster: str
    token: str
    version: str
    """The version of this host's etcd, which decides between etcdutl and etcdctl."""
    user: str = ""
    """The name or ID of etcd's user. If it is empty or an unknown name, the owner of the data directory is used."""
    size: int = 0
    """The snapshot's size in bytes."""
    bump: int = 0
    """The number to add to the revision, which is then marked as compacted."""
    skip_hash_check: bool = False
    """The file is a copy of a database, which has no checksum."""
    tool_version: str = ""
    """The version of the program that restores, if that is known to differ from `version`."""
    edits_database: bool = False
    """See `Restore.edits_database`."""
    first_index: int = 0
    """See `Restore.first_index`."""
    not_planned = ("version", "user", "size", "tool_version", "first_index")

    @property
    def seconds(self) -> float:
        """Longer for a larger snapshot, because hashing and indexing the copy show no progress."""
        return 120 + self.size // _RESTORE_BYTES_PER_SECOND

    def _options(self) -> str:
        options = ["--name", self.name, "--initial-advertise-peer-urls", ",".join(self.peer_urls)]
        options += ["--initial-cluster", self.initial_cluster, "--initial-cluster-token", self.token]
        options += () if self.edits_database else restore_flags(self.bump)
        return shlex.join([*options, *(["--skip-hash-check"] if self.skip_hash_check else [])])

    def describe(self) -> str:
        program = "etcdutl" if capabilities(self.version).has_etcdutl else "etcdctl"
        restore = sh(t"{program:raw} snapshot restore {self.snapshot}")
        edit = f"; raise its compacted revision by {self.bump}" if self.edits_database else ""
        return f"{restore} {self._options()} --data-dir {_path(self.staging, Stage.STAGED)}{edit}"

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"bump": bool(self.bump), "has_etcdutl": capabilities(self.version).has_etcdutl}

    def test(self) -> str:
        return sh(t"""[ -d {_path(self.staging, Stage.INSTALLED):raw} ] || [ -d {_path(self.staging, Stage.STARTED):raw} ] ||
  [ "$(cat {_path(self.staging, Stage.STAGED):raw}/options 2>/dev/null)" = {self._options()} ]""")

    def act(self) -> str:
        options = self._options()
        return (
            f"{define_restore(self.version)}\n"
            + define_staging(self.staging)
            + shell_script("hosts/procedures/restore/stage.sh")
            + call("stage_restored_data", self.snapshot, self.size, self.user, options, *shlex.split(options))
        )

    def do(self, shell: Shell) -> bool:
        has_acted = super().do(shell)
        if self.edits_database or self.first_index:
            self._raise_counters(shell)
        if keeps_old_members(self.tool_version or self.version):
            self._forget_old_members(shell)
        return has_acted

    def _raise_counters(self, shell: Shell) -> None:
        """Raise the Raft index and the revision in the staged data, exactly once. After an interruption, it is staged again."""
        if "pending" not in self._run(shell, "begin to edit the staged data", "begin_staged_bump"):
            return
        member = f"{self.staging}.{Stage.STAGED.value}/member"
        try:
            if self.first_index:
                run = partial(self._run, shell, "raise the Raft index in the staged data")
                raise_index(StagedData(f"{member}/snap", f"{member}/wal", run), self.first_index)
            if self.edits_database:
                self._edit(shell, "raise the revision in the staged database", plan_bump(self.bump))
        except DataError as error:
            raise ChangeFailedError(f"The restored data cannot be edited: {error}.") from None
        self._run(shell, "finish the edits of the staged data", "finish_staged_bump")

    def _forget_old_members(self, shell: Shell) -> None:
        """Drop the old cluster's members from the staged database. etcd 3.6 would take them for current members."""
        # An earlier run may have put the data in place. In any case, the cluster can serve with them.
        with suppress(DataError):
            self._edit(shell, "drop the old members from the staged database", plan_forgetting_members())

    def _edit(self, shell: Shell, title: str, plan: Plan) -> None:
        """Apply a plan's edits to the staged database. Raises DataError if it cannot be read."""
        edits = read_database(cast(Remote, shell), f"{self.staging}.{Stage.STAGED.value}/member/snap", plan)
        arguments = [word for offset, data in edits for word in (offset, base64.b64encode(data).decode())]
        self._run(shell, title, call("edit_staged_database", *arguments))

    def _run(self, shell: Shell, title: str, command: str) -> str:
        functions = define_staging(self.staging) + shell_script("hosts/procedures/restore/stage.sh")
        result = shell.run(f"#: {title}\n{functions}{command}", seconds=self.seconds, change=True)
        if result.exit != 0:
            raise ChangeFailedError(describe_failure(result))
        return result.stdout

    def after(self, facts: HostFacts) -> HostFacts:
        return at_stage(facts, self.staging, Stage.STAGED)


@dataclass(frozen=True)
class InstallRestored(ScriptChange):
    """Move the staged data into a data directory after `MoveAside`. Fails while etcd is running.

    Do not repeat `MoveAside` once the stage is `INSTALLED`: it would move the restored data.
    """

    staging: str
    wal_dir: str = ""
    """The WAL directory, unless it is `member/wal`. It may be missing, or on another file system."""

    seconds = 120
    """Allow for copying a WAL segment to a slow disk."""
    can_share_command = True

    def describe(self) -> str:
        data_dir = self.staging.rpartition("/")[0]
        wal = sh(t"\nmv {data_dir}/member/wal/* {self.wal_dir}/") if self.wal_dir else ""
        return sh(t"mv {_path(self.staging, Stage.STAGED):raw}/member {data_dir}/{wal:raw}")

    def test(self) -> str:
        installed = f"{self.staging}.{Stage.INSTALLED.value}"
        data = self.staging.rpartition("/")[0]
        wal = sh(t" && [ ! -e {data}/member/wal ]") if self.wal_dir else ""
        return sh(t"""[ -d {_path(self.staging, Stage.STARTED):raw} ] ||
  {{ [ -d {installed} ] && [ ! -e {installed}/member ] && [ -f {data}/member/snap/db ]{wal:raw}; }}""")

    def act(self) -> str:
        return (
            IS_RUNNING
            + MOVE_FUNCTIONS
            + define_staging(self.staging)
            + shell_script("hosts/procedures/restore/install.sh")
            + call("install_restored_data", self.wal_dir)
        )

    def after(self, facts: HostFacts) -> HostFacts:
        facts = at_stage(facts, self.staging, Stage.INSTALLED)
        entries = (*(entry for entry in facts.machine.data_entries if entry != "member"), "member")
        return replace(facts, machine=replace(facts.machine, data_entries=entries, data_has_wal=True), data=None)


@dataclass(frozen=True)
class CommitRestore(ScriptChange):
    """Record that etcd may start on the restored data.

    After this, the restore cannot be rolled back.
    """

    staging: str
    members: tuple[Member, ...]
    """The members of the restored cluster, for `--plan`."""
    not_planned = ("members",)

    def describe(self) -> str:
        return f"mv {_path(self.staging, Stage.INSTALLED)} {_path(self.staging, Stage.STARTED)}"

    def test(self) -> str:
        return f"[ -d {_path(self.staging, Stage.STARTED)} ]"

    def act(self) -> str:
        return f"""installed={_path(self.staging, Stage.INSTALLED)} started={_path(self.staging, Stage.STARTED)}
# An interrupted run may have cleaned up on this host already.
if [ -d "$installed" ]; then mv -T "$installed" "$started"; else mkdir "$started"; fi && sync "${{started%/*}}\""""

    def after(self, facts: HostFacts) -> HostFacts:
        facts = at_stage(facts, self.staging, Stage.STARTED)
        own = next((member.id for member in self.members if member.name == facts.conf.name), 0)
        status = Status(0, own, facts.machine.etcd_version, own, 1, 1, 1, 0, False)
        return replace(facts, api=Api(MemberList(0, self.members), status, linear=True, error=""))


@dataclass(frozen=True)
class RemoveStaging(ScriptChange):
    """Remove the staging directory of a finished restore."""

    staging: str
    can_share_command = True

    def describe(self) -> str:
        return sh(t"rm -r {self.staging}.*")

    def test(self) -> str:
        return " && ".join(f"[ ! -e {_path(self.staging, stage)} ]" for stage in Stage)

    def act(self) -> str:
        return f"rm -rf {' '.join(_path(self.staging, stage) for stage in Stage)}"

    def after(self, facts: HostFacts) -> HostFacts:
        return at_stage(facts, self.staging, None)


@dataclass(frozen=True)
class DiscardRestored(RemoveStaging):
    """Undo `StageRestore` and `InstallRestored` by deleting what they made. Fails if etcd has run on it."""

    wal_dir: str = ""

    seconds = 600
    """Allow for a copy that is still being made, and for deleting a large database."""

    def describe(self) -> str:
        return sh(t"rm -r {self.staging}.*    (and the restored data, if it is in place and unused)")

    def act(self) -> str:
        return (
            IS_RUNNING
            + MOVE_FUNCTIONS
            + define_staging(self.staging)
            + shell_script("hosts/procedures/restore/discard.sh")
            + call("discard_restored_data", f"{self.staging}.{Stage.STARTED.value}", self.wal_dir)
        )


@dataclass(frozen=True)
class DisarmStoredAlarms(ScriptChange):
    """Disarm the alarms that the snapshot contains. They name members of the old cluster, yet block the new one."""

    def describe(self) -> str:
        return "etcdctl alarm disarm    (if the snapshot contains an alarm)"

    def test(self) -> str:
        return "raised=$(ctl alarm list) && [[ $raised != *alarm:* ]]"

    def act(self) -> str:
        return "ctl alarm disarm"
