"""Checks of several clusters. Each runs separately, and none starts if any inventory is invalid."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.plugin.command_line import CHECKS, ROOT, RUNBOOK, run

USAGE, FAILED, INTERRUPTED = 4, 1, 2


def inventory(folder: Path, cluster: str, *, port: int = 1) -> str:
    """Write an inventory whose host has no sshd, and return its path."""
    file = folder / f"{cluster}.yaml"
    file.write_text(
        f"cluster: {cluster}\nssh: {{port: {port}}}\netcd: {{hosts: {{a.example.com: {{address: 127.0.0.1}}}}}}\n"
    )
    return str(file)


@pytest.fixture
def reports(tmp_path: Path) -> Path:
    return tmp_path / "reports"


def test_each_cluster_is_checked_and_reported_separately(tmp_path: Path, reports: Path) -> None:
    first, second = inventory(tmp_path, "prod"), inventory(tmp_path, "test")
    result = run(CHECKS, "--inventory", first, f"--inventory={second}", f"--reports={reports}")
    result.assert_output(FAILED, "clusters  prod: a check failed", "          test: a check failed")
    places = [result.output.find(part) for part in ("cluster   prod: ", "/prod/", "cluster   test: ", "/test/")]
    assert -1 not in places, result.output
    assert places == sorted(places), result.output
    for name in ("prod", "test"):
        assert len(list(reports.glob(f"{name}/*/report.html"))) == 1


def test_one_invalid_inventory_prevents_all_checks(tmp_path: Path, reports: Path) -> None:
    paths = (inventory(tmp_path, "prod"), inventory(tmp_path, "test", port=70000), str(tmp_path / "none.yaml"))
    result = run(CHECKS, *(f"--inventory={path}" for path in paths), f"--reports={reports}")
    result.assert_output(USAGE, "Nothing was changed", "70000", "none.yaml")
    assert not reports.exists()


def test_a_cluster_may_be_given_only_once(tmp_path: Path) -> None:
    given = f"--inventory={inventory(tmp_path, 'prod')}"
    run(CHECKS, given, given).assert_output(USAGE, "More than one inventory describes cluster prod")


def test_inventories_from_the_environment_are_refused(tmp_path: Path) -> None:
    first, second = inventory(tmp_path, "prod"), inventory(tmp_path, "test")
    result = run(CHECKS, f"--inventory={first}", PYTEST_ADDOPTS=f"--inventory={second}")
    result.assert_output(USAGE, "on the command line itself")


def test_a_recovery_takes_one_cluster(tmp_path: Path) -> None:
    first, second = inventory(tmp_path, "prod"), inventory(tmp_path, "test")
    result = run(RUNBOOK, f"--inventory={first}", f"--inventory={second}")
    result.assert_output(USAGE, "The runbook works on one cluster", "Only checks/ accepts several")


def test_a_killed_check_does_not_exit_with_zero(tmp_path: Path) -> None:
    """It does not prevent the other checks either."""
    given = [f"--inventory={inventory(tmp_path, name)}" for name in ("prod", "test")]
    (tmp_path / "killed.py").write_text(
        "import os, sys\nif ' '.join(sys.argv).count('--inventory') == 1 and 'prod' in sys.argv[-1]: os.kill(os.getpid(), 9)\n"
    )
    result = run(CHECKS, "-p", "killed", f"--reports={tmp_path}/reports", *given, PYTHONPATH=f"{ROOT}:{tmp_path}")
    assert result.exit == INTERRUPTED, result.output
    assert "clusters  prod: killed" in result.output
    assert "test: not started" not in result.output
