"""The shipped runbook, for tests that read its steps."""

from pathlib import Path

RUNBOOK = Path(__file__).parents[4] / "runbook"
