"""Let `pytest runbook/ --inventory FILE` and `pytest checks/ --inventory FILE` work in any directory.

pytest loads this module in every project of the environment. So it adds no option and imports nothing of Requorum, unless
the command line has both `--inventory` and such a path. It has no assertions: PYTEST_DONT_REWRITE
"""

import re
from contextlib import suppress
from importlib import import_module
from pathlib import Path

import pytest

_PARTS = ("runbook", "checks")
_DEFINES_OPTION = re.compile(rb"""["'](requorum\.plugin\.hooks|--inventory)["']""")


def pytest_addoption(pluginmanager: pytest.PytestPluginManager) -> None:
    """Keep pytest from rewriting the library, as it would every package that has a plugin. That would take many seconds."""
    getattr(pluginmanager.rewrite_hook, "_must_rewrite", set()).discard("requorum")


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config, parser: pytest.Parser, args: list[str]) -> None:
    """Hand the command line to Requorum if it is meant for it, and no conftest.py is going to do so."""
    if not any(word.partition("=")[0] == "--inventory" for word in args):
        return
    known = early_config.known_args_namespace
    if any("--inventory" in option.names() for group in parser._groups for option in group.options):
        return  # Another plugin has an option of that name.
    paths = [word for word in known.file_or_dir if not set(Path(word).parts).isdisjoint(_PARTS)]
    if paths and not any(_has_own_option(early_config.invocation_params.dir / path) for path in paths):
        # pytest reads every name of a plugin, and would resolve a lazy import in every project.
        import_module("requorum.plugin.own_repository").take_over(early_config, args, paths)


def _has_own_option(path: Path) -> bool:
    """Return whether the project of a path defines `--inventory` itself, as a checkout of Requorum does."""
    for directory in (path, *path.parents):
        if directory.name in _PARTS:
            for conftest in (directory / "conftest.py", directory.parent / "conftest.py"):
                with suppress(OSError):
                    if _DEFINES_OPTION.search(conftest.read_bytes()):
                        return True
    return False
