"""Make a plan for a later run to follow."""

import shutil
from pathlib import Path

from lab import Lab
from tests.rehearsal.helpers.runbook_runs import run


def approve(lab: Lab, to: Path, inventory: Path | None = None) -> str:
    """Make a plan, copy its file to `to`, and return the option that names it."""
    done = run(lab, "--plan", inventory=inventory)
    assert done.exit == 0, done.output
    return f"--plan-file={shutil.copy(done.journal.with_name('plan.json'), to)}"
