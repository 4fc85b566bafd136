"""Run pytest in a team's own repository: the shipped steps take the place of its path, and its steps become site steps."""

import os
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common import bundle, invocation
from requorum.common.options import OPTIONS
from requorum.inventory import Inventory

TYPED_PATH = pytest.StashKey[str]()
"""The runbook/ or checks/ that the operator has typed, if the shipped one has taken its place."""

_PARTS = ("runbook", "checks")


def take_over(config: pytest.Config, args: list[str], paths: list[str]) -> None:
    """Replace these paths in `args`, so that pytest loads Requorum's conftest.py. Raises UsageError for part of a folder."""
    takes_value = {option.flag for option in OPTIONS.values() if option.value}
    shipped = []
    for index, word in enumerate(args):
        if word not in paths or (index and args[index - 1] in takes_value):
            continue
        if Path(word).name not in _PARTS:
            raise pytest.UsageError(
                f"{word} is only part of your steps or checks. Give their folder, runbook/ or checks/.\n"
                "To choose among the checks, add `-k NAME`. To try one step, add `--run-step NAME`."
            )
        config.stash[TYPED_PATH] = word
        args[index] = str(bundle.ROOT / Path(word).name)
        shipped.append(args[index])
    if not shipped:
        return
    # The repository's settings are meant for its other tests. They could leave out a step, or fail one on a warning.
    del args[: len(config.getini("addopts"))]
    config._inicfg.clear()
    config._inicache.clear()
    config._inipath = bundle.ROOT / "pytest.ini"
    # Its conftest.py is loaded with its steps. As a parent of a virtual environment, it would be loaded twice.
    config.known_args_namespace.file_or_dir = shipped
    config.known_args_namespace.confcutdir = str(bundle.ROOT)
    args.insert(0, f"--confcutdir={bundle.ROOT}")


def with_own_steps(inventory: Inventory, config: pytest.Config) -> Inventory:
    """Return the inventory with the directory of the typed path among its `steps`.

    The command takes no path, and runs no code only because it is in the working directory. It warns of such steps.
    """
    here = config.invocation_params.dir.resolve()
    if TYPED_PATH not in config.stash:
        if invocation.is_command() and here not in inventory.steps and _looks_like_site(here):
            return _warned(
                inventory, f"The steps in {here} do not run, because the inventory's `steps` does not name it."
            )
        return inventory
    root = (here / config.stash[TYPED_PATH]).parent.resolve()
    if root in inventory.steps or not any(os.path.lexists(root / part) for part in _PARTS):
        return inventory
    if inventory.kind != "hosts":
        return _warned(inventory, f"The steps in {root} do not run, because only a cluster on hosts takes site steps.")
    return replace(inventory, steps=(*inventory.steps, root))


def _warned(inventory: Inventory, warning: str) -> Inventory:
    return replace(inventory, warnings=(*inventory.warnings, warning))


def _looks_like_site(directory: Path) -> bool:
    """Return whether a directory has steps for Requorum, and is not its checkout."""
    if os.path.exists(directory / "requorum/api.py"):
        return False
    with suppress(OSError):
        return any(b"requorum.api" in file.read_bytes() for file in directory.glob("runbook/**/test_*.py"))
    return False
