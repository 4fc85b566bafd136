"""Run a checkout of Requorum as an operator would, and time it."""

import sys
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.timed import PROJECT, Timed, timed
from lab import Lab, LabError


def python_of(checkout: Path) -> list[str]:
    """Return the command for a Python that imports Requorum from a checkout. The dependencies are those installed."""
    return ["env", f"PYTHONPATH={checkout}", sys.executable]


def prepare(checkout: Path = PROJECT) -> str:
    """Compile a checkout, as an installation would, and return its version.

    Raises LabError if a run would import another Requorum.
    """
    python = python_of(checkout)
    with TemporaryDirectory(prefix="rq-bench-") as name:
        folder = Path(name)
        imported = timed([*python, "-c", "import requorum; print(requorum.__path__[0])"], folder=folder).output
        if not (checkout / "runbook").is_dir() or imported != f"{checkout / 'requorum'}\n":
            raise LabError(f"{checkout} is not a checkout of Requorum, or Python does not import the library from it")
        timed([*python, "-m", "compileall", "-q", "requorum"], folder=checkout)
        # pytest compiles the steps itself, when it first collects them.
        timed([*python, "-m", "pytest", "--collect-only", "-q", "runbook/"], folder=checkout)
        timed([*python, "-m", "pytest", "--collect-only", "-q", "checks/"], folder=checkout)
        return timed([*python, "-m", "requorum", "--version"], folder=folder).output.split()[1]


def recover(lab: Lab, reports: Path, options: Sequence[str] = ()) -> Timed:
    """Run `pytest runbook/` of this checkout on the lab. Raises LabError if it fails."""
    inventory = ["--inventory", str(lab.inventory_path), "--reports", str(reports)]
    return timed([sys.executable, "-m", "pytest", "runbook/", *inventory, *options])
