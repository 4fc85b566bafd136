"""Let `pytest runbook/ --inventory FILE` and `pytest checks/ --inventory FILE` work in any directory.

pytest loads this module in every project of the environment. So it adds no option and imports nothing of Requorum, unless
the command line has both `--inventory` and such a path, and is not meant for that project's own option.
It has no assertions: PYTEST_DONT_REWRITE
"""

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from importlib import import_module
from pathlib import Path

import pytest

_PARTS = ("runbook", "checks")
_DEFINES_OPTION = re.compile(rb"""["'](requorum\.plugin\.hooks|--inventory)["']""")
_MAY_DEFINE_OPTIONS = re.compile(rb"pytest_addoption|pytest_plugins|import \*")
_IMPORTS_REQUORUM = re.compile(rb"^(lazy )?(from|import) requorum\b", re.MULTILINE)
# In an inventory of Ansible, these keys would be groups, and `cluster` would have no value on its line.
_CLUSTER_NAME = re.compile(rb"""^cluster: +["']?[\w.-]""", re.MULTILINE)
_DEPLOYMENT = re.compile(rb"^(etcd|statefulset):", re.MULTILINE)


def pytest_addoption(pluginmanager: pytest.PytestPluginManager) -> None:
    """Keep pytest from rewriting the library, as it would every package that has a plugin. That would take many seconds."""
    getattr(pluginmanager.rewrite_hook, "_must_rewrite", set()).discard("requorum")


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config, parser: pytest.Parser, args: list[str]) -> None:
    """Hand the command line to Requorum if it is meant for it, and no conftest.py is going to do so."""
    inventory = _find_inventory(args)
    if inventory is None:
        return
    if any("--inventory" in option.names() for group in parser._groups for option in group.options):
        return  # Another plugin has an option of that name.
    known = early_config.known_args_namespace
    paths = [word for word in known.file_or_dir if not set(Path(word).parts).isdisjoint(_PARTS)]
    if not paths:
        return
    here = early_config.invocation_params.dir
    roots = [_find_root(here / path) for path in paths]
    conftests = _find_conftests([here, *(here / word for word in known.file_or_dir)], here / known.confcutdir)
    if _is_for_requorum(roots, conftests, here / os.path.expanduser(inventory)):
        # pytest reads every name of a plugin, and would resolve a lazy import in every project.
        import_module("requorum.plugin.own_repository").take_over(early_config, args, paths)


def _is_for_requorum(roots: list[Path], conftests: list[Path], inventory: Path) -> bool:
    """Return whether `--inventory` is Requorum's option. This only reads files, because a broken one must not stop a recovery.

    Args:
        roots: The directories whose runbook/ or checks/ was given.
        conftests: The files from which pytest would take the project's options.
    """
    folders = [root / part for root in roots for part in _PARTS]
    if _contains((directory / "conftest.py" for directory in (*roots, *folders)), _DEFINES_OPTION):
        return False  # These very tests define the option, as a checkout of Requorum does.
    if not _contains(conftests, _MAY_DEFINE_OPTIONS):
        return True  # Without Requorum, pytest would reject the command line.
    if _contains((file for folder in folders for file in folder.rglob("*.py")), _IMPORTS_REQUORUM):
        return True  # They are a team's steps, even if its other tests have such an option.
    if _contains(conftests, _DEFINES_OPTION):
        return False
    # The project may define the option in any module that it loads, so only the inventory can tell.
    return _contains([inventory], _CLUSTER_NAME) and _contains([inventory], _DEPLOYMENT)


def _find_inventory(args: list[str]) -> str | None:
    """Return the value of `--inventory`; None without that option."""
    for word, following in zip(args, [*args[1:], ""], strict=False):
        name, _, value = word.partition("=")
        if name == "--inventory":
            return value or following
    return None


def _find_root(path: Path) -> Path:
    """Return the directory that has the runbook/ or checks/ of a path. A folder further up may have such a name by chance."""
    return next(directory.parent for directory in (path, *path.parents) if directory.name in _PARTS)


def _find_conftests(paths: list[Path], top: Path) -> list[Path]:
    """Return the conftest.py files that pytest may load for these paths before it parses the command line."""
    conftests = []
    for given in paths:
        path = Path(os.path.abspath(given))
        conftests += [directory / "conftest.py" for directory in (path, *path.parents) if directory not in top.parents]
        conftests += path.glob("test*/conftest.py")
    return conftests


def _contains(files: Iterable[Path], pattern: re.Pattern[bytes]) -> bool:
    for file in files:
        with suppress(OSError):
            if file.is_file() and pattern.search(file.read_bytes()):  # Reading a pipe would empty it.
                return True
    return False
