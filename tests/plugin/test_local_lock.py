"""The lock on the control node. Only modes that may change hosts take it."""

from pathlib import Path

import pytest

from requorum.remote.control_lock import Lock
from tests.plugin.command_line import CHECKS, RUNBOOK, run

READ_ONLY = [(CHECKS,), (CHECKS, "-n2"), (RUNBOOK, "--plan"), (RUNBOOK, "--preconditions"), (RUNBOOK, "--collect-only")]
CHANGING = [(RUNBOOK,), (RUNBOOK, "--abort")]


@pytest.fixture
def options(tmp_path: Path) -> tuple[str, ...]:
    """The options for the reports directory and for an inventory whose host has no sshd."""
    file = tmp_path / "prod.yaml"
    file.write_text("cluster: prod\nssh: {port: 1}\netcd: {hosts: {a.example.com: {address: 127.0.0.1}}}\n")
    return f"--inventory={file}", f"--reports={tmp_path / 'reports'}"


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "reports/prod/.lock"


@pytest.mark.parametrize("args", READ_ONLY, ids=lambda args: " ".join(args).rpartition("/")[2])
def test_read_only_modes_take_no_lock(args: tuple[str, ...], options: tuple[str, ...], path: Path) -> None:
    result = run(*args, *options)
    assert "Traceback" not in result.output, result.output
    assert not path.exists()
    assert path.parent.exists() == ("--collect-only" not in args), result.output


@pytest.mark.parametrize("args", CHANGING, ids=lambda args: " ".join(args).rpartition("/")[2])
def test_modes_that_may_change_hosts_take_the_lock(args: tuple[str, ...], options: tuple[str, ...], path: Path) -> None:
    run(*args, *options)
    assert "@" in path.read_text()


@pytest.mark.parametrize("args", [*READ_ONLY, *CHANGING], ids=lambda args: " ".join(args).rpartition("/")[2])
def test_a_held_lock_refuses_only_modes_that_may_change_hosts(
    args: tuple[str, ...], options: tuple[str, ...], path: Path
) -> None:
    """A read-only run ends as it would without the lock, and leaves the lock untouched."""
    alone = run(*args, *options)
    with Lock(path).take("run r1 by ada@desk", seconds=1):
        held = path.read_text()
        result = run(*args, *options)
        assert path.read_text() == held
    refused = "run r1 by ada@desk" in result.flat
    assert refused == (args in CHANGING), result.output
    assert refused or result.exit == alone.exit, result.output
