"""The sources that the documentation is compared with."""

from __future__ import annotations

from pathlib import Path

PROJECT = Path(__file__).parents[3]
SOURCE = sorted(path for name in ("requorum", "runbook", "checks") for path in (PROJECT / name).rglob("*.py"))
