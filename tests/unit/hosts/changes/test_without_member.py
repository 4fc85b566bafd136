"""The stop command of a host whose member is unknown."""

from pathlib import Path

from requorum.hosts.changes.guard import RunStopCommand
from tests.unit.local_shell import LocalShell


def test_the_command_runs_although_etcd_is_down_and_may_fail(tmp_path: Path) -> None:
    assert RunStopCommand("h", f"touch {tmp_path}/stopped; false").do(LocalShell(alone=True))
    assert (tmp_path / "stopped").exists()
