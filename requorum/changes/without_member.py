"""Stop the launcher of a host whose member Requorum cannot identify."""

from __future__ import annotations

from dataclasses import dataclass

from requorum.bundle import shell_script
from requorum.changes.base import ScriptChange, quote
from requorum.facts.machine.process import IS_RUNNING
from requorum.remote.script import UNLISTED


@dataclass(frozen=True)
class RunStopCommand(ScriptChange):
    """Run a stop command, and wait until no etcd is running.

    It runs even if etcd is down, because the launcher may be about to start it again. Its exit code is ignored, because
    many such commands fail if there is nothing to stop.
    """

    command: str

    def describe(self) -> str:
        return self.command

    def test(self) -> str:
        return f'{IS_RUNNING}[ -n "${{has_run-}}" ] && ! etcd_lives'

    def act(self) -> str:
        return f"""{UNLISTED}{shell_script("runtimes/data_only/launcher.sh")}
found() {{ echo "etcd is still running after this stop command:" {quote(self.command)}; }}
detach {quote(self.command)} timeout -k 1 20 > /dev/null 2>&1
wait $!
has_run=yes"""
