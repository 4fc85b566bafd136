"""Read the steps of the runbook and the checks."""

from importlib import import_module
from pathlib import Path
from types import ModuleType

from requorum.plugin.scheduling.ordering import list_step_files
from requorum.plugin.steps.definition import ATTRIBUTE, Step

PROJECT = Path(__file__).parents[3]
DIRECTORIES = ("runbook", "checks", "runbook/statefulset", "checks/statefulset", "runbook/k3s", "checks/k3s")
"""In the order of their tables."""
FILES = sorted([*PROJECT.glob("runbook/**/*.py"), *PROJECT.glob("checks/**/*.py")])


def import_file(path: Path) -> ModuleType:
    return import_module(".".join(path.relative_to(PROJECT).with_suffix("").parts))


def steps_in(path: Path) -> list[Step]:
    module = import_file(path)
    return [getattr(function, ATTRIBUTE) for function in vars(module).values() if hasattr(function, ATTRIBUTE)]


def steps_of(directory: str) -> list[Step]:
    steps = [step for path in list_step_files(PROJECT / directory) for step in steps_in(path)]
    return sorted(steps, key=lambda step: step.number)


def names_of(directory: str) -> dict[float, str]:
    modules = [import_file(path) for path in list_step_files(PROJECT / directory)]
    functions = [one for module in modules for one in vars(module).values() if hasattr(one, ATTRIBUTE)]
    return {getattr(one, ATTRIBUTE).number: one.__name__.removeprefix("test_") for one in functions}
