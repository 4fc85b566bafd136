"""Verify before the first step that the collected steps are complete, and that they act on the right hosts."""

import ast
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path

import pytest

from requorum.common.text import plural
from requorum.plugin.options import usage_error
from requorum.plugin.outcome import UNCHANGED
from requorum.plugin.scheduling.ordering import list_step_files
from requorum.plugin.site import fixtures
from requorum.plugin.site.nodes import site_of

_SKIPPING = ("skip", "skipif", "xfail")
"""The marks with which a plugin can keep a step from running."""


def require_own_host(items: Iterable[pytest.Function], conftest: Path) -> None:
    """Raise UsageError if a step's `host` fixture is not the one defined in `conftest`, or the one for sites."""
    for item in items:
        # This applies even if no step requests `host`, because testinfra's own fixtures and modules do.
        for definition in (item.session._fixturemanager.getfixturedefs("host", item) or ())[-1:]:
            file = definition.func.__code__.co_filename
            if Path(file).resolve() != (Path(fixtures.__file__).resolve() if site_of(item) else conftest):
                raise usage_error(
                    f"The `host` fixture of {item.nodeid} comes from {file}, not from Requorum.",
                    f"It would act on the control node. Remove that definition. {UNCHANGED}",
                )


def require_all_steps(
    directory: Path, collected: Sequence[pytest.Function], selected: Sequence[pytest.Item], left_out: Sequence[str] = ()
) -> None:
    """Raise UsageError if a step of the runbook is missing.

    Options, settings (``-o python_functions=...``) and other plugins can all drop steps.

    Args:
        directory: the runbook.
        collected: the steps that pytest collected.
        selected: the steps that remain after every plugin has had its turn.
        left_out: the site steps that pytest did not collect.
    """
    shipped = [item for item in collected if site_of(item) is None]
    names = {(item.path.name, item.originalname) for item in shipped}
    missing = [f"{file}::{name}" for file, name in _uncollected_steps(directory, names)]
    remaining = {item.nodeid for item in selected}
    missing += [item.nodeid for item in collected if item.nodeid not in remaining]
    missing += [item.nodeid for item in shipped if any(mark.name in _SKIPPING for mark in item.iter_markers())]
    missing += left_out
    if missing:
        raise usage_error(
            "A recovery must run every step, in order.",
            f"{plural(len(missing), 'step')} would be left out, starting with {missing[0]}.",
            f"Remove the option, setting or plugin that causes this. {UNCHANGED}",
        )


def _uncollected_steps(directory: Path, collected: Collection[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """Yield the file and name of each step in the source that was not collected. Only a suspect file is parsed."""
    for path in list_step_files(directory):
        source = path.read_bytes()
        mentioned = re.findall(r"def[\s\\]+(test_\w*)", source.decode(errors="replace"))
        if suspects := {name for name in mentioned if (path.name, name) not in collected}:
            functions = (node.name for node in ast.parse(source).body if isinstance(node, ast.FunctionDef))
            yield from ((path.name, name) for name in functions if name in suspects)
