"""Modules that must not be imported at startup, where each one slows every run and every worker."""

from __future__ import annotations

import subprocess
import sys


def test_the_report_renderer_is_not_imported_at_startup() -> None:
    script = "import sys, requorum.plugin.hooks; sys.exit('requorum.audit.render' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", script], check=False).returncode == 0
