"""Kill a run at a chosen point."""

from lab import Lab
from tests.rehearsal.helpers.sabotage import sabotaged


def kill_at(lab: Lab, point: str) -> None:
    """Run the runbook, and kill it with SIGKILL right after the command at `point`."""
    done = sabotaged(lab, {"point": point, "how": "after"})
    assert done.returncode == -9, done.stdout
