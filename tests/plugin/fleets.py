"""Inventories and hooks for the checks of several clusters."""

from pathlib import Path

from tests.plugin.command_line import ROOT


def inventory(folder: Path, cluster: str, *, port: int = 1) -> str:
    """Write an inventory whose host has no sshd, and return its path."""
    file = folder / f"{cluster}.yaml"
    file.write_text(
        f"cluster: {cluster}\nssh: {{port: {port}}}\netcd: {{hosts: {{a.example.com: {{address: 127.0.0.1}}}}}}\n"
    )
    return str(file)


def with_hook(folder: Path, body: str) -> dict[str, str]:
    """Return the variables that load a plugin whose `body` runs in each cluster's process, after its survey."""
    (folder / "hook.py").write_text(
        "import os, pathlib, time\nhere = pathlib.Path(__file__).parent\n"
        "def pytest_collection(session):\n"
        "    name = pathlib.Path(session.config.option.inventory[0]).stem\n"
        + "".join(f"    {line}\n" for line in body.splitlines())
    )
    return {"PYTHONPATH": f"{ROOT}:{folder}", "PYTEST_PLUGINS": "hook"}
