"""Load and check the site directories. This happens before the survey, so a mistake in them costs nothing."""

from __future__ import annotations

import ast
import inspect
import os
import unittest
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from types import ModuleType

import pytest

from requorum.plugin.options import usage_error
from requorum.plugin.outcome import UNCHANGED
from requorum.plugin.site.errors import SITE_ERRORS, SiteError, describe_error, locate_error
from requorum.plugin.site.imports import Importer
from requorum.plugin.site.placement import Shipped, is_plain
from requorum.plugin.steps.step import Step

CONFTEST = "conftest.py"


@dataclass
class Site:
    """What one site directory contributes to a run: its runbook/ or its checks/."""

    root: Path
    label: str
    """Its name in step ids, which no other site of the run has."""
    importer: Importer
    conftests: dict[Path, ModuleType] = field(default_factory=dict)
    """By directory."""
    modules: dict[Path, ModuleType] = field(default_factory=dict)
    """The test modules, by file."""
    steps: dict[tuple[Path, str], Step] = field(default_factory=dict)
    """By file and name. The name of a method starts with its class, as in ``TestTime::test_synced``."""


def unusable(*messages: str) -> pytest.UsageError:
    """Return the error for site code that cannot be used."""
    return usage_error(
        f"The site steps cannot be used. {UNCHANGED}", *messages, "Fix this, or remove `steps` from the inventory."
    )


def load_sites(config: pytest.Config, roots: Sequence[Path], shipped: Shipped) -> list[Site]:
    """Import the site directories and place their steps. Raises UsageError with the first error of each file."""
    sites: list[Site] = []
    errors: list[str] = []
    for number, root in enumerate(roots, start=1):
        part = root / ("checks" if shipped.are_checks else "runbook")
        if not part.is_dir():
            continue
        try:
            files = list(_python_files(part))
        except OSError as error:
            errors.append(f"{error.filename} cannot be read: {error.strerror}.")
            continue
        search = list(dict.fromkeys([part, *(file.parent for file in files if _is_test_file(file)), root]))
        label = f"{root.name}#{number}" if any(site.label == root.name for site in sites) else root.name
        sites.append(Site(root, label, Importer(config, root, f"requorum_site_{number}", search)))
        for file in [*root.glob(CONFTEST), *files]:
            errors += _load_file(sites[-1], file, shipped)
    if errors:
        raise unusable(*dict.fromkeys(errors))
    return sites


def _python_files(directory: Path) -> Iterator[Path]:
    """Yield the Python files below a directory in a fixed order, each conftest.py before those that it applies to."""
    paths = sorted(directory / name for name in os.listdir(directory) if not name.startswith("."))
    yield from sorted((path for path in paths if path.suffix == ".py"), key=lambda path: path.name != CONFTEST)
    for path in paths:
        if path.is_dir() and not (path / "pyvenv.cfg").exists():
            yield from _python_files(path)


def _is_test_file(file: Path) -> bool:
    return file.stem.startswith("test_") or file.stem.endswith("_test")


def _load_file(site: Site, file: Path, shipped: Shipped) -> list[str]:
    """Add a file to the site, and return its errors."""
    place = str(file)
    try:
        _check_source(file)
        if file.name != CONFTEST and not _is_test_file(file):
            return []
        with site.importer.activated():
            module = site.importer.load(file)
        _refuse_host_fixture(module)
        if file.name == CONFTEST:
            site.conftests[file.parent] = module
            return []
        site.modules[file] = module
        for name, function in _tests_in(module):
            place = f"{file}:{inspect.unwrap(function).__code__.co_firstlineno} ({name})"
            if inspect.iscoroutinefunction(function) or inspect.isgeneratorfunction(function):
                raise SiteError("A test must be an ordinary function, without async or yield.")
            site.steps[file, name] = shipped.define(function)
    except (*SITE_ERRORS, pytest.skip.Exception) as error:
        return [f"{locate_error(error, [site.root]) or f'At {place}'}\n{describe_error(error)}"]
    return []


def _check_source(file: Path) -> None:
    """Raise SiteError for tests that would silently never run, and SyntaxError."""
    tree = ast.parse(file.read_bytes(), str(file))
    for body in (tree.body, *(node.body for node in tree.body if isinstance(node, ast.ClassDef))):
        definitions = [node for node in body if isinstance(node, (ast.FunctionDef, ast.ClassDef))]
        for name, count in Counter(node.name for node in definitions).items():
            if count > 1 and name.lower().startswith("test"):
                raise SiteError(f"{name} is defined {count} times, and only the last would run. Rename the others.")
    if not _is_test_file(file):
        for function in (node for node in tree.body if isinstance(node, ast.FunctionDef)):
            is_step = any(ast.unparse(decorator).startswith("step(") for decorator in function.decorator_list)
            if function.name.startswith("test_") and (is_step or "host" in (a.arg for a in function.args.args)):
                raise SiteError(f"{function.name} would never run: the name of its file must start with test_.")


def _refuse_host_fixture(module: ModuleType) -> None:
    if type(vars(module).get("host")) is type(pytest.fixture(lambda: None)):
        raise SiteError("It defines a `host` fixture, which would replace Requorum's. Remove that definition.")


def _tests_in(
    holder: ModuleType | type, prefix: str = "", *, runs: bool = True
) -> Iterator[tuple[str, Callable[..., object]]]:
    """Yield the tests of a module or class by pytest's default naming rules, whatever the configuration says."""
    for name in dict.fromkeys([*vars(holder), *dir(holder)]):
        value = getattr(holder, name, None)
        if not getattr(value, "__test__", True):
            continue
        if inspect.isclass(value) and (name.startswith("Test") or value.__module__ == holder.__name__):
            if issubclass(value, unittest.TestCase):
                if value is not unittest.TestCase:
                    raise SiteError(f"{name} is a unittest.TestCase, which cannot use `host`. Use a plain class.")
                continue
            yield from _tests_in(value, f"{prefix}{name}::", runs=runs and name.startswith("Test"))
        elif inspect.isfunction(value) and name.startswith("test") and runs:
            yield prefix + name, value
        elif inspect.isfunction(value) and not is_plain(value):
            raise SiteError(
                f"{prefix}{name} would never run: a step's name must start with test_, a class's with Test."
            )
