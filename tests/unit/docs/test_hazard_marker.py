"""The command that tests/README.md gives for the hazard rehearsals selects exactly those."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.always

PROJECT = Path(__file__).parents[3]
COMMAND = "pytest tests/rehearsal -m hazard"


def test_the_marker_selects_the_files_of_hazards() -> None:
    assert f"`{COMMAND}`" in (PROJECT / "tests/README.md").read_text(encoding="utf-8")
    command = [sys.executable, "-m", *COMMAND.split(), "--collect-only", "-q", "-p", "no:xdist"]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=True, timeout=120)
    selected = {PROJECT / line.partition("::")[0] for line in done.stdout.splitlines() if "::" in line}
    assert selected == set(PROJECT.glob("tests/rehearsal/test_hazards_*.py"))
