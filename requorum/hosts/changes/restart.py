"""Changes for a member that starts again with the data that it has."""

from dataclasses import dataclass, field, replace

from requorum.common.shell import assign, call, sh, shell_script
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.service import api_from_data, started
from requorum.hosts.changes.start_log import WATCH_LOG
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state.ending import NotStarted
from requorum.hosts.facts.state.login import HAS_QUORUM
from requorum.hosts.launchers.facts.process import IS_RUNNING, ONLY_OPEN
from requorum.run.change import ChangeFailedError

_EXITED = "requorum: etcd has exited"
"""The last line that the script of `AwaitMember` prints if etcd has exited. It is absent after a timeout."""
_NOT_STARTED = "requorum: no start of etcd was seen"
"""That line, if etcd has had no process and has logged nothing."""
_STABLE_SECONDS = 2
_GONE_SECONDS = 8
"""How long etcd may be without a process. systemd restarts a member that has waited too long for a quorum."""


@dataclass(frozen=True)
class GiveData(ScriptChange):
    """Let etcd's user own, read and write everything in some directories. Symlinks inside them are not followed."""

    paths: tuple[str, ...]
    owner: str
    """A name or a user ID."""

    def describe(self) -> str:
        return sh(t"chown -R {self.owner} {self.paths:words} && chmod -R u+rwX {self.paths:words}")

    @property
    def _find(self) -> str:
        wrong = sh(t"! -user {self.owner} -o ! -perm -u=rw -o -type d ! -perm -u=x")
        return sh(rt"find -H {self.paths:words} ! -type l \( {wrong:raw} \)")

    def test(self) -> str:
        return f'wrong=$({self._find} -print -quit) && [ -z "$wrong" ]'

    def act(self) -> str:
        # The trailing slash follows a directory that is itself a symlink. The journal keeps the list of old owners.
        paths = [f"{path}/" for path in self.paths]
        return sh(t"""{self._find:raw} -printf 'was %u:%g %m %p\\n' || return 1
chmod -R u+rwX {paths:words} && chown -R -- {self.owner} {paths:words} && sync {paths:words}""")

    def after(self, facts: HostFacts) -> HostFacts:
        return replace(facts, machine=replace(facts.machine, wrong_owner=""))


@dataclass(frozen=True)
class KillHung(ScriptChange):
    """Kill a hung etcd, which would ignore SIGTERM. One that responds again is left to the ordinary stop."""

    pid: int
    started: int
    """The start time, which tells the process from a later one with the same ID."""
    thaw: str = field(default="", compare=False, repr=False)
    """The command that resumes a frozen unit or a paused container, which could not be stopped otherwise."""

    def describe(self) -> str:
        return f"kill -KILL {self.pid} (etcd is hung)"

    def test(self) -> str:
        # There is nothing to kill if the process is gone, is a zombie, or has another start time (field 19 after its name).
        # An answer counts only before the kill. After it, the change must wait until the process has exited.
        return f"""local stat
{{ read -r stat < /proc/{self.pid}/stat; }} 2>/dev/null || return 0
read -ra stat <<< "${{stat##*) }}"
[[ ${{stat[0]}} == Z || ${{stat[19]}} != {self.started} ]] ||
  {{ [ -z "$killed" ] && PATIENCE=1s ctl endpoint status &> /dev/null; }}"""

    def act(self) -> str:
        return f"""{ONLY_OPEN}only_open /proc/{self.pid}
[[ $held != *' (deleted)'* ]] || {{ echo "etcd has the only copy of deleted files, so it was not killed." >&2; return 1; }}
found() {{ echo "Process {self.pid} has survived SIGKILL. The disk of $etcd_data_dir may not be responding."; }}
killed=yes
kill -KILL {self.pid}
timeout 10 {self.thaw or "true"} &> /dev/null || true"""


class MemberExitedError(ChangeFailedError):
    """etcd has exited while `AwaitMember` was waiting for it, or has never run. `reason` quotes the logs."""

    def __init__(self, message: str, reason: str) -> None:
        super().__init__(message)
        self.reason = reason


@dataclass(frozen=True)
class AwaitMember(ScriptChange):
    """Wait for an etcd that has been started. If it exits, fail early with MemberExitedError."""

    serves: bool
    """Wait for a linearizable read. Otherwise wait only until one process has stayed for a moment."""
    patience: float = 60
    since: int = field(default=0, compare=False, repr=False)
    """The host's time before the start. Older lines of the log are not blamed."""
    not_planned = ("patience",)

    def describe(self) -> str:
        return "wait until etcd serves a linearizable read" if self.serves else "wait until etcd keeps running"

    def test(self) -> str:
        if self.serves:
            return f"{IS_RUNNING}{HAS_QUORUM}etcd_lives && has_quorum"
        return f"{IS_RUNNING}\netcd_lives {_STABLE_SECONDS}"

    def act(self) -> str:
        return (
            WATCH_LOG
            + assign(log_since=self.since)
            + shell_script("hosts/changes/await_member.sh")
            + call("await_started_member", int(self.patience), _STABLE_SECONDS, _GONE_SECONDS, _EXITED, _NOT_STARTED)
        )

    def _make_error(self, exit_code: int, output: str) -> ChangeFailedError:
        error = super()._make_error(exit_code, output)
        reason, has_not_run, _ = output.partition(f"\n{_NOT_STARTED}")
        if has_not_run:
            return MemberExitedError(str(error), NotStarted(reason))
        reason, has_exited, _ = output.partition(f"\n{_EXITED}")
        return MemberExitedError(str(error), reason) if has_exited else error

    @property
    def seconds(self) -> float:
        return self.patience

    def after(self, facts: HostFacts) -> HostFacts:
        return replace(started(facts), api=api_from_data(facts, alone=False)) if self.serves else facts
