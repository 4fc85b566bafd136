"""Load and check the site directories. A mistake is recorded with its file, so that a run can go on without it."""

import ast
import importlib.util
import inspect
import os
import sys
import unittest
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from types import ModuleType

import pytest

from requorum.common.files import is_directory, is_present
from requorum.plugin.site.errors import SITE_ERRORS, SiteError, describe_error, is_site_file, locate_error
from requorum.plugin.site.names import CONFTEST, StepName, is_file_named, without_separators
from requorum.plugin.site.placement import Shipped, is_plain
from requorum.plugin.steps.definition import Step


class Importer:
    """The modules of one site directory.

    Args:
        root: the directory.
        package: a name for it that no other module has.
        search: the directories in which an absolute import looks for the site's helper modules.
    """

    def __init__(self, config: pytest.Config, root: Path, package: str, search: list[Path]) -> None:
        self._root, self._package, self._search = root, package, search
        self._rewriter = config.pluginmanager.rewrite_hook
        self._helpers: dict[str, ModuleType] = {}
        helpers = {path.stem for directory in search for path in directory.glob("*.py")}
        helpers |= {path.parent.name for directory in search for path in directory.glob("*/__init__.py")}
        pytest.register_assert_rewrite(package, *(name for name in helpers if name not in sys.modules))

    @contextmanager
    def activated(self) -> Iterator[None]:
        """Make the helper modules importable within the block only, so that another site may use the same names."""
        before, added = set(sys.modules), [str(path) for path in self._search if str(path) not in sys.path]
        sys.path.extend(added)  # at the end, so that a site's http.py cannot replace the standard library's
        sys.modules.update({name: module for name, module in self._helpers.items() if name not in before})
        try:
            yield
        finally:
            new = set(sys.modules) - before
            own = {name for name in new if "." not in name and self._is_helper(sys.modules[name])}
            self._helpers |= {name: sys.modules.pop(name) for name in new if name.partition(".")[0] in own}
            sys.path[:] = [path for path in sys.path if path not in added]

    def _is_helper(self, module: ModuleType) -> bool:
        places = [*getattr(module, "__path__", ()), getattr(module, "__file__", None) or ""]
        return module.__name__ != self._package and is_site_file(places[0], [self._root])

    def load(self, path: Path) -> ModuleType:
        """Import a file. Call this inside `activated`. Raises whatever the file raises."""
        name = f"{self._package_of(path.parent)}.{_module_name(path.stem)}"
        if name not in sys.modules:
            spec = importlib.util.spec_from_file_location(name, path, loader=self._rewriter)  # type: ignore[arg-type]
            if spec is None or spec.loader is None:
                raise ImportError(f"{path} is not a Python module")
            sys.modules[name] = importlib.util.module_from_spec(spec)
            try:
                spec.loader.exec_module(sys.modules[name])
            except BaseException:
                del sys.modules[name]  # A check loads the site twice, and must not find half a module.
                raise
        return sys.modules[name]

    def _package_of(self, directory: Path) -> str:
        """Return the name of the package that stands for a directory, which makes relative imports work."""
        is_root = directory == self._root
        name = self._package if is_root else f"{self._package_of(directory.parent)}.{_module_name(directory.name)}"
        sys.modules.setdefault(name, ModuleType(name)).__path__ = [str(directory)]
        return name


def _module_name(file_name: str) -> str:
    """Return a distinct name without dots, for a file such as test_41.5_notify.py."""
    return file_name.replace(".", "/")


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
    files: list[str] = field(default_factory=list)
    """The names of the directory and its Python files, whether or not they were imported."""
    faults: dict[str, str] = field(default_factory=dict)
    """Why a file or the whole directory cannot be used, by its name."""
    unplaced: list[str] = field(default_factory=list)
    """The tests in runbook/ that have no `@step`, as FILE::FUNCTION. They never run."""

    def name_of(self, file: Path) -> str:
        """Return what step ids and `--skip-step` call a file."""
        return without_separators(str(self.label / file.relative_to(self.root)))

    @property
    def step_names(self) -> list[StepName]:
        return [StepName(self.name_of(file), test) for file, test in self.steps]

    def leave_out(self, names: Collection[str]) -> None:
        """Go on without the tests of these files."""
        self.modules = {
            file: module for file, module in self.modules.items() if not is_file_named(self.name_of(file), names)
        }
        self.steps = {(file, test): step for (file, test), step in self.steps.items() if file in self.modules}


