"""Guard a host that cannot be fenced, stop its launcher, and let that start etcd once.

Invariant: the start command runs only while the guard does. The guard is a process on the host that kills this cluster's
etcd within milliseconds of its start, whereas even a cluster of one waits for a Raft tick before it elects itself. It
recognizes that etcd by a peer URL in its settings, and leaves any other alone. Like a fence, it outlasts an interrupted
run, but a reboot ends it.
"""

import shlex
from dataclasses import dataclass

from requorum.common.shell import sh, shell_script
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.facts import marker
from requorum.hosts.facts.without_member import GUARD
from requorum.hosts.launchers.facts.observed import START_OUTPUT
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.remote import lock
from requorum.remote.script import UNLISTED

LAUNCH = (
    f"{UNLISTED}{IS_RUNNING}{lock.IS_RUNNING}"
    + shell_script("hosts/changes/launcher.sh")
    + shell_script("hosts/changes/barrier.sh")
)
"""Shell: the functions that run a launcher's commands. Each start in them is behind the barrier."""


def _functions() -> str:
    variables = f"guard={GUARD} lock={lock.PATH} marker={marker.PATH} etcd_launcher=yes etcd_operators_commands=yes"
    return f"{LAUNCH}{variables}\n{shell_script('hosts/changes/guard.sh')}"


@dataclass(frozen=True)
class StartGuard(ScriptChange):
    def describe(self) -> str:
        return "start a guard that kills this cluster's etcd on this host, until the host is fenced or reboots"

    def test(self) -> str:
        return f"{_functions()}is_guarded"

    def act(self) -> str:
        return "start_guard"


@dataclass(frozen=True)
class EndGuard(ScriptChange):
    def describe(self) -> str:
        return "end the guard"

    def test(self) -> str:
        return f"[ ! -e {GUARD} ]"

    def act(self) -> str:
        return f"{_functions()}end_guard"


@dataclass(frozen=True)
class TryStart(ScriptChange):
    """Run the start command, let the guard read and kill etcd's process, and run the stop command."""

    command: str
    stop_command: str
    directory: str = ""
    patience: int = 30

    seconds = 90
    not_planned = ("directory", "patience")

    def describe(self) -> str:
        return f"{self.command}    (the guard reads etcd's settings, and kills it)\n{self.stop_command}"

    def test(self) -> str:
        return '[ -n "${has_passed-}" ]'

    def act(self) -> str:
        arguments = shlex.join([self.command, self.stop_command, START_OUTPUT, str(self.patience)])
        variables = sh(t"etcd_directory={self.directory}")
        return f"{_functions()}{variables}\ntry_start {arguments} || exit 1\nhas_passed=yes"


@dataclass(frozen=True)
class RunStopCommand(ScriptChange):
    """Run a stop command, and wait until no etcd is running that may be the member.

    It runs even if etcd is down, because the launcher may be about to start it again. Its exit code is ignored, because
    many such commands fail if there is nothing to stop.
    """

    command: str

    def describe(self) -> str:
        return self.command

    def test(self) -> str:
        return f'{IS_RUNNING}[ -n "${{has_run-}}" ] && ! etcd_lives'

    def act(self) -> str:
        return sh(t"""{LAUNCH:raw}
found() {{ echo "etcd is still running after this stop command:" {self.command}; }}
run_stop_command {self.command}
rm -f {GUARD:raw}/unasked  # What the guard has killed so far may have been this launcher's.
has_run=yes""")
