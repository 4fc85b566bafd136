"""Stop the launcher of a host whose member Requorum cannot identify."""

from __future__ import annotations

from dataclasses import dataclass

from requorum.hosts.changes.base import ScriptChange, quote
from requorum.hosts.changes.guard import LAUNCH
from requorum.hosts.facts.without_member import GUARD
from requorum.hosts.launchers.facts.process import IS_RUNNING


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
        return f"""{LAUNCH}
found() {{ echo "etcd is still running after this stop command:" {quote(self.command)}; }}
run_stop_command {quote(self.command)}
rm -f {GUARD}/unasked  # What the guard has killed so far may have been this launcher's.
has_run=yes"""