def load_sites(config: pytest.Config, roots: Sequence[Path], shipped: Shipped, skipped: Collection[str]) -> list[Site]:
    """Import the site directories, except for the skipped files, and place their steps."""
    sites: list[Site] = []
    for number, root in enumerate(roots, start=1):
        part = root / ("checks" if shipped.are_checks else "runbook")
        files: list[Path] = []
        fault = ""
        try:
            if _is_folder(part):
                conftests = [root / CONFTEST] if os.path.lexists(root / CONFTEST) else []
                files = [*conftests, *_python_files(part)]
            elif {"checks", "runbook"}.isdisjoint(os.listdir(root)):
                fault = f"{root}, which the inventory's `steps` names, contains neither runbook/ nor checks/."
            else:
                continue
        except OSError as error:
            fault = f"{error.filename} cannot be read: {error.strerror}. The inventory's `steps` names {root}."
        search = list(dict.fromkeys([part, *(file.parent for file in files if _is_test_file(file)), root]))
        label = f"{root.name}#{number}" if any(site.label == root.name for site in sites) else root.name
        site = Site(root, label, Importer(config, root, f"requorum_site_{part.name}_{number}", search))
        sites.append(site)
        site.files = [f"{site.name_of(root)}/", *map(site.name_of, files)]
        if fault:
            site.faults[site.files[0]] = fault
        for file in files:
            if not is_file_named(site.name_of(file), [*skipped, *site.faults]):
                _load_file(site, file, shipped)
    return sites


def _python_files(directory: Path) -> Iterator[Path]:
    """Yield the Python files below a directory in a fixed order, each conftest.py before those that it applies to."""
    paths = sorted(directory / name for name in os.listdir(directory) if not name.startswith("."))
    yield from sorted((path for path in paths if path.suffix == ".py"), key=lambda path: path.name != CONFTEST)
    for path in paths:
        if _is_folder(path) and not is_present(path / "pyvenv.cfg"):
            yield from _python_files(path)


def _is_folder(path: Path) -> bool:
    """Return whether a path is a directory. Raises OSError if that is unknown, because it may contain steps."""
    if path.is_symlink() and not path.suffix:
        path.stat()  # It may lead to a file system that is not mounted.
    return is_directory(path)


def _is_test_file(file: Path) -> bool:
    return file.stem.startswith("test_") or file.stem.endswith("_test")


def _load_file(site: Site, file: Path, shipped: Shipped) -> None:
    """Add a file to the site, or to its faults."""
    place = str(file)
    try:
        _check_source(file)
        if file.name != CONFTEST and not _is_test_file(file):
            return
        with site.importer.activated():
            module = site.importer.load(file)
        _refuse_host_fixture(module)
        if file.name == CONFTEST:
            site.conftests[file.parent] = module
            return
        site.modules[file] = module
        for name, function in _tests_in(module):
            if is_plain(function) and not shipped.are_checks:
                site.unplaced.append(f"{site.name_of(file)}::{name}")
                continue
            place = f"{file}:{inspect.unwrap(function).__code__.co_firstlineno} ({name})"
            if inspect.iscoroutinefunction(function) or inspect.isgeneratorfunction(function):
                raise SiteError("A test must be an ordinary function, without async or yield.")
            site.steps[file, name] = shipped.define(function)
    except (*SITE_ERRORS, pytest.skip.Exception) as error:
        where = locate_error(error, [site.root]) or f"At {place}"
        site.faults[site.name_of(file)] = f"{where}\n{describe_error(error)}"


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
