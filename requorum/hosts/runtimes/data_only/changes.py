"""Fence, stop and start a member without editing its definition.

Invariant: while the fence exists, no new etcd opens the data. etcd lists its data directory before it opens a port or a
file. If it finds `proxy` next to `member`, it exits. If it finds only `proxy`, it tries to be a v2 proxy, which fails
because that is a plain file. So the fence also holds while the data is being replaced.

A launcher's script may remove the fence or the data. If that is seen, the launcher is stopped, the fence is put back, and
`DELETION_NOTE` keeps later runs from continuing.

A launcher's script may also add or remove members, so every start is behind the barrier of barrier.sh.
"""

import base64
from dataclasses import dataclass, field

from requorum.common.shell import assign, call, sh, shell_script
from requorum.etcd.storage.wal import sandbox_log
from requorum.hosts.changes.base import HAS_LABELS, ScriptChange
from requorum.hosts.changes.data_dir import MOVE_FUNCTIONS
from requorum.hosts.changes.guard import LAUNCH
from requorum.hosts.changes.service import CLOSE_STALLED, SERVES, Start, StopEtcd, started, with_own_file
from requorum.hosts.changes.start_log import WATCH_LOG
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.observed import START_OUTPUT
from requorum.hosts.launchers.facts.process import IS_RUNNING, ONLY_OPEN
from requorum.hosts.launchers.facts.runtime import LOG
from requorum.offline.scripts.notes import DELETION_NOTE

_NOTICE = "Requorum keeps etcd from starting with this file, and removes it when this member may run again."
_FUNCTIONS = (
    LAUNCH
    + ONLY_OPEN
    + CLOSE_STALLED
    + shell_script("hosts/runtimes/data_only/fence.sh")
    + assign(fence_text=_NOTICE, deletion_note=DELETION_NOTE)
)
_SEGMENT_BYTES = 64_000_000
"""What etcd preallocates. A shorter segment would look truncated."""


@dataclass(frozen=True)
class PlaceFence(ScriptChange):
    path: str

    def describe(self) -> str:
        return sh(t"touch {self.path} (etcd exits at its start while this file exists)")

    def test(self) -> str:
        return sh(t"[ -f {self.path} ]")

    def act(self) -> str:
        return f"{_FUNCTIONS}place_fence"

    def after(self, facts: HostFacts) -> HostFacts:
        return with_own_file(facts, self.path, present=True)


@dataclass(frozen=True)
class RemoveFence(ScriptChange):
    path: str

    def describe(self) -> str:
        return sh(t"rm {self.path}")

    def test(self) -> str:
        return sh(t"[ ! -f {self.path} ]")

    def act(self) -> str:
        return f"{_FUNCTIONS}remove_fence"

    def after(self, facts: HostFacts) -> HostFacts:
        return with_own_file(facts, self.path, present=False)


@dataclass(frozen=True)
class StopLauncher(StopEtcd):
    """Run the stop command on a fenced host, and wait until etcd has exited."""

    command: str = field(kw_only=True)

    def describe(self) -> str:
        return self.command

    def test(self) -> str:
        return f"{_FUNCTIONS}is_stopped"

    def act(self) -> str:
        return call("stop_fenced_member", self.command, int(self.patience), int(self.seconds))


@dataclass(frozen=True)
class TryFence(ScriptChange):
    """Let the launcher start etcd on a fenced host without data, and fail if it removes the fence or a member's file."""

    command: str
    stop_command: str
    scripts: str = field(compare=False, repr=False)
    """What the error blames."""

    seconds = 90

    def describe(self) -> str:
        return f"{self.command}    (etcd must exit at the fence)\n{self.stop_command}"

    def test(self) -> str:
        return '[ -n "$has_passed" ]'

    def act(self) -> str:
        script = shell_script("hosts/runtimes/data_only/try_fence.sh")
        trial = call("try_fence", self.command, self.stop_command, START_OUTPUT, self.scripts)
        return f"{_FUNCTIONS}{LOG}{MOVE_FUNCTIONS}{script}{trial} && has_passed=yes"


@dataclass(frozen=True)
class StartLauncher(Start):
    """Remove the fence, run the start command, and wait until an etcd runs on the member's data."""

    command: str
    stop_command: str
    patience: float = 60
    serves: bool = True
    """Also wait until etcd has a leader."""
    not_planned = ("stop_command", "patience", "serves")

    def describe(self) -> str:
        return self.command

    def test(self) -> str:
        is_running = f'{_FUNCTIONS}{SERVES}[ ! -f "$etcd_fence" ] && runs_on_own_data'
        return f"{is_running} && serves" if self.serves else is_running

    def act(self) -> str:
        return (
            self.define_start_deadline(self.patience)
            + WATCH_LOG
            + shell_script("hosts/runtimes/data_only/start.sh")
            + assign(launcher_start=self.command, launcher_stop=self.stop_command, launcher_output=START_OUTPUT)
            + "launch_member || return 1\n"
            + self.exit_if_stalled()
            + "await_launched_member"
        )

    @property
    def seconds(self) -> float:
        return self.patience * self.periods

    def after(self, facts: HostFacts) -> HostFacts:
        facts = with_own_file(facts, facts.unit.runtime.fence, present=False)
        return started(facts) if self.serves else facts


@dataclass(frozen=True)
class WriteFirstWal(ScriptChange):
    """Give a fenced joiner a WAL that has only its IDs. With a WAL, etcd ignores its bootstrap settings."""

    data_dir: str
    wal_dir: str
    owner: str
    member_id: int = field(compare=False, repr=False)
    """A plan cannot know it."""
    cluster_id: int = field(compare=False, repr=False)
    not_planned = ("owner",)

    def describe(self) -> str:
        return sh(t"create the new member's first WAL in {self.wal_dir}")

    def test(self) -> str:
        return sh(t'set -- {self.wal_dir}/*.wal; [ -e "$1" ]')

    def act(self) -> str:
        records = sandbox_log.encode_empty_log(self.member_id, self.cluster_id)
        encoded = base64.b64encode(records).decode()
        return (
            IS_RUNNING
            + MOVE_FUNCTIONS
            + shell_script("hosts/runtimes/data_only/first_wal.sh")
            + HAS_LABELS
            + call(
                "write_first_wal", self.data_dir, self.wal_dir, self.owner, sandbox_log.SEGMENT, _SEGMENT_BYTES, encoded
            )
        )
