"""Import the files of one site directory, with assertion rewriting and apart from those of other site directories."""

from __future__ import annotations

import importlib.util
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import ModuleType

import pytest

from requorum.plugin.site.errors import is_site_file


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
            spec.loader.exec_module(sys.modules[name])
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
