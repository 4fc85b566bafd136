"""Run a release on a lab, and kill it at a named point.

Only the last release runs in the rehearsals. tests/unit/compat/recordings.py has what the earlier ones store.

Example:
    killed = Release(LAST, tmp_path).kill(lab, after=At(change="MoveAside"))
    assert run(lab).summary["recovery"] == killed.folder.name
"""

import json
import signal
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import asdict
from pathlib import Path

from lab import Lab
from tests.rehearsal.helpers.interruptions import At
from tests.rehearsal.helpers.runbook_runs import HANGS, Done, environment, run
from tests.releases import check_out


class Release:
    """A checkout of a released commit. Its runs import its own library, and share the lab's reports directory."""

    def __init__(self, commit: str, directory: Path) -> None:
        self.commit = commit
        self.checkout = check_out(commit, directory)
        imported = self.python("-c", "import requorum; print(requorum.__file__)")
        assert Path(imported.strip()).is_relative_to(self.checkout.resolve()), imported

    def run(
        self, lab: Lab, *arguments: str, inventory: Path | None = None, beside: Mapping[str, str] | None = None
    ) -> Done:
        """Run the release's runbook to its end. The arguments are those of `runbook_runs.run`."""
        return run(lab, *arguments, inventory=inventory, beside=beside, checkout=self.checkout)

    def kill(self, lab: Lab, *arguments: str, before: At | None = None, after: At | None = None) -> Done:
        """Run the release's runbook, and assert that it is killed either `before` or `after` a point."""
        at = before or after
        assert at, "the point is missing"
        fault = asdict(at) | {"how": "before" if before else "after", "meet": str(self.checkout)}
        if not (self.checkout / "tests/rehearsal/helpers/interruptions.py").exists():
            # Up to 0.10.0, the saboteur knows only the start of the step's ID.
            fault["step"] = f"test_{at.step}[{at.host}" if at.step else ""
        return self.sabotage(lab, fault, *arguments)

    def sabotage(self, lab: Lab, fault: Mapping[str, str], *arguments: str) -> Done:
        """Run the release's runbook with this order for its own saboteur.py, and assert that it is killed."""
        [saboteur] = self.checkout.glob("tests/rehearsal/**/saboteur.py")
        variables = {"PYTHONPATH": str(saboteur.parent), "REQUORUM_SABOTAGE": json.dumps(fault)}
        done = self.run(lab, *arguments, "-p", "saboteur", beside=variables)
        assert done.exit == -signal.SIGKILL, done.output
        return done

    def python(self, *arguments: str | Path) -> str:
        """Run Python with the release's library, assert that it succeeds, and return its output."""
        return python_in(self.checkout, *arguments)


def python_in(checkout: Path, *arguments: str | Path) -> str:
    """Run Python in a checkout, assert that it succeeds, and return its output."""
    done = subprocess.run(
        [sys.executable, *arguments],
        cwd=checkout,
        env=environment(),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        encoding="utf-8",
        timeout=HANGS,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
