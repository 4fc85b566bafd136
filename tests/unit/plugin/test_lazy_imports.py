"""Modules that must not be imported at startup, where each one slows every run and every worker."""

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.bare


def test_the_report_renderer_is_not_imported_at_startup() -> None:
    script = "import sys, requorum.plugin.activation; sys.exit('requorum.audit.report.render' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", script], check=False).returncode == 0


@pytest.mark.parametrize(
    "call",
    [
        "import pytest; pytest.main(['runbook', '--inventory', 'missing.yaml'])",
        "from requorum.cli import main; main(['check', '-i', 'missing.yaml'])",
    ],
)
def test_a_wrong_inventory_is_reported_before_the_engine_is_imported(call: str) -> None:
    script = f"{call}; import sys; print(*sys.modules)"
    root = Path(__file__).parents[3]
    done = subprocess.run([sys.executable, "-c", script], cwd=root, capture_output=True, text=True, check=True)
    assert "The inventory is invalid" in done.stderr
    assert not {"requorum.hosts", "requorum.run.base_run"} & set(done.stdout.split())
